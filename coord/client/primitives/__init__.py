"""Semaphores, barriers, elections and groups, and the grants that they share with locks."""
