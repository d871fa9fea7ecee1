"""Replay for handlers that skip part of their journal because of a checkpoint."""
