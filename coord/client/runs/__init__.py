"""Whole runs: reading them from the cluster, and their export files."""
