"""The wire formats of chat clients."""
