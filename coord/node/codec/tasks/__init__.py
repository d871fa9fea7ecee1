"""Encoding of tasks, their journals and waits."""
