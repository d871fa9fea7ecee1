"""Queues: their records, the order of their tasks, their quotas and their background work."""
