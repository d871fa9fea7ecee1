"""Implements `execution/rules.py`. Start at `matching`, which creates the other parts."""
