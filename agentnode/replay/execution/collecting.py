"""Collects completed child tasks in batches: one read for their results, and one journal write.

A child is collected by a wait for its signal, and a step that reads its outcome. The handler sees
only the step, so the wait may end before its entry is stored. The step finds its result here and
ends immediately, and both entries share a write. This is only for completed tasks, which never run
again. A failed child may be retried, and its next signal would be lost while the last is unread.

A run whose last child completed before the run could suspend expects the same of the next one. It
gives that child a moment, which is cheaper than the two writes that would precede its wait.

A completed child's result is durable, and a replay would read the same one. So a long run with one
branch continues with it, and both entries share a write with the next one."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Sequence
from itertools import takewhile
from typing import Final, NamedTuple

from agentnode.base.held import HeldTask
from agentnode.base.ports import CoordError, JournalEntry, JournalState, JournalWrite
from agentnode.base.services import ContextServices
from agentnode.replay.execution.order import Order
from agentnode.replay.journal.call import Kind
from agentnode.replay.journal.history import History
from agentnode.replay.journal.slots import Recorded
from agentnode.replay.journal.store import Journal
from coord.client.tasks.waiting import completed_results
from coord.common import clock
from coord.core.base.levels import BATCHED_CHILDREN_LEVEL

_BATCH: Final = 250  # children, whose waits and outcomes fill one write
_QUICK_MS: Final = 20  # about the time that those writes take
_EARLY_BYTES: Final = 4 * 1024 * 1024  # a quarter of what a journal holds
_TASK_SIGNAL: Final = "$task:"


class Due(NamedTuple):
    """A wait that can end, by its key, and the signal that ends it, if any."""

    key: str
    signal: JournalEntry | None

    @property
    def child(self) -> str:
        """The ID of the task, if this is the SDK's own wait for a child task. Otherwise ""."""
        signal = self.signal
        if signal is None or signal.outcome_bytes or not signal.signal.startswith(_TASK_SIGNAL):
            return ""
        child = signal.signal.removeprefix(_TASK_SIGNAL)
        return child if self.key.startswith(f"child {child} wait ") else ""


class Collector:
    """The results that one run has read ahead. It belongs to the event loop."""

    def __init__(
        self,
        held: HeldTask,
        services: ContextServices,
        journal: Journal,
        history: History,
        order: Order,
    ) -> None:
        self._held, self._services, self._journal = held, services, journal
        self._history, self._order = history, order
        self._results: dict[str, bytes | None] = {}  # None: it must be collected by itself
        self.expects_quick_child = False
        self.early_child = ""  # the child whose wait `end_early` has last ended
        self.submitted_s = -math.inf  # when the last child was submitted

    def accepts(self, due: Due) -> bool:
        """Return whether a wait may be part of a batch."""
        if not self._order.is_open or self._held.claim.feature_level < BATCHED_CHILDREN_LEVEL:
            return False
        return bool(child := due.child) and self._results.get(child, b"") is not None

    def take(self, child: str) -> bytes | None:
        """Return the result of a child if it has been read, and forget the child."""
        return self._results.pop(child, None)

    async def read(self, due: Sequence[Due]) -> None:
        """Read the results for the next batch. The waits are in the order of their signals."""
        children = [one.child for one in takewhile(self.accepts, due[:_BATCH])]
        if not children or children[0] in self._results:
            return
        children = [one for one in children if one not in self._results]
        found = await self._completed(children)
        self._results.update({one: found.get(one) for one in children})

    async def look_ahead(self, key: str, signals: Sequence[str], *, may_stay: bool) -> Due | None:
        """Return how a wait can end if its child has completed, without reading its signal.
        `may_stay` says whether the handler could be kept alive."""
        if len(signals) != 1:
            return None
        due = Due(key, JournalEntry(0, JournalState.SIGNAL, "", b"", 0, 0, 0, "", 0, signals[0]))
        if self.accepts(due):
            wait_ms = _QUICK_MS if may_stay and self.expects_quick_child else 0
            self._results.update(found := await self._completed([due.child], wait_ms))
            is_quick = clock.now_s() - self.submitted_s < _QUICK_MS / 1_000
            # Only a wait that the cluster knows of restarts the timeouts.
            is_timed = self._held.has_timeout or self._held.claim.progress_timeout_ms > 0
            self.expects_quick_child = may_stay and is_quick and bool(found) and not is_timed
        return due if self._results.get(due.child) is not None else None

    async def _completed(self, children: Sequence[str], wait_ms: int = 0) -> dict[str, bytes]:
        try:
            return await completed_results(self._services.client()._core, children, wait_ms)
        except CoordError:  # each child's own step reads it again, and reports the error
            return {}

    def end_waits(self, due: Sequence[Due]) -> list[Recorded]:
        """End the first of these waits, as far as their results have been read, and return their
        ends. Call this where `Journal.defer` is allowed."""
        batch = takewhile(lambda one: self._results.get(one.child) is not None, due[:_BATCH])
        items, ends, history = [], [], self._history
        for key, signal in batch:
            assert signal is not None
            if unread := history.signals.get(signal.signal):
                unread.popleft()
            items.append(JournalWrite(JournalState.WAITED, key, signal.signal.encode()))
            entry = signal._replace(number=0, state=JournalState.WAITED, key=key)
            ends.append(Recorded(self._journal.next_position(), entry))
            history.outcomes[Kind.WAIT, key] = ends[-1]
        self._journal.defer(items)
        return ends

    def end_early(self, due: Due, observed_bytes: int) -> Recorded | None:
        """End the only wait without waiting for a write, unless the run's outcomes are large. A
        nearly full journal could reject the result, and accept a smaller entry after it."""
        result = self._results.get(due.child)
        if result is None or observed_bytes + len(result) > _EARLY_BYTES:
            return None
        (end,) = self.end_waits([due])
        self._journal.send_deferred_soon()
        self.early_child = due.child
        return end

    async def reactions(self) -> None:
        """Return when the steps after the waits have submitted their outcomes."""
        await self._order.drained()
        await asyncio.sleep(0)  # a single branch has no turns to wait for
