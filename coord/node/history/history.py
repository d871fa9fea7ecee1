"""A node's run history, as the event loop uses it. Nothing here waits for the disk.

Captured rows go to the store in batches, once a second. One thread runs all writes and reads in
order, and a read is preceded by a write, so it sees every run that the node has applied."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from contextlib import suppress
from itertools import islice
from pathlib import Path
from typing import Any, Final, TypeVar

from coord.core.base.levels import LOWEST_LEVEL
from coord.core.base.request import Event
from coord.core.history.state import Erasure, HistorySettings, HistoryTables, history_tables
from coord.node.history.capture import Capture
from coord.node.history.catalog import Gap, as_reported
from coord.node.history.pages import Page
from coord.node.history.sharing import Sharer
from coord.node.history.store import ERRORS, Batch, Store, Usage
from coord.node.history.values import HeldValues
from coord.node.runtime import errors
from coord.node.runtime.parts import Part
from coord.node.runtime.state_machine import ReplicatedStateMachine
from coord.storage.values.disk_thread import DiskThread

T = TypeVar("T")

_TICK_S: Final = 1.0
_BATCH_BYTES: Final = 2 * 1024 * 1024  # that are written before the next tick
_MEMORY_BATCH_BYTES: Final = 64 * 1024
_MEMORY_BUDGET_BYTES: Final = 64 * 1024 * 1024
_ERASURES_AT_ONCE: Final = 1_000
_MAX_JOBS: Final = 64  # that wait for the thread, before reads are refused
_RETRY_MS: Final = 500
_CLOSE_S: Final = 5.0


class History(Part):
    """The history in `directory`. Without one, it is in memory and needs no thread, timer or
    `start`. `spare_bytes` returns by how much it may grow before the node needs the disk space
    itself; a negative number makes it shrink."""

    def __init__(
        self,
        machine: ReplicatedStateMachine,
        directory: Path | None,
        wall_ms: Callable[[], int],
        spare_bytes: Callable[[], int],
    ) -> None:
        self._machine = machine
        self._wall_ms = wall_ms
        self.may_expire: Callable[[], bool] = lambda: True  # False while the clock is in doubt
        self._spare_bytes = spare_bytes
        self._in_memory = directory is None
        self._store = Store(directory)
        self._values = HeldValues(machine.values)
        self._capture = Capture(machine.state, self._values)
        self._sharer = Sharer(machine.values, self._run_sharing)
        self._thread: DiskThread | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._jobs = self._sharing_jobs = self._gaps_in_writes = 0
        self._settings = HistorySettings()  # of the last batch
        self.usage = Usage()
        # Until the store is loaded, it is unknown which values it refers to.
        self._loading = None if self._in_memory else machine.values.pin()
        machine.on_snapshot(lambda: self._flush(sync=True))

    @property
    def tables(self) -> HistoryTables:
        """The replicated part of the history."""
        return history_tables(self._machine.state)

    @property
    def thread(self) -> DiskThread | None:
        """The thread of the store, while it is open and on disk."""
        return self._thread

    @property
    def value_bytes(self) -> int:
        """The size of the values that only the history holds."""
        return self._values.adopted_bytes

    @property
    def since_ms(self) -> int:
        """The Unix time before which runs have expired."""
        return self._wall_ms() - self.tables.settings.retention_ms

    @property
    def gaps(self) -> list[Gap]:
        """The gaps within the retention period."""
        since_ms = self.since_ms
        return [gap for gap in as_reported(self.usage.gaps) if gap.to_ms >= since_ms]

    @property
    def has_unwritten_gaps(self) -> bool:
        """Whether `gaps` may be incomplete until the next write has finished."""
        return bool(self._capture.gaps or self._gaps_in_writes)

    @property
    def lacks_space(self) -> bool:
        """Whether the node needs the history's disk space for itself."""
        return self._spare_bytes() < 0

    @property
    def problem(self) -> str:
        """Why runs cannot be recorded at present, or ""."""
        if self.tables.settings.enabled and self.lacks_space:
            return "the disk is nearly full, so runs are being evicted; free up disk space"
        return self.usage.problem

    async def start(self) -> None:
        """Load the store. The node must have locked its data directory."""
        if self._loading is None:
            return
        self._thread = DiskThread("history")
        await self._run(self._store.load)
        self._loading.release()
        self._loading = None
        self._tick()

    async def stop(self) -> None:
        """Write what is left, and close the store. Idempotent."""
        if self._timer is not None:
            self._timer.cancel()
        await self._sharer.stop()
        if self._in_memory:
            self._store.close()
        elif (thread := self._thread) is not None:
            self._flush()
            self._thread, closed = None, thread.submit(self._store.close)
            thread.shutdown(wait=False)
            await asyncio.wait([asyncio.wrap_future(closed)], timeout=_CLOSE_S)

    def on_applied(self, events: Iterable[Event]) -> None:
        """See `Part.on_applied`."""
        capture = self._capture
        capture.entry_applied(events)
        if self._in_memory:  # there is no tick
            is_due = capture.row_bytes >= _MEMORY_BATCH_BYTES or self._allowed_bytes() < 0
        else:
            is_due = capture.row_bytes >= _BATCH_BYTES and self._jobs <= self._sharing_jobs
        if is_due:
            self._flush(evict=True)

    def on_restored(self) -> None:
        """See `Part.on_restored`."""
        self._capture.skip_to(self._machine.state)

    async def flush(self) -> None:
        """Bring the store and `usage` up to date. Raises CallError."""
        if self._jobs >= _MAX_JOBS:
            raise errors.busy(_RETRY_MS, "too many reads of the history are waiting")
        if (
            self._is_open
            and self.tables.settings.began_wall_ms
            and (self._in_memory or self._has_news)
        ):
            await asyncio.shield(self._write(sync=False, evict=not self._jobs))

    async def read(self, query: Callable[[Store], T]) -> T:
        """Return the result of a query, once the store has every run and erasure that this node has
        applied. Raises CallError."""
        if not self.tables.settings.began_wall_ms:
            return query(Store(None))
        try:
            return await self._read(query)
        except ERRORS as error:
            raise errors.busy(_RETRY_MS, f"cannot read the history: {error}") from error

    async def merge(self, page: Page) -> bool:
        """Store a page from another node with its values, and evict what exceeds the budget. See
        `Page.merge_into` for the result, and `read` and `HeldValues.fetch` for the errors."""
        if not await self.read(page.merge_into):
            return False
        await self._values.fetch(b"".join([one.row[7] for one in page.records]))
        self._flush(evict=not self._jobs)
        return True

    async def _read(self, query: Callable[[Store], T]) -> T:
        needed = next(self.tables.erasures.keys_between(reverse=True), 0)
        while self._is_open:
            before = self.usage.erased
            await self.flush()
            if self.usage.erased >= needed and self._is_open:
                return await asyncio.shield(self._run(lambda: query(self._store)))
            if self.usage.erased == before:
                break
        why = self.usage.problem or "the node is starting or stopping"
        raise errors.busy(_RETRY_MS, f"cannot read the history: {why}")

    @property
    def _is_open(self) -> bool:
        return self._in_memory or (self._thread is not None and self._loading is None)

    @property
    def _has_news(self) -> bool:
        capture, changed = self._capture, self.tables.settings != self._settings
        return bool(capture.rows or capture.gaps or changed or self._erasures(1))

    def _erasures(self, most: int) -> list[tuple[int, Erasure]]:
        table = self.tables.erasures
        revisions = islice(table.keys_between(self.usage.erased + 1), most)
        return [(revision, table[revision]) for revision in revisions]

    def _allowed_bytes(self) -> int:
        """Return the size that the databases may have."""
        budget = self.tables.settings.budget_bytes
        if self._in_memory:
            return min(budget, _MEMORY_BUDGET_BYTES) - self.value_bytes
        return min(budget - self.value_bytes, self.usage.database_bytes + self._spare_bytes())

    def _tick(self) -> None:
        self._timer = asyncio.get_running_loop().call_later(_TICK_S, self._tick)
        usage = self.usage
        must_shrink = usage.records and (
            usage.oldest_ms < self.since_ms or usage.database_bytes > self._allowed_bytes()
        )
        is_idle = self._jobs <= self._sharing_jobs
        if is_idle and (must_shrink or self._has_news):
            self._flush(evict=True)

    @property
    def _may_rewrite(self) -> bool:
        """Whether stored runs may be moved or split into chunks. Below the lowest level that a node
        serves, the store must stay readable by the build that wrote it."""
        return self._machine.state.level >= LOWEST_LEVEL

    def _flush(self, *, sync: bool = False, evict: bool = False) -> None:
        if self._is_open and self.tables.settings.began_wall_ms:
            self._write(sync=sync, evict=evict)

    def _write(self, *, sync: bool, evict: bool) -> asyncio.Future[int]:
        """Send the captured rows to the store. Only a write that follows no other may evict,
        because it needs current sizes."""
        state, self._settings = self._machine.state, self.tables.settings
        rows, gaps, size = self._capture.take()
        self._gaps_in_writes += len(gaps)
        batch = Batch(self._settings, state.revision, state.wall_ms, rows, gaps, sync=sync)
        batch.erasures = self._erasures(_ERASURES_AT_ONCE)
        if evict:
            batch.allowed_bytes = self._allowed_bytes()
            batch.now_ms = self._wall_ms() if self.may_expire() else 0
            # Moving the runs of smaller consumers needs disk space.
            has_space = self._spare_bytes() >= self._settings.budget_bytes // 8
            if self._may_rewrite and (has_space or self._in_memory):
                batch.adopted = self._machine.values.adopted
        held = b"".join([row[7] for row in rows])

        def written(segment: int | None) -> None:
            self._capture.queued_bytes -= size
            self._gaps_in_writes -= len(gaps)
            if segment:
                self._values.assign(segment, held)
            else:
                self._values.release(held)

        return self._run(lambda: self._store.write(batch), written)

    def _run_sharing(self, job: Callable[[Store], T]) -> asyncio.Future[T]:
        """A backlog of these jobs must not keep the ticks from writing and evicting."""

        def ended(_: object) -> None:
            self._sharing_jobs -= 1

        self._sharing_jobs += 1
        return self._run(lambda: job(self._store), ended)

    def _run(
        self, job: Callable[[], T], then: Callable[[T | None], None] | None = None
    ) -> asyncio.Future[T]:
        """Run a job on the store. Afterwards, on the event loop, call `then` with its result and
        take over what it has changed."""
        loop, store = asyncio.get_running_loop(), self._store
        future: asyncio.Future[T] = loop.create_future()

        def work() -> tuple[Any, ...]:
            result = error = None
            try:
                result = job()
            except Exception as raised:
                error = raised
            changed, store.changed = store.changed, {}
            return result, error, changed, store.usage

        def done(
            result: Any, error: Exception | None, changed: dict[int, bytes], usage: Usage
        ) -> None:
            self._jobs -= 1
            self.usage = usage
            if then is not None:
                then(result)
            for segment, held in changed.items():
                self._values.replace(segment, held)
            if usage.has_unshared and self._is_open and self._may_rewrite:
                self._sharer.start()
            if error is not None and not future.done():
                future.set_exception(error)
            elif not future.done():
                future.set_result(result)

        def in_thread() -> None:
            outcome = work()
            with suppress(RuntimeError):  # the event loop is closed
                loop.call_soon_threadsafe(done, *outcome)

        self._jobs += 1
        if self._thread is None:
            done(*work())
        else:
            self._thread.submit(in_thread)
        return future
