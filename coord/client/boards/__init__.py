"""Boards: state that tasks and clients share."""
