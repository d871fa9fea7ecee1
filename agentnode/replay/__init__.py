"""Durable calls: a handler that restarts observes what it observed before.

`journal` has the stored format, and `execution` the state of a run. `strict` decides which record a
call gets and when a run parks, and `calls` makes the calls. `reader` continues the journals of the
former default rules. See docs/internals/replay.md.
"""
