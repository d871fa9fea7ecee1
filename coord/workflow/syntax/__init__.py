"""Parses YAML and JSON into documents that keep their source positions."""
