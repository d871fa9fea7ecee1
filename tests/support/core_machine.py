"""State machines for tests. `Machine()` alone starts at feature level 0."""

from __future__ import annotations

from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.base.limits import LIMITS, Limits
from coord.core.batch import Batch, Request
from coord.core.cluster.commands import RaiseLevel
from coord.core.machine import Machine


def new_machine(limits: Limits = LIMITS, level: int = HIGHEST_LEVEL) -> Machine:
    """Return the state machine of a new cluster. Its revision and its time are still 0."""
    machine = Machine(limits=limits)
    if level:
        machine.apply(Batch(0, 0, [Request(RaiseLevel(level))]))
    assert machine.state.level == level
    return machine
