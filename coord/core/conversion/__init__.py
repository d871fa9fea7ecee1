"""Reads stored data: states from below feature level 8, whose large values are inline."""
