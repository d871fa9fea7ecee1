"""Scenarios that measure what it costs to be able to restore a cluster."""
