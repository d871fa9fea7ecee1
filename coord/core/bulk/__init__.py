"""Bulk actions: cancel, retry or delete many tasks or workflows."""
