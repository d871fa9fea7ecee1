"""Topics: requests to commands, and records to messages."""
