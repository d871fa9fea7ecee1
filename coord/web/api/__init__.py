"""The HTTP API: every unary method of coord.v1 as JSON, and event streams."""
