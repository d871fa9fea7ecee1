"""Mailboxes: topics that tasks receive from, and the agents that their messages start."""
