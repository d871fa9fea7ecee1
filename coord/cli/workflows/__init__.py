"""Commands for workflows."""
