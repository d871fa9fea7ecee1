"""Runs scenarios: workspaces, jobs, load and faults."""
