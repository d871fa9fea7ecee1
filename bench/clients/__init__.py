"""The processes that generate load."""
