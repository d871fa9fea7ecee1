"""The callers that wait for an entry at this node: its proposer waits for the result, readers wait
until it is applied."""

from __future__ import annotations

import asyncio
from typing import Any

from coord.replication.port import OutcomeUnknownError, ReplicationError


class Callers:
    """Futures by log index. Each ends once: with its outcome, or with an error if that is
    unknown."""

    def __init__(self) -> None:
        self._proposers: dict[int, tuple[int, asyncio.Future[object]]] = {}
        self.readers: list[tuple[int, asyncio.Future[None]]] = []

    def expect(self, index: int, term: int, future: asyncio.Future[Any]) -> None:
        """Register the future for the result of an entry that was just appended."""
        self._proposers[index] = (term, future)

    def wait_for(self, index: int, reader: asyncio.Future[None]) -> None:
        """Register a reader that waits until the entry at `index` is applied."""
        self.readers.append((index, reader))

    def applied(self, index: int, term: int, result: object) -> None:
        """Give the result of an applied entry to its proposer.

        If the terms differ, another entry has replaced the proposed one at this index."""
        pending = self._proposers.pop(index, None)
        if pending is None:
            return
        proposed_term, future = pending
        if future.done():
            return
        if proposed_term == term:
            future.set_result(result)
        else:
            future.set_exception(
                OutcomeUnknownError("the log entry was overwritten by another leader")
            )

    def wake(self, applied: int) -> None:
        """Wake the readers that wait for an index up to `applied`."""
        waiting = []
        for index, reader in self.readers:
            if index > applied:
                waiting.append((index, reader))
            elif not reader.done():
                reader.set_result(None)
        self.readers = [(i, r) for i, r in waiting if not r.done()]

    def leads(self, term: int) -> None:
        """Give up the proposals of all terms but `term`, which this node leads (-1: it leads none).
        The outcome of their entries is unknown."""
        for index in [i for i, (proposed, _) in self._proposers.items() if proposed != term]:
            self._give_up(index, "leadership was lost")

    def give_up_proposers(self, why: str) -> None:
        """End all pending proposals: this node will not learn their outcome."""
        for index in list(self._proposers):
            self._give_up(index, why)

    def give_up_readers(self, why: str) -> None:
        """End all waiting readers: this node applies nothing any more."""
        readers, self.readers = self.readers, []
        for _, reader in readers:
            if not reader.done():
                reader.set_exception(ReplicationError(why))

    def _give_up(self, index: int, why: str) -> None:
        _, future = self._proposers.pop(index)
        if not future.done():
            future.set_exception(OutcomeUnknownError(why))
