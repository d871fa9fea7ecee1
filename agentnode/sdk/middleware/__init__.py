"""Middleware: generators that run around submits, attempts, steps and effects."""
