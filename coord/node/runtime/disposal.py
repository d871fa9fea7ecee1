"""Frees the state of a machine that the node has discarded, such as one that a snapshot replaced.

A state has reference cycles, and the garbage collector does not see it (`coord.node.runtime.gc`).
A full collection would, but it stops the node for seconds. So the cycles are broken here, in
slices. Only attributes are removed and no container changes, so a request that still holds the
state gets an AttributeError, never a wrong answer. Any part of the node that keeps a state, its
tables or an object of `_IN_CYCLES` must release it in `on_restored`.
"""

from __future__ import annotations

import asyncio
import gc
import sys
import weakref
from collections.abc import Iterator
from typing import Final

import structlog

from coord.core.machine import Machine
from coord.core.scheduling.backlog import Backlog
from coord.core.scheduling.lanes import Gate, Key, Lane, SchedulingClass, Section
from coord.core.state import State
from coord.core.topics.records import Subscription

_PERIOD_S: Final = 30.0
_SLICE: Final = 500  # objects
# Every cycle in a state passes through one of these, or through the tables of a domain. States
# never share an object of these classes.
_IN_CYCLES: Final = (Backlog, Gate, Key, Lane, SchedulingClass, Section, Subscription)


class Disposal:
    """Frees the states of one node."""

    def __init__(self) -> None:
        self._states: dict[weakref.ref[Machine], State] = {}

    def watch(self, machine: Machine) -> None:
        """Free the state of this machine once the machine is unreferenced. Thread-safe."""
        self._states[weakref.ref(machine)] = machine.state

    async def run(self) -> None:
        """Free states until cancelled. Each is kept for one period after its last view has closed,
        so that the requests that began on it can finish."""
        while True:
            unused = [machine for machine in self._states.copy() if self._is_unused(machine)]
            await asyncio.sleep(_PERIOD_S)
            for machine in filter(self._is_unused, unused):
                try:
                    for _ in _take_apart(self._states.pop(machine)):
                        await asyncio.sleep(0)
                except Exception:  # later states must still be freed
                    structlog.get_logger("coord.node").exception("state.not_freed")

    def _is_unused(self, machine: weakref.ref[Machine]) -> bool:
        return machine() is None and not any(one.has_view for one in self._states[machine].tables())


def _take_apart(state: State) -> Iterator[None]:
    """Free a state. Yield after each slice of the work."""
    pending: list[object] = [*state.tables(), *state.parts.values(), state.ctx, state]
    in_cycles = {*_IN_CYCLES, *map(type, pending)}
    one = object()
    unshared = sys.getrefcount(one)
    while pending:
        for _ in range(min(_SLICE, len(pending))):
            one = pending.pop()
            if type(one) in in_cycles:
                pending += _pop_attributes(one)
            elif sys.getrefcount(one) == unshared:  # free its contents in later slices
                pending += filter(gc.is_tracked, gc.get_referents(one))
        yield


def _pop_attributes(one: object) -> Iterator[object]:
    slots = [name for base in type(one).__mro__ for name in vars(base).get("__slots__", ())]
    for name in (*slots, *getattr(one, "__dict__", ())):
        if hasattr(one, name):
            value = getattr(one, name)
            delattr(one, name)
            if type(value) is dict:  # its values may refer back to it, as `Key.home` does
                yield from filter(gc.is_tracked, value.values())
            yield value
