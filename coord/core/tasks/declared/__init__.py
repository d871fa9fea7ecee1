"""Task types that workers declare, and their options for tasks that are submitted by name."""
