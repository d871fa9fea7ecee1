"""What the cluster remembers about its backups."""
