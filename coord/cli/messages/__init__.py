"""Commands for topics and mailboxes."""
