"""Backups: the file format, encryption and destinations."""
