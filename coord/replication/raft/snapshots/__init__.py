"""Taking, transferring and loading snapshots."""
