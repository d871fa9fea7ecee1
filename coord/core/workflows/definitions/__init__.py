"""Workflow definitions: their data model, their compiled graph and their validation."""
