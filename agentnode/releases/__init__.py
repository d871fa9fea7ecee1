"""Pinned releases: a run finishes on a stored copy of the code that it began with."""
