"""Frees the tables of states that nobody uses any more, such as one that a snapshot has replaced.

The tables have reference cycles, and the garbage collector does not see them
(`coord.node.runtime.gc`). A full collection would, but it stops the node for seconds. So the cycles
are broken here, in slices, once the last reference to their `State` is gone. Only attributes are
removed and no container changes, so a stray reader gets an AttributeError, never a wrong answer.
"""

from __future__ import annotations

import asyncio
import gc
import sys
import weakref
from collections.abc import Iterator
from typing import Final

from coord.core.scheduling.backlog import Backlog
from coord.core.scheduling.lanes import Gate, Key, Lane, SchedulingClass, Section
from coord.core.state import State
from coord.core.topics.records import Subscription

_PERIOD_S: Final = 10.0
_SLICE: Final = 500  # objects
# Every cycle in a state passes through one of these, or through the tables of a domain. States
# never share an object of these classes.
_IN_CYCLES: Final = (Backlog, Gate, Key, Lane, SchedulingClass, Section, Subscription)


class Disposal:
    """Frees the states of one node."""

    def __init__(self) -> None:
        self._roots: dict[weakref.ref[State], list[object]] = {}

    def watch(self, state: State) -> None:
        """Free the tables of this state once nothing refers to it. Thread-safe."""
        self._roots[weakref.ref(state)] = [*state.tables(), *state.parts.values(), state.ctx]

    async def run(self) -> None:
        """Free unused states until cancelled. Each waits for a whole period, so that a request that
        holds only some of its tables can finish."""
        while True:
            unused = [state for state in self._roots.copy() if state() is None]
            await asyncio.sleep(_PERIOD_S)
            for state in unused:
                for _ in _take_apart(self._roots.pop(state)):
                    await asyncio.sleep(0)


def _take_apart(pending: list[object]) -> Iterator[None]:
    """Free these objects and what only they refer to. Yield after each slice of the work."""
    in_cycles = {*_IN_CYCLES, *map(type, pending)}
    one = object()
    unshared = sys.getrefcount(one)
    while pending:
        for _ in range(min(_SLICE, len(pending))):
            one = pending.pop()
            if type(one) in in_cycles:
                pending += _pop_attributes(one)
            elif sys.getrefcount(one) == unshared:  # its contents must not all go at once
                pending += filter(gc.is_tracked, gc.get_referents(one))
        yield


def _pop_attributes(one: object) -> Iterator[object]:
    slots = [name for base in type(one).__mro__ for name in vars(base).get("__slots__", ())]
    for name in (*slots, *getattr(one, "__dict__", ())):
        if hasattr(one, name):
            value = getattr(one, name)
            delattr(one, name)
            if type(value) is dict:  # it may be shared with its own values, as a `Key.home` is
                yield from filter(gc.is_tracked, value.values())
            yield value
