"""Workflows: graphs of tasks, waits and approvals. `domain` describes the layers."""
