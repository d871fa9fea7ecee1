"""Workflow definitions. Files, the builder and `@agent.workflow` all compile to the same
message."""
