"""Exclusive locks with leases, fair queues and fencing tokens."""
