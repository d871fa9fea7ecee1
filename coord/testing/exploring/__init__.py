"""The search for faults under which a scenario fails: see `coord.testing.explore`."""
