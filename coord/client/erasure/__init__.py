"""The client side of `coord erase`."""
