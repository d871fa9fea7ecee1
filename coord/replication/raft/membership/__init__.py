"""Joining a cluster, and changing its members."""
