"""What a run stores, and how that is read and written. Nothing here runs a handler."""
