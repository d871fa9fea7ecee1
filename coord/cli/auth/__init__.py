"""Commands for users, roles, tokens, certificates and the audit log."""
