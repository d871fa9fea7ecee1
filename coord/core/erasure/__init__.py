"""Erasure: finding and removing the records of a person or a tenant in all other domains."""
