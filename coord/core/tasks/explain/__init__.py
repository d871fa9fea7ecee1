"""Explanations of why a task is not running, or why a worker is idle."""
