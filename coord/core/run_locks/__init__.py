"""Locks that belong to runs: `ctx.lock`."""
