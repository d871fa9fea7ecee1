"""Explanations of why a task or workflow is not running, or why a worker is idle."""
