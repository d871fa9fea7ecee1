"""Watches and leases on keys."""
