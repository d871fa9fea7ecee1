"""Mailboxes: messages to agents by name."""
