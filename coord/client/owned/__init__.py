"""Stored data that belongs to a declaration, and its record of owners. This is not public API."""
