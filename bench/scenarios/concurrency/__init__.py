"""Scenarios with many agents at the same time."""
