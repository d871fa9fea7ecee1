"""Bulk actions on the tasks or workflows that match a filter."""
