"""Journals of tasks: steps that need not run again, and effects that must not happen twice."""
