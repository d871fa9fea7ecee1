"""A server: its parts in the subpackages, and their assembly in `node`.

This file imports nothing, so that using one part does not load the others."""
