"""The conversion between bytes and values: requests, log entries, replies and snapshots."""
