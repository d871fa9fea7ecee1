"""The pending waits of one run: how they end, and when the task suspends.

A wait that is alone suspends the task under its own key, and the cluster ends it. Waits that
overlap other calls are ended by the worker. It notes their deadlines in the journal and polls for
signals while steps run. Then it suspends the task until any signal or the first deadline.

A wait for a mailbox is a wait for the signal `$mailbox:NAME`. A message only resumes its task, and
the worker then moves the message into the journal, as the end of that wait.

A run with a long journal first asks to be kept alive (`agentnode.base.live_waits`). Its calls are
held back meanwhile, as if it were suspended, and the cluster pushes its wake-up."""

from __future__ import annotations

import asyncio
import contextlib
import json
import math
from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import filterfalse
from typing import Any, Final, NamedTuple, Protocol

from agentnode.base.held import HeldTask
from agentnode.base.live_waits import LiveWait, LiveWaits
from agentnode.base.logs import get_logger
from agentnode.base.ports import JournalEntry, JournalState, JournalWrite, WaitsApi
from agentnode.base.services import ContextServices, confirm, exposed
from agentnode.replay.execution import timeouts
from agentnode.replay.execution.branches import Branches
from agentnode.replay.execution.collecting import Collector, Due
from agentnode.replay.execution.open_calls import OpenCalls
from agentnode.replay.execution.order import Order
from agentnode.replay.journal.call import Kind, is_decision
from agentnode.replay.journal.history import BACKOFF_KEY, History
from agentnode.replay.journal.slots import Note, Recorded, Slot
from agentnode.replay.journal.store import Journal, insist
from coord.client.journal_types import LOCK_SIGNAL, JournalCall
from coord.client.mailboxes.calls import MessageCalls
from coord.client.mailboxes.types import MAILBOX_SIGNAL
from coord.common import clock

_NO_SIGNAL: Final = ("agentnode.no-signal",)  # looking for it records a timeout
_MAX_NAMES: Final = 16
_QUESTION: Final = "$question:"  # see `coord.core.events.of_tasks`
_OUTDATED: Final = "$outdated:"  # see `coord.core.tasks.mail`
_APPROVAL: Final = "$approval:"
_POLL_S: Final = (0.05, 2.0)  # a tenth of the time waited so far, within these bounds
_FEW_WAITS: Final = 16


def grace_for(pending: int) -> float:
    """Return how many seconds a handler with several branches must be without durable calls before
    it suspends. With many waits that is longer, because each resumption replays them all."""
    return 0.05 if pending <= _FEW_WAITS else min(0.05 * pending, 10.0)


class Suspension(NamedTuple):
    """A request to the cluster: the arguments of `Tasks.suspend`. With `live`, it asks to keep
    the handler alive."""

    key: str
    signals: Sequence[str]
    wait_ms: int | None
    keep_concurrency: bool = False
    journal_length: int | None = None
    live: LiveWait | None = None


async def suspend(
    held: HeldTask, api: WaitsApi, request: Suspension, live_waits: LiveWaits | None = None
) -> JournalEntry | None:
    """Return how a wait has ended, or None if the task is now kept alive, or suspended and no
    longer held. This makes one request, and raises its CoordError."""
    key, signals, wait_ms, keeps, length, live = request
    options: dict[str, Any] = {"keep_concurrency": keeps, "journal_length": length}
    if live is None or live_waits is None:
        call = partial(api.suspend, held.claim, key, signals, wait_ms=wait_ms, **options)
    else:
        options |= {"key": key, "signals": signals, "timeout_ms": wait_ms}
        call = partial(live_waits.request, held, live, **options)
    if request.wait_ms == 0:
        return await call()
    held.settling = True  # the end of the lease is what this asks for
    try:
        entry = await call()
    finally:
        held.settling = False
    if entry is None and (live is None or not live.is_granted):
        held.lost = True
        held.cancel_detail = "the task is already suspended, but its handler kept running"
    return entry


@dataclass(slots=True, eq=False)
class Pending:
    """A wait that has not ended. `has_timeout` says whether an asyncio timeout encloses it."""

    slot: Slot
    signals: Sequence[str]
    deadline_ms: float | None
    keep_concurrency: bool
    on_end: Callable[[Any], None]  # gets a `Recorded` or an exception, or None after a pause
    has_timeout: Callable[[], bool]
    keeps_worker: Callable[[], bool] = bool
    has_mail: bool | None = None  # whether its mailbox has a message; None: unknown
    is_pause: bool = False  # it stands for a call that may not start while the task is paused
    has_yielded: bool = False  # to an outcome that might have cancelled it
    may_defer_end: bool = True  # unless the cluster has forbidden that for its live wait

    @property
    def mailbox(self) -> str:
        """The mailbox that it waits for, or ""."""
        is_one = len(self.signals) == 1 and self.signals[0].startswith(MAILBOX_SIGNAL)
        return self.signals[0][len(MAILBOX_SIGNAL) :] if is_one else ""


def _is_no_mailbox(signal: str) -> bool:
    return not signal.startswith(MAILBOX_SIGNAL)


def _rank(signal: str) -> tuple[bool, bool]:
    """Order the signals of a list that is truncated. The mailboxes must all fit. Locks and children
    come last, because a list with nothing else tells the cluster that the run may be deadlocked."""
    return _is_no_mailbox(signal), signal.startswith((LOCK_SIGNAL, "$task:", "$workflow:"))


def _deadline_ms(wait: Pending) -> float:
    return math.inf if wait.deadline_ms is None else wait.deadline_ms


def _is_like_a_sleep(wait: Pending) -> bool:
    """Return whether a wait can resume its task with nothing to show that it was for a signal."""
    return wait.slot.address.named and (wait.deadline_ms is not None or bool(wait.mailbox))


class Handler(Protocol):
    """What the waits need to know about the handler."""

    branches: Branches
    calls: OpenCalls
    observed_bytes: int
    order: Order
    source: str  # changes with the handler's file

    @property
    def collector(self) -> Collector: ...

    async def drained(self) -> None:
        """Return when it has reacted to all outcomes so far."""

    async def flush_output(self) -> None:
        """Store its durable output."""

    async def release_locks(self, *, suspends: bool) -> bool:
        """Release the locks that wait for its next call, if that cannot come. Return whether there
        were any."""

    def grace_left_s(self, pending: int) -> float | None:
        """Return the time until it may be suspended, or None while other calls are running."""

    def has_busy_lock(self) -> bool:
        """Return whether a branch in a `ctx.lock` block may continue without any wait ending."""

    def holds_resources(self) -> bool:
        """Return whether it has used locks, workspaces or commands, which a suspension ends."""

    def release_calls(self, suspended_for: str | None) -> None:
        """Let calls start again, or unwind the handler if the task was suspended."""


class Waits:
    """The waits of one run."""

    def __init__(
        self,
        held: HeldTask,
        services: ContextServices,
        journal: Journal,
        history: History,
        handler: Handler,
    ) -> None:
        self._held = held
        self._services = services
        self._journal = journal
        self._history = history
        self._handler = handler
        self._loan: contextlib.ExitStack | None = None
        self._pending: dict[Pending, None] = {}
        self._driver: asyncio.Task[None] | None = None
        self._changed = asyncio.Event()
        self._polled_s = -math.inf
        self._since_s = 0.0
        self._alive_since_s: float | None = None  # while the pending waits have stayed the same
        self._warned: set[str] = set()
        self.cancelling = 0  # waits whose cancellation is being recorded
        # The signals with which a person answers an adapter, each with those to refuse meanwhile.
        self.questions: dict[str, Sequence[str]] = {}
        self.first_questions: dict[str, str] = {}  # by a signal that answers without naming one

    def now_ms(self) -> float:
        """Return an estimate of cluster time that is never ahead of it."""
        return self._held.claim.cluster_time_ms + (clock.now_s() - self._held.arrived_s) * 1_000

    def add(self, wait: Pending) -> None:
        """Begin a wait."""
        self._pending[wait] = None
        self._since_s, self._polled_s = clock.now_s(), -math.inf
        self._alive_since_s = None
        self._changed.set()
        if self._driver is None:
            self._driver = self._journal.start(self._drive())

    def withdraw(self, wait: Pending) -> None:
        """Forget a wait that was cancelled."""
        self._pending.pop(wait, None)
        self._alive_since_s = None
        self._changed.set()

    def wake(self) -> None:
        """Check again whether the task can suspend."""
        self._changed.set()

    def end_all(self, error: Callable[[], BaseException]) -> None:
        """End every pending wait with an exception."""
        for wait in list(self._pending):
            self._end(wait, error())

    def _end(self, wait: Pending, result: Recorded | BaseException | None) -> None:
        if wait in self._pending:
            self.withdraw(wait)
            wait.on_end(result)

    async def _drive(self) -> None:
        try:
            while self._pending:
                self._changed.clear()
                await self._handler.drained()
                if self._pending and not await self._handler.release_locks(suspends=False):
                    await self._advance()
        except Exception as error:
            self.end_all(lambda error=error: error)  # type: ignore[misc]
        finally:
            self._driver = None
            self._lend_slot(False)

    async def _advance(self) -> None:
        is_paused = self._held.is_paused
        if not is_paused and (resumed := [one for one in self._pending if one.is_pause]):
            self._end(resumed[0], None)
            return
        due = None if self.cancelling else self._first_due()
        may_receive = not self.cancelling and (due is None or due[1] is None)
        if may_receive and await self._receive():
            return
        if due is not None:
            await self._finish(*due)
            return
        grace_s = self._handler.grace_left_s(len(self._pending))
        needs_worker = grace_s == 0 and (
            any(one.keeps_worker() for one in self._pending)
            or self._has_timeout()
            or len(self._mailboxes()) > _MAX_NAMES
        )
        is_held_up = (needs_worker and not is_paused) or (
            grace_s == 0 and self._handler.has_busy_lock()
        )
        lingers = bool(grace_s) and len(self._pending) > _FEW_WAITS
        self._lend_slot(is_held_up or lingers)
        if grace_s is None or is_held_up or lingers:
            await self._note_deadlines()
            await self._watch()
        elif grace_s > 0:
            await self._nap(grace_s)
        elif not await self._handler.release_locks(suspends=True):
            await self._suspend(briefly=needs_worker or any(map(self._is_held, self._pending)))

    def _is_held(self, wait: Pending) -> bool:
        """Return whether a wait cannot end before the task's pause does."""
        return wait.is_pause or (self._held.is_paused and bool(wait.mailbox))

    def _not_held(self) -> Iterable[Pending]:
        return filterfalse(self._is_held, self._pending) if self._held.is_paused else self._pending

    def _has_timeout(self) -> bool:
        found = timeouts.has_sleeping_task(self._handler.branches) or any(
            one.has_timeout() for one in self._pending
        )
        if found:
            self._warn(
                "an asyncio timeout around a wait keeps the task from suspending: pass timeout_ms"
                " to the wait instead"
            )
        return found

    # ---- waits that can end

    def _first_due(self) -> tuple[Pending, Slot | JournalEntry | None] | None:
        """Return the wait that was the first to end, and the signal that ends it, if any. Only one
        wait ends at a time, because the handler may cancel the others."""
        for spare, name in self._history.spare_signals():
            for wait in self._pending:
                if name in wait.signals:
                    return wait, spare
        return next(iter(self._due()), None)

    def _due(self) -> list[tuple[Pending, JournalEntry | None]]:
        """Return the waits that can end, in the order of their signals and deadlines."""
        now_ms, due = self.now_ms(), []
        for wait in self._not_held():
            signal = self._signal_for(wait)
            if signal is not None:
                due.append((self._arrival_ms(signal), signal.number, wait, signal))
            elif wait.deadline_ms is not None and wait.deadline_ms <= now_ms:
                due.append((wait.deadline_ms, 0, wait, None))  # type: ignore[arg-type]
        return [one[2:] for one in sorted(due, key=lambda one: one[:2])]

    def _signal_for(self, wait: Pending) -> JournalEntry | None:
        """Return the oldest signal for a wait, unless it arrived after the deadline."""
        unread = self._history.signals
        found = [unread[name][0] for name in wait.signals if unread.get(name)]
        signal = min(found, key=lambda entry: entry.number, default=None)
        deadline_ms = wait.slot.deadline_ms
        if signal is None or (deadline_ms is not None and self._arrival_ms(signal) > deadline_ms):
            return None
        return signal

    def _arrival_ms(self, signal: JournalEntry) -> float:
        claim = self._held.claim
        return signal.written_unix_ms - claim.claimed_unix_ms + claim.cluster_time_ms

    async def _finish(self, wait: Pending, signal: Slot | JournalEntry | None) -> None:
        if isinstance(signal, Slot):
            await self._pass_on(wait, signal)
            return
        if signal is not None and self._handler.collector.accepts(Due(wait.slot.key, signal)):
            await self._collect()
            return
        may_be_stale = len(self._pending) > 1 or bool(wait.mailbox)
        if signal is None and may_be_stale and await self._poll():
            return  # the new signal may have come first
        is_late = signal is None and any(self._history.signals.get(one) for one in wait.signals)
        names = _NO_SIGNAL if is_late or not wait.signals else wait.signals
        await self._ask(wait, Suspension(wait.slot.key, names, 0))

    async def _collect(self) -> None:
        """End the waits for completed children together, up to the first other wait that is due."""
        await self._handler.collector.read([Due(one.slot.key, end) for one, end in self._due()])
        await self._flush()
        await self._end_collected(self._due)

    async def _collect_only_wait(self) -> bool:
        """End the only wait if it is for a child that has completed. Return False if the waits are
        as they were."""
        wait, *others = self._pending
        if others or wait.deadline_ms is not None:
            return False
        collector, may_stay = self._handler.collector, self._live_wait(wait.signals) is not None
        due = await collector.look_ahead(wait.slot.key, wait.signals, may_stay=may_stay)
        if due is None:
            return list(self._pending) != [wait]
        await self._flush()
        is_only = may_stay and list(self._pending) == [wait] and not self.cancelling
        is_early = is_only and self._may_continue_early(wait)
        if is_early and (end := collector.end_early(due, self._handler.observed_bytes)):
            self._end(wait, end)
        else:
            await self._end_collected(lambda: [(wait, due.signal)] * (wait in self._pending))
        return True

    def _may_continue_early(self, wait: Pending) -> bool:
        """Return whether the only wait may end before that is recorded."""
        order = self._handler.order
        is_free = order.is_open and order.is_free and self._journal.can_defer
        return is_free and wait.may_defer_end and not self._held.is_paused

    async def _end_collected(
        self, find_due: Callable[[], Sequence[tuple[Pending, JournalEntry | None]]]
    ) -> None:
        collector = self._handler.collector
        async with self._journal.batch():
            due = [] if self.cancelling else find_due()
            ends = collector.end_waits([Due(wait.slot.key, signal) for wait, signal in due])
            for (wait, _), end in zip(due, ends, strict=False):
                self._end(wait, end)
            await collector.reactions()

    async def _pass_on(self, wait: Pending, spare: Slot) -> None:
        content = json.dumps([spare.key, wait.slot.key]).encode()
        await self._note(wait.slot, Note.SIGNAL, content)
        self._end(wait, self._history.outcomes[Kind.WAIT, wait.slot.key])

    async def _ask(self, wait: Pending, request: Suspension) -> bool:
        """Ask the cluster to end one wait. Return True if it has suspended the task instead."""
        is_suspended = False

        async def ask() -> JournalEntry | None:
            nonlocal is_suspended
            entry = await self._request(request)
            is_suspended = entry is None
            return entry

        await self._end_by(wait, ask)
        return is_suspended

    async def _end_by(
        self, wait: Pending, request: Callable[[], Awaitable[JournalEntry | None]]
    ) -> None:
        """Make a request that may write the end of a wait, unless that is withdrawn first."""

        async def unless_withdrawn() -> JournalEntry | None:
            return await request() if wait in self._pending else None

        try:
            await self._flush()
            ended = await self._journal.in_order(unless_withdrawn)
        except Exception as error:
            self._end(wait, error)
            return
        if ended is not None:
            at = Kind.WAIT, wait.slot.key
            unread = self._history.signals.get(ended.entry.signal)
            if unread and at not in self._history.outcomes:
                unread.popleft()
            self._history.outcomes[at] = ended
            for one in [one for one in self._pending if one.slot.key == wait.slot.key]:
                self._end(one, ended)

    async def _flush(self) -> None:
        await self._handler.flush_output()
        if self._held.has_checkpoint:
            await confirm(self._held, self._services)

    async def _request(self, request: Suspension) -> JournalEntry | None:
        held, services = self._held, self._services
        return await insist(
            held, partial(suspend, held, services.waits, request, services.live_waits)
        )

    # ---- mailboxes

    def _mailboxes(self) -> list[str]:
        return list(dict.fromkeys(wait.mailbox for wait in self._pending if wait.mailbox))

    async def _receive(self) -> bool:
        """Try to end the first wait whose mailbox may have a message. Return False without one."""
        waits = [wait for wait in self._not_held() if wait.has_mail is not False and wait.mailbox]
        if len({wait.mailbox for wait in waits if wait.has_mail is None}) > 1:
            await self._read_mailboxes()
        elif waits:
            await self._end_by(waits[0], partial(self._take, waits[0]))
        return bool(waits)

    async def _take(self, wait: Pending) -> JournalEntry | None:
        if self._handler.order.is_busy and not wait.has_yielded:
            wait.has_yielded = True  # a message that a cancelled call takes has to be returned
            return None
        wait.has_yielded = False
        call, mailbox = JournalCall(*self._held.key, wait.slot.key), wait.mailbox
        receive = partial(MessageCalls(self._services.client()).receive, call, mailbox)
        what = f"the receipt from mailbox {mailbox!r}"
        entry = await insist(self._held, partial(exposed, self._services, what, receive))
        if entry is None:
            for one in self._pending:
                one.has_mail = False if one.mailbox == mailbox else one.has_mail
        return entry

    async def _read_mailboxes(self) -> bool:
        """Find out which mailboxes have a message. Return whether any has."""
        waits = [wait for wait in self._not_held() if wait.mailbox]
        if not waits:
            return False
        calls = MessageCalls(self._services.client())
        ready = await insist(self._held, partial(calls.ready, self._mailboxes()))
        for wait in waits:
            wait.has_mail = wait.mailbox in ready
        return bool(ready)

    # ---- while the task cannot suspend

    def _lend_slot(self, lends: bool) -> None:
        if lends and self._loan is None:
            self._loan = contextlib.ExitStack()
            self._loan.enter_context(self._services.lend_slot(self._held))
        elif not lends and self._loan is not None:
            self._loan.close()
            self._loan = None

    async def _note_deadlines(self) -> None:
        self._journal.send_deferred()
        notes = [
            self._note(wait.slot, Note.DEADLINE, b"%d" % math.ceil(wait.deadline_ms))
            for wait in self._pending
            if wait.deadline_ms is not None and wait.slot.deadline_ms is None
        ]
        await asyncio.gather(*notes, *self._note_pending())

    def _note_pending(self) -> list[Awaitable[None]]:
        """Record that waits for signals are pending. That commits the run to its steps, and a
        replay must reach those that await a decision."""
        handler, noted = self._handler, []
        if handler.source:
            decisions = [one for one in self._pending if is_decision(one.signals)]
            noted = [one for one in decisions if not one.mailbox][:_FEW_WAITS]
        token, failed_at = self._held.claim.fencing_token, self._history.last_failed_attempt
        return [
            self._note(one.slot, Note.PENDING, json.dumps(list(one.signals)).encode(), token)
            for one in noted
            if one.slot.pending_at <= failed_at
        ]

    async def _note(self, slot: Slot, note: Note, content: bytes, token: int = 0) -> None:
        item = JournalWrite(JournalState.STEP, slot.address.key(note, token), content)
        position, entry = (await self._journal.write_in_order(item)).recorded
        self._history.learn(entry._replace(number=position))

    async def _watch(self) -> None:
        """Wait until something may have changed, and poll for signals meanwhile."""
        least_s, most_s = _POLL_S
        now_s = clock.now_s()
        poll_in_s = self._polled_s + min(max((now_s - self._since_s) / 10, least_s), most_s) - now_s
        if poll_in_s <= 0:
            await self._poll()
        else:
            await self._nap(poll_in_s)

    async def _poll(self) -> bool:
        """Look for signals and messages that have arrived. Return whether there are any."""
        self._polled_s = clock.now_s()
        has_mail = await self._read_mailboxes()
        if not any(wait.signals and not wait.mailbox for wait in self._pending):
            return has_mail
        return await self._read_signals() or has_mail

    async def _read_signals(self) -> bool:
        signals = await self._journal.new_signals()
        for entry in signals:
            self._history.learn(entry)
        return bool(signals)

    async def _nap(self, most_s: float) -> None:
        left_ms = None if self.cancelling else self._left_ms()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(max(0.001, min(most_s, (left_ms or math.inf) / 1_000))):
                await self._changed.wait()

    def _left_ms(self) -> int | None:
        """Return the time until the first deadline, which is at least 1."""
        deadlines = [wait.deadline_ms for wait in self._not_held() if wait.deadline_ms is not None]
        return max(1, math.ceil(min(deadlines) - self.now_ms() - 1e-3)) if deadlines else None

    # ---- suspension

    async def _suspend(self, *, briefly: bool) -> None:
        """A paused task suspends `briefly`, after which the cluster holds it."""
        if not self._pending or await self._collect_only_wait():
            return
        waits = list(self._pending)
        # A direct call cannot suspend, so it ends its waits one by one, in the order of deadlines.
        is_shared = (briefly or len(waits) > 1) and self._held.claim.task_id != "local"
        if is_shared:
            await self._note_deadlines()
            await self._flush()
            if await self._read_signals() or self._changed.is_set():
                return
        elif _is_like_a_sleep(waits[0]) and (notes := self._note_pending()):
            await asyncio.gather(*notes)
            return
        if not self._handler.calls.hold(len(waits)):
            return
        waits_for = None
        try:
            names = list(dict.fromkeys(name for wait in waits for name in wait.signals))
            names.sort(key=_rank if len(names) > _MAX_NAMES else _is_no_mailbox)
            left_ms, keeps = self._left_ms(), any(wait.keep_concurrency for wait in waits)
            if briefly or any(map(self._is_held, waits)):  # a pause may have begun meanwhile
                # Without a key, a replay would look for a wait of the handler at this point.
                key, left_ms = f"{BACKOFF_KEY}pause;{self._held.claim.fencing_token}", 1
                request = Suspension(key, (), left_ms, keep_concurrency=True)
                is_suspended = await self._journal.in_order(partial(self._request, request)) is None
            elif is_shared:
                length = self._journal.length_read
                marked, live = self._marked(names)[:_MAX_NAMES], self._live_wait(names)
                request = Suspension("", marked, left_ms, keeps, length, live)
                is_suspended = await self._request(request) is None
            else:
                wait = min(waits, key=_deadline_ms)
                signals = (*wait.signals, *self._marked(wait.signals, only=True))
                request = Suspension(wait.slot.key, signals, left_ms, keeps)
                request = request._replace(live=self._live_wait(names))
                is_suspended = await self._ask(wait, request)
            if is_suspended and request.live is not None and request.live.is_granted:
                is_suspended = await self._stay_alive(request, request.live)
            if is_suspended:
                awaited = [name for name in request.signals if not name.startswith(_OUTDATED)]
                plain = [name.removeprefix(_QUESTION) for name in awaited]
                waits_for = " or ".join(dict.fromkeys(plain)) or f"{left_ms} ms"
        finally:
            self._handler.release_calls(waits_for)

    def _alive_left_s(self) -> float:
        """Return how much longer the handler may be kept alive for the pending waits."""
        if (live_waits := self._services.live_waits) is None:
            return 0
        limit_s, since_s = live_waits.limit_s(self._held, self._journal.length), self._alive_since_s
        return limit_s if since_s is None else since_s + limit_s - clock.now_s()

    def _live_wait(self, names: Sequence[str]) -> LiveWait | None:
        """Return a request to keep the handler alive, if a wait may end soon. A person's answer
        does not, and only a suspension publishes the question."""
        left_s = self._alive_left_s()
        if left_s <= 0 or self._handler.holds_resources():
            return None
        if any(name in self.questions or name.startswith(_APPROVAL) for name in names):
            return None
        is_soon = bool(names) or (self._left_ms() or 0) <= left_s * 1_000
        size = len(self._held.claim.payload) + self._handler.observed_bytes
        return LiveWait(self._changed.set, size) if is_soon else None

    async def _stay_alive(self, request: Suspension, live: LiveWait) -> bool:
        """Wait until a wait may end and a slot is free, or suspend the task. Return whether it is
        suspended."""
        held, live_waits, waits = self._held, self._services.live_waits, list(self._pending)
        assert live_waits is not None
        for wait in waits:
            wait.may_defer_end = live.may_defer_end
        left_s = self._alive_left_s()
        self._alive_since_s = self._alive_since_s or clock.now_s()
        with live_waits.keeping(held, live):
            until_s = clock.now_s() + left_s
            self._lend_slot(True)
            while not (is_woken := self._changed.is_set() or self._is_deadline_due()):
                if live.must_suspend or held.lost or (rest_s := until_s - clock.now_s()) <= 0:
                    break
                await self._nap(rest_s)
            continues = is_woken and not (live.must_suspend or held.lost)
            if continues:
                self._lend_slot(False)
                await asyncio.sleep(0)  # the lender acts in the next iteration of the loop
                slot_s = live_waits.limit_s(held, self._journal.length) / 10  # about a replay
                continues = await live_waits.resume(held, slot_s) and not live.must_suspend
            if continues and request.key and waits == list(self._pending):
                self._end_unrecorded(waits[0], live)
            if continues or waits != list(self._pending):  # or the handler has cancelled a wait
                for wait in waits:
                    wait.has_mail = None
                self._polled_s = -math.inf
                return False
            live.must_suspend = True
            if request.key:
                return await self._ask(waits[0], request)
            return await self._request(request) is None

    def _end_unrecorded(self, wait: Pending, live: LiveWait) -> None:
        """End the only wait of the only branch without a request, if its outcome is durable: it is
        a sleep that has elapsed, or the cluster has pushed the application's signal."""
        journal, signal = self._journal, live.signal
        if not (self._may_continue_early(wait) and journal.is_idle):
            return
        if not wait.signals and self._is_deadline_due():
            state, name, value = JournalState.TIMED_OUT, "", b""
        elif signal and signal.number > live.journal_length and wait.slot.deadline_ms is None:
            state, name, value = JournalState.WAITED, signal.signal, signal.outcome
        else:
            return
        if name.isascii() and not name.startswith("$"):
            journal.defer([item := JournalWrite(state, wait.slot.key, name.encode())])
            journal.send_deferred_soon()
            position, entry = journal.place(item, None).recorded
            number = live.journal_length + 1  # at least, so it is not an earlier run's entry
            entry = entry._replace(number=number, outcome=value, outcome_bytes=len(value))
            ended = Recorded(position, entry._replace(signal=name))
            self._history.outcomes[Kind.WAIT, wait.slot.key] = ended
            self._end(wait, ended)

    def _is_deadline_due(self) -> bool:
        now_ms = self.now_ms()
        return any(_deadline_ms(wait) <= now_ms for wait in self._pending)

    async def interrupt(self, key: str) -> None:
        """Suspend the task for a moment, although steps may be running. They run again afterwards,
        as after a crash. The caller has made the handler hold its calls."""
        waits_for = None
        try:
            await self._flush()
            request = partial(self._request, Suspension(key, (), 1, keep_concurrency=True))
            waits_for = "1 ms" if await self._journal.in_order(request) is None else None
        finally:
            self._handler.release_calls(waits_for)

    @property
    def has_timer(self) -> bool:
        """True if a wait of the handler has a deadline, and the attempt has no timeout that
        waiting for it on the worker would use up."""
        if self._held.claim.attempt_timeout_ms or self._held.claim.progress_timeout_ms:
            return False
        own = (one for one in self._pending if not one.slot.key.startswith(BACKOFF_KEY))
        return any(one.deadline_ms is not None for one in own)

    @property
    def count(self) -> int:
        """The number of pending waits."""
        return len(self._pending)

    def _marked(self, names: Sequence[str], *, only: bool = False) -> list[str]:
        """Mark the signals that answer `questions`, so that the queue publishes their events. With
        `only`, leave out the others. The signals that the cluster is to refuse come last."""
        asked = self.questions
        names = [name for name in names if name in asked or not only]
        outdated = dict.fromkeys(_OUTDATED + one for name in names for one in asked.get(name, ()))
        return [*(_QUESTION + name if name in asked else name for name in names), *outdated]

    def _warn(self, text: str) -> None:
        if text not in self._warned:
            self._warned.add(text)
            get_logger("agentnode.task").warning(text, task_id=self._held.claim.task_id)
