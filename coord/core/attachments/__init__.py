"""The commands, queries and invariants of blobs, which need to know their tasks and workflows."""
