"""The value store of feature level 10 and later: append-only files. Start with `store`."""
