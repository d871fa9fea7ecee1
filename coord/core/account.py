"""The size of the state in bytes, maintained as the state changes (`coord.core.base.sizes`)."""

from __future__ import annotations

from coord.core.domains import REGISTRY
from coord.core.registry import Registry
from coord.core.state import State


def state_size(state: State, registry: Registry = REGISTRY) -> int:
    """Return the size of the whole state in bytes. It is a running total and costs nothing to
    read."""
    return sum([domain.size(state.parts[domain.name]) for domain in registry.domains])
