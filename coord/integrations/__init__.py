"""Adapters for agent frameworks. Each needs its extra, and only it imports its framework."""

from coord.integrations.frameworks import FrameworkError

__all__ = ["FrameworkError"]
