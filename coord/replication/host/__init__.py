"""Runs a replica on a real node: event loop, threads, disk and network."""
