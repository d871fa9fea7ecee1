"""The result cache: tasks with `cache_ms` reuse the results of equal tasks."""
