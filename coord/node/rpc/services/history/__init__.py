"""coord.v1.History."""
