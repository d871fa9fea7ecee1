"""Loads the fault-injection fixtures for the tests in this directory."""

pytest_plugins = ["chaos.testing"]
