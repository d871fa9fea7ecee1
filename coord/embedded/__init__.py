"""The embedded store as its users see it. Its node is in `coord.node.embedded`."""
