"""Scheduling: which ready task a worker may take, and when."""
