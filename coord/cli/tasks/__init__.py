"""Commands for tasks, queues, limits and workers."""
