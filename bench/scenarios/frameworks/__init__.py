"""Scenarios of the adapters for agent frameworks."""
