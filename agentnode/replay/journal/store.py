"""The journal of a task, as its present holder reads and writes it."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Sequence
from functools import partial
from typing import Any, Final, NamedTuple, TypeVar

from agentnode.base.held import LOST_REASONS, HeldTask
from agentnode.base.ports import (
    CoordError,
    JournalApi,
    JournalEntry,
    JournalState,
    JournalWrite,
    is_worth_repeating,
)
from agentnode.base.quota import is_cluster_full, pause_for_room
from agentnode.errors import PermanentError, TaskCancelledError
from agentnode.replay.journal.call import CHILD
from agentnode.replay.journal.inputs.recorder import Recorder
from agentnode.replay.journal.slots import Recorded
from coord.client.transport.preconditions import PreconditionError, journal_precondition
from coord.common.journal_keys import FETCH, OBSERVED, split_key

_PAGE_ENTRIES: Final = 1_000
_BATCH_ITEMS: Final = 500
_BATCH_BYTES: Final = 1_048_576
_AGAIN_S: Final = 0.2
_BRIEFLY_S: Final = 0.005  # about one commit
_TICK_S: Final = 0.001  # the resolution of the entries' times
_REPORT_LATE_S: Final = 30.0  # how long after losing its lease a worker still reports effects
_ENDS: Final = (JournalState.EFFECT_DONE, JournalState.EFFECT_NOT_DONE)
_EXEMPT: Final = (FETCH, *OBSERVED)  # from the limit on entries
_OF_CHILDREN: Final = (CHILD, "$task:", "$workflow:")
_CHILD_CHARS: Final = len(CHILD)

_T = TypeVar("_T")


class Written(NamedTuple):
    """The result of a write: the entry that counts, and whether the journal had it already."""

    recorded: Recorded
    known: bool


OnWritten = Callable[[Written | Exception], None]


class Journal:
    """Reads and writes for one run. Writes reach the journal in the order in which they are made,
    and each gets a higher position than all before it. It belongs to the event loop.

    A worker that loses its lease in an outage gives up on a write, although the cluster may accept
    its token again later. The handler may not have waited for that write, so from then on the
    journal sends only the ends of effects."""

    def __init__(self, held: HeldTask, api: JournalApi) -> None:
        self._held = held
        self._api = api
        self._is_wrapped = False
        self._context = contextvars.copy_context()  # the handler's own tasks are being watched
        self._queue: deque[tuple[Sequence[JournalWrite], OnWritten]] = deque()
        self._deferred: list[JournalWrite] = []  # they precede the queue
        self._sender: asyncio.Task[None] | None = None
        self.send_timer: asyncio.TimerHandle | None = None  # of `send_deferred_soon`
        self._lock = asyncio.Lock()
        self._has_given_up = False  # on a write
        self._kept: set[asyncio.Task[None]] = set()
        left = held.claim.handover
        self.inherited = 0 if left is None else left.journal_length  # entries of earlier runs
        self.length_read = self._position = self.inherited
        self.writes = 0  # how many were asked for
        self.children = 0  # those that the handler has called so far
        self.unawaited = 0  # those among them that it has only started
        self.other_entries = 0  # at least so many that count toward the limit are not about them
        self.inputs = Recorder()

    def write_through(self, api: JournalApi) -> None:
        """Use a wrapper of the journal's API from now on."""
        self._api, self._is_wrapped = api, True

    async def load(self) -> list[JournalEntry]:
        """Return the entries that earlier holders have left."""
        left = self._held.claim.handover
        if left is None:
            return []
        missing = left.journal_length - len(left.journal)
        entries: list[JournalEntry] = []
        while len(entries) < missing and (page := await self._read(len(entries), False)):
            entries += page
        entries = [*entries[:missing], *left.journal]
        self.inputs.inherit(entries)
        self.other_entries += sum([_counts(one.stored_key) for one in entries])
        return entries

    async def new_signals(self) -> list[JournalEntry]:
        """Return the signals that have arrived since the last read, without their values."""
        found: list[JournalEntry] = []
        await self.write_briefly_deferred()  # it may take a signal
        while page := await self._read(self.length_read, True):
            found += [entry for entry in page if entry.state is JournalState.SIGNAL]
            self.length_read = page[-1].number
        return found

    def start(self, work: Coroutine[Any, Any, _T]) -> asyncio.Task[_T]:
        """Start a task that does not count as a branch of the handler."""
        return asyncio.get_running_loop().create_task(work, context=self._context.copy())

    def keep(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Start such a task, which no caller has to await."""
        task = self.start(work)
        self._kept.add(task)
        task.add_done_callback(self._kept.discard)
        return task

    def submit(self, items: Sequence[JournalWrite], on_written: OnWritten) -> None:
        """Write items in one request, whatever becomes of the caller. Report on the last one."""
        self.writes += 1
        self._queue.append((items, on_written))
        if self._sender is None:
            self._sender = self.start(self._send_all())

    def defer(self, items: Sequence[JournalWrite]) -> None:
        """Put items at the front of the next write, and do not report on them. Whatever rejects
        them also rejects the entries that follow. Call this inside `batch`, or while the journal
        `can_defer`."""
        self._deferred += items

    def send_deferred(self) -> None:
        """Start to write the deferred items, because no other write may follow soon."""
        if self._deferred and self._sender is None:
            self._sender = self.start(self._send_all())

    def send_deferred_soon(self) -> None:
        """Do the same after a moment, unless another write has taken the items by then."""
        if self.send_timer is None:
            self.send_timer = asyncio.get_running_loop().call_later(_BRIEFLY_S, self.send_deferred)

    async def write_briefly_deferred(self) -> None:
        """Return when the items of `send_deferred_soon`, if any, have been written."""
        if self.send_timer is not None:
            self.send_deferred()
            await self.drained()

    def _deferred_written(self, _: Written | Exception) -> None:
        if self.send_timer is not None:
            self.send_timer.cancel()
            self.send_timer = None

    def withdraw(self, key: str) -> None:
        """Forget a deferred item that another request has recorded, unless it has been sent."""
        if self._deferred and self._deferred[0].key == key:
            del self._deferred[0]

    @contextlib.asynccontextmanager
    async def batch(self) -> AsyncIterator[None]:
        """Hold back ordered writes during the block, and then send them together. No write is under
        way, so `next_position` is that of a deferred item."""
        await self._let_sender_go_first()
        async with self._lock:
            self.writes += 1
            yield
            await self._send_next()

    async def write(self, *items: JournalWrite) -> Written:
        """Write items now, regardless of the order, and return the result of the last one."""
        self.writes += 1
        if self.send_timer is not None:
            await self.write_briefly_deferred()
        (result,) = await self._send([items])
        if isinstance(result, Exception):
            raise result
        return result

    @property
    def is_idle(self) -> bool:
        """True if no ordered write is waiting or under way."""
        is_waiting = self._queue or self._deferred or self._has_given_up
        return not (self._sender or is_waiting or self._lock.locked() or self._kept)

    @property
    def can_defer(self) -> bool:
        """True if it would be idle without its deferred items."""
        is_waiting = self._queue or self._has_given_up
        return not (self._sender or is_waiting or self._lock.locked() or self._kept)

    async def drained(self) -> None:
        """Return when the submitted writes have been reported."""
        if self._sender is not None:
            await asyncio.wait([self._sender])

    async def write_exclusively(self, item: JournalWrite) -> JournalEntry | None:
        """Write a step while the journal `is_idle`, and hold back later writes until then. Return
        the entry that the journal already had under its key, if any."""
        held = self._held
        await self._lock.acquire()
        # Looking for a signal takes system calls, so the client does it once for a whole batch.
        # A wrapper may record more than this item, so then the look comes first.
        token = journal_precondition.set(None if self._is_wrapped else held.unsignalled)
        try:
            self.writes += 1
            write = partial(self._api.write, held.claim, (item,))
            ((known, refusal),) = await insist(held, write, check=self._is_wrapped)
        except PreconditionError:
            held.check_signalled()
            raise
        finally:
            self._lock.release()
            try:  # noqa: SIM105
                journal_precondition.reset(token)
            except ValueError:  # an abandoned coroutine is closed in another context
                pass
        if refusal is not None:
            raise _meaning(refusal)
        self.other_entries += known is None and item.key[:_CHILD_CHARS] != CHILD
        if item.input:
            self.inputs.written(item, known)
        return known

    async def write_in_order(self, *items: JournalWrite) -> Written:
        """Do the same as `submit`, and wait for the result."""
        answer: asyncio.Future[Written | Exception] = asyncio.get_running_loop().create_future()
        self.submit(items, lambda result: None if answer.done() else answer.set_result(result))
        result = await answer
        if isinstance(result, Exception):
            raise result
        return result

    async def in_order(
        self, write: Callable[[], Awaitable[JournalEntry | None]]
    ) -> Recorded | None:
        """Make another request that may add an entry, between two writes."""
        self.send_deferred()
        await self._let_sender_go_first()
        async with self._lock:
            self.writes += 1
            if self._has_given_up:
                raise self._held.cancellation()
            entry = await write()
            if entry is None:
                return None
            self.other_entries += _counts(entry.stored_key)
            return Recorded(self.next_position(), entry)

    async def _let_sender_go_first(self) -> None:
        """The sender may hold the end of an effect that counts on being next. The caller's request
        is counted twice, because it may overtake writes and be overtaken until it is sent."""
        self.writes += 1
        if self.send_timer is not None:  # `write_briefly_deferred` only waits for the sender
            self.send_deferred()
        if self._sender is not None and (self._queue or self._deferred):
            await asyncio.sleep(0)

    @property
    def length(self) -> int:
        """Roughly the number of entries."""
        return self._position

    def next_position(self) -> int:
        """Return a position after those of all entries so far."""
        self._position += 1
        return self._position

    async def _read(self, after: int, omit_outcomes: bool) -> list[JournalEntry]:
        claim = self._held.claim
        read = partial(
            self._api.read, claim.task_id, fencing_token=claim.fencing_token, after=after
        )
        return await insist(
            self._held, partial(read, limit=_PAGE_ENTRIES, omit_outcomes=omit_outcomes)
        )

    async def _send_all(self) -> None:
        try:
            while self._queue or self._deferred:
                async with self._lock:
                    await self._send_next()
        finally:
            self._sender = None

    async def _send_next(self) -> None:
        if not (batch := self._next_batch()):
            return
        if self._held.is_cancelled and any(_is_noted_end(one) for one, _ in batch):
            # Without a lease the note is refused. Then only the effect's time shows that it ended
            # after the other entries, so that time has to be later.
            await asyncio.sleep(_TICK_S)
        results = await self._send([items for items, _ in batch])
        for (_, on_written), result in zip(batch, results, strict=True):
            on_written(result)

    def _next_batch(self) -> list[tuple[Sequence[JournalWrite], OnWritten]]:
        batch: list[tuple[Sequence[JournalWrite], OnWritten]] = []
        size = count = 0
        if self._deferred:
            self._queue.appendleft((self._deferred, self._deferred_written))
            self._deferred = []
        while self._queue and count < _BATCH_ITEMS:
            count += len(self._queue[0][0])
            size += sum(
                len(one.outcome) + len(one.key) + len(one.input) for one in self._queue[0][0]
            )
            if batch and size > _BATCH_BYTES:
                break
            batch.append(self._queue.popleft())
        return batch

    async def _send(self, groups: Sequence[Sequence[JournalWrite]]) -> list[Written | Exception]:
        if self._has_given_up and not all(map(_has_end, groups)):
            lost = self._held.cancellation()
            return [(await self._send([one]))[0] if _has_end(one) else lost for one in groups]
        items = [item for group in groups for item in group]
        late_s = _REPORT_LATE_S if _has_end(items) else 0.0
        try:
            write = partial(self._api.write, self._held.claim, items)
            answers = await insist(self._held, write, late_s=late_s)
        except Exception as error:
            self._has_given_up |= self._held.lost or isinstance(error, TaskCancelledError)
            return [error] * len(groups)
        for item, (known, refusal) in zip(items, answers, strict=True):
            if known is None and refusal is None and item.state not in _ENDS:
                self.other_entries += _counts(item.key)
        results: list[Written | Exception] = []
        at = -1
        for group in groups:
            at += len(group)
            known, refusal = answers[at]
            results.append(self.place(items[at], known) if refusal is None else _meaning(refusal))
        return results

    def place(self, item: JournalWrite, known: JournalEntry | None) -> Written:
        """Give the next position to an item that has just been written."""
        self.inputs.written(item, known)
        if known is not None:
            return Written(Recorded(self.next_position(), known), True)
        claim, (key, hint) = self._held.claim, split_key(item.key)
        writer = claim.fencing_token, claim.attempt, "", 0
        entry = JournalEntry(0, item.state, key, item.outcome, len(item.outcome), *writer, "", hint)
        return Written(Recorded(self.next_position(), entry), False)


def _counts(key: str) -> bool:
    """Return whether an entry is one of `Journal.other_entries`."""
    return not (key.startswith(_OF_CHILDREN) or key.endswith(_EXEMPT))


def _has_end(items: Sequence[JournalWrite]) -> bool:
    return any(item.state in _ENDS for item in items)


def _is_noted_end(items: Sequence[JournalWrite]) -> bool:
    return len(items) > 1 and items[-1].state is JournalState.EFFECT_DONE


async def insist(
    held: HeldTask, call: Callable[[], Awaitable[_T]], *, late_s: float = 0.0, check: bool = True
) -> _T:
    """Repeat a call until the cluster has room and answers, or until `late_s` after the lease is
    lost. Raises TaskCancelledError if another worker has the task, and PermanentError if the
    journal is full. Without `check`, the call itself must look for signals to subprocesses."""
    if check:
        held.check_signalled()
    held.requests_in_flight += 1
    try:
        while True:
            try:
                return await call()
            except CoordError as error:
                meaning = _meaning(error)
                if meaning is not error:
                    raise meaning from None
                if is_cluster_full(error) and not held.is_cancelled:
                    await pause_for_room(held, error)
                    continue
                if not is_worth_repeating(error) or (held.lost and late_s <= 0):
                    if is_cluster_full(error):
                        raise held.cancellation() from error
                    raise
            await asyncio.sleep(_AGAIN_S)
            if held.lost:
                late_s -= _AGAIN_S
    finally:
        held.requests_in_flight -= 1


def _meaning(error: CoordError) -> Exception:
    if error.reason in LOST_REASONS:
        return TaskCancelledError(f"the worker no longer holds the task: {error}")
    if "journal" in error.metadata.get("of", ""):
        return PermanentError(f"the task's journal is full: {error}")
    return error
