"""Scenarios of `coord web`."""
