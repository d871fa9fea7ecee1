"""Encoding of workflows and their definitions."""
