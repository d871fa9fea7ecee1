"""The delivery of changes of keys to watchers. docs/internals/watches.md explains the design."""
