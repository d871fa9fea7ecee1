"""The local store for the bytes that the replicated state refers to."""
