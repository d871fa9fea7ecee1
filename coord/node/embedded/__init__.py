"""The process that serves an embedded store. `coord.embedded` starts it."""
