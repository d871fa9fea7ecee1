"""Example programs. `scripts/example` lists and runs them."""
