"""Scenarios for topics and mailboxes."""
