"""Durable calls: a handler that restarts observes what it observed before.

`journal`, `execution` and `calls` are shared by both rule sets. `strict` and `default` decide which
record a call gets, and when a run parks. See docs/internals/replay.md.
"""
