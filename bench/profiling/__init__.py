"""CPU and memory profiles of single operations."""
