"""coord.v1.Topics."""
