"""The replicated state of workflows, and the indexes that are derived from it."""
