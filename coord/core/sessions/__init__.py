"""The liveness of clients, and the deduplication of their requests."""
