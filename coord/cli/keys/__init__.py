"""Commands for keys and locks."""
