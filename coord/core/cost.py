"""The estimated time that it takes to apply a command, known before the command is logged.

A committed entry cannot be refused, however much it contains, so the leader uses these estimates to
decide how many commands an entry may hold. They were measured on one core of a virtual machine with
the core in plain Python, include decoding, and are rounded up (`scripts/bench --scenario bounds`
measures them again). They are based on the applied state. The state changes little until the entry
is applied, and the limits bound every single command. A domain registers what its commands cost
beyond the common part.
"""

from __future__ import annotations

from typing import Final

from coord.core.base.names import DEFAULT_NAMESPACE
from coord.core.batch import Command
from coord.core.domains import REGISTRY
from coord.core.registry import Registry
from coord.core.state import State

_REQUEST_US: Final = 30
_BYTES_A_US: Final = 700  # of payloads and values, which are copied


def cost_us(
    state: State,
    command: Command,
    size: int,
    registry: Registry = REGISTRY,
    namespace: str = DEFAULT_NAMESPACE,
) -> int:
    """Return the estimated time in microseconds to apply one command of `size` bytes."""
    of_its_own = registry.commands[type(command)].cost
    fixed = _REQUEST_US + size // _BYTES_A_US
    return fixed if of_its_own is None else fixed + of_its_own(state, namespace, command)
