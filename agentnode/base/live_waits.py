"""The handlers that one worker keeps alive through short waits, to save their replays.

Such a handler lends its slot, and continues only when a slot is free. Otherwise its task suspends.
The node may still fill the lent slot afterwards, so a task that arrives then needs a free slot too.
`coord.core.tasks.attempts.keeping_alive` has the cluster's side."""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import Awaitable, Callable, Iterator
from typing import Any, Final

from agentnode.base.held import HeldTask
from agentnode.base.ports import JournalEntry
from coord.common import clock
from coord.common.records import dataclass
from coord.core.base.levels import LIVE_WAITS_LEVEL

MAX_RUNS: Final = 1_000
MAX_BYTES: Final = 128 * 1024 * 1024  # of their payloads and outcomes
MIN_ENTRIES: Final = 16  # a shorter journal replays in about the time of one request
_BASE_S: Final = 1.0
_PER_ENTRY_S: Final = 0.001
_LONGEST_S: Final = 10.0
_ARRIVAL_S: Final = 0.05  # how long a new task waits for a slot before it is released


@dataclass(slots=True, eq=False)
class LiveWait:
    """One request to keep a handler alive. `wake` is called when the wait may be able to end, or
    `must_suspend` was set. `size` is that of the run's payload and outcomes. For the other
    fields, see coord.v1.SuspendResponse and coord.v1.LeaseWakeup."""

    wake: Callable[[], None]
    size: int
    is_granted: bool = False
    must_suspend: bool = False
    may_defer_end: bool = False
    journal_length: int = 0
    signal: JournalEntry | None = None

    def notify(self, must_suspend: bool, signal: JournalEntry | None = None) -> None:
        """Wake the handler's waits."""
        self.signal = signal
        self.must_suspend |= must_suspend
        self.wake()


class LiveWaits:
    """The live waits of one worker, on its event loop. `work` is its stream, and `report` sends a
    task's charges. Runs with fewer journal entries than `min_entries` suspend."""

    def __init__(self, work: Any, report: Callable[[HeldTask], Awaitable[None]]) -> None:
        self._work = work
        self._report = report
        self.min_entries: float = MIN_ENTRIES
        self._waits: set[LiveWait] = set()
        self._bytes = 0
        self._is_draining = False
        self.continued: set[HeldTask] = set()  # they have taken back a slot
        self._line: dict[HeldTask, asyncio.Future[None]] = {}  # they count as active, but wait

    def limit_s(self, held: HeldTask, entries: int) -> float:
        """Return how long to keep a run with so many journal entries alive, or 0."""
        if entries < self.min_entries or held.claim.feature_level < LIVE_WAITS_LEVEL:
            return 0
        if self._is_draining or len(self._waits) >= MAX_RUNS:
            return 0
        return min(_BASE_S + entries * _PER_ENTRY_S, _LONGEST_S)

    async def request(self, held: HeldTask, wait: LiveWait, **request: Any) -> JournalEntry | None:
        """Do the same as `WaitsApi.suspend`, but ask to keep the task, unless `wait.must_suspend`
        is set."""
        await self._report(held)
        entry: JournalEntry | None
        entry, reply = await self._work._suspend_or_keep(
            held.claim, on_wakeup=None if wait.must_suspend else wait.notify, **request
        )
        wait.is_granted, wait.may_defer_end = reply.kept_alive, reply.may_defer_end
        wait.journal_length = reply.journal_length
        if entry is None and not wait.is_granted:
            held.spending.closed = True
        return entry

    @contextlib.contextmanager
    def keeping(self, held: HeldTask, wait: LiveWait) -> Iterator[None]:
        """Count a wait to which the cluster has agreed, and stop the attempt's timeout."""
        self._waits.add(wait)
        self._bytes += wait.size
        is_full = len(self._waits) > MAX_RUNS or self._bytes > MAX_BYTES
        wait.must_suspend |= is_full or self._is_draining
        held.continued_s = math.inf
        try:
            yield
        finally:
            held.continued_s = clock.now_s()
            self._waits.remove(wait)
            self._bytes -= wait.size

    def drain(self) -> None:
        """Suspend the waiting runs, and keep no more alive."""
        self._is_draining = True
        for wait in self._waits:
            wait.notify(True)

    async def resume(self, held: HeldTask, timeout_s: float) -> bool:
        """Wait until a handler that has taken its slot back may use it. Return whether it may."""
        self.continued.add(held)
        return await self._acquire(held, timeout_s)

    async def admit(self, held: HeldTask) -> bool:
        """Wait briefly for a slot for a new task, because a handler that has `continued` may be
        using it. Return whether it has one."""
        may_start = self._work._spare_slots >= 0 or held.claim.gang is not None
        return may_start or await self._acquire(held, _ARRIVAL_S)

    def ended(self, held: HeldTask) -> None:
        """Note that an attempt has freed its slot."""
        self.continued.discard(held)
        self.assign_slots()

    def assign_slots(self) -> None:
        """Give the free slots to the tasks that have waited longest."""
        while self._line and self._work._spare_slots + len(self._line) > 0:
            self._line.pop(next(iter(self._line))).set_result(None)

    async def _acquire(self, held: HeldTask, timeout_s: float) -> bool:
        turn = self._line[held] = asyncio.get_running_loop().create_future()
        try:
            self.assign_slots()
            if not turn.done():
                await asyncio.wait([turn], timeout=timeout_s)
        finally:
            self._line.pop(held, None)
        return turn.done()
