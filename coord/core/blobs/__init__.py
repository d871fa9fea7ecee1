"""Blobs: byte strings in chunks, each of which belongs to a name, a task or a workflow."""
