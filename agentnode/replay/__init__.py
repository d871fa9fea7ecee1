"""Durable calls: a handler that restarts observes what it observed before.

The modules here are shared by both sets of rules: the journal, the order of outcomes, waits and
writes. `strict` and `default` decide which record a call gets, and when a run parks. See
docs/internals/replay.md.
"""
