"""Simulated clients, and the checkers of what they observe."""
