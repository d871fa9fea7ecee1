"""Measuring a worker's load, and choosing its slots from that."""
