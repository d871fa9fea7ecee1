"""Garbage collection on a node in memory. It has no snapshots, so it encodes the state only to mark
the values, in slices between which the event loop runs."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import closing

from coord.replication.port import KeepsValues
from coord.storage.values.upkeep import Upkeep


class LocalCollector:
    """Frees the values that the state of `machine` no longer refers to."""

    def __init__(self, machine: KeepsValues) -> None:
        self._machine = machine
        self._values = machine.values
        self._upkeep = Upkeep(machine.values)
        self._slices: Iterator[None] | None = None
        self._state_bytes = 0  # at the last census

    def collect_if_due(self) -> None:
        """Start a collection if the garbage outweighs the work of finding it."""
        worth = max(self._values.limits.garbage_bytes, self._state_bytes)
        if self._slices is None and self._upkeep.uncounted_garbage >= worth:
            self._slices = self._collect()
            self._step(self._slices)

    def _step(self, slices: Iterator[None]) -> None:
        try:
            next(slices)
        except Exception:  # it has finished, or the state changed too fast for its view
            self._slices = None
        else:
            asyncio.get_running_loop().call_soon(self._step, slices)

    def _collect(self) -> Iterator[None]:
        census, self._state_bytes = self._upkeep.begin_census(), 0
        with closing(self._machine.begin_snapshot(self._values.inventory.mark)) as source:
            while (chunk := source.next_chunk()) is not None:
                self._state_bytes += len(chunk)
                yield
        self._upkeep.state_counted(census)
        while self._upkeep.collect():
            yield
