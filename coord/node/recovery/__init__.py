"""Disaster recovery: reading a stopped node's data directory, and building new ones."""
