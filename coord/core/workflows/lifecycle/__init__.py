"""The state transitions of workflows, from their creation to their removal."""
