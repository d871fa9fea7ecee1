"""Durable calls: a handler that restarts observes what it observed before (docs/guides/steps.md).

`calls` identifies a call and `history` finds it in the journal. `coroutines` runs or replays it.
`order` releases outcomes one at a time in journal order, in the first run and in every later one.
"""
