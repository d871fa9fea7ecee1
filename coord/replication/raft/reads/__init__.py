"""Linearizable reads and reads of bounded staleness."""
