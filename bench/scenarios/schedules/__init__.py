"""Scenarios of schedules."""
