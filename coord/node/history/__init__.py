"""The run history of one node: see docs/internals/history.md."""
