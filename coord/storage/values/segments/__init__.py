"""The value store: append-only files. Start with `store`."""
