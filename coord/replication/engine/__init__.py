"""The adapter for PySyncObj."""
