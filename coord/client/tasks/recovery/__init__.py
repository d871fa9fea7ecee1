"""Retries, forks and decisions about parked tasks."""
