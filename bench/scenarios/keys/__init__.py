"""Scenarios for watches and leases on keys."""
