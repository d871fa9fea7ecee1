"""Schedules of tasks and workflows."""
