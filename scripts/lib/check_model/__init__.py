"""Checks the model of elections, membership changes and rebuilds in tests/model with Spin."""
