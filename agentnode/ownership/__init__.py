"""Which declaration owns a subscription, a schedule, a chat's conversations or a webhook's
receipts. See docs/reference/renames.md for the rules."""
