"""Backups: the file format, encryption, destinations and verification."""
