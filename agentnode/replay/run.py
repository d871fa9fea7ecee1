"""One run of a handler, from its top to its end or its suspension."""

from __future__ import annotations

import asyncio
import contextlib
import json
import threading
from collections.abc import Awaitable, Callable, Coroutine
from functools import cached_property, partial
from typing import Any, Final, NoReturn

from agentnode.base.held import CancelReason, HeldTask
from agentnode.base.limits import note_step
from agentnode.base.outcome import (
    CLUSTER_FULL,
    Done,
    Failed,
    Outcome,
    Restarted,
    Suspended,
    Unhandled,
    bounded,
    from_exception,
    give_up_locks,
)
from agentnode.base.ports import JournalEntry, JournalState, JournalWrite
from agentnode.base.services import ContextServices, Observation, exposed
from agentnode.errors import (
    InsideStepError,
    ReplayError,
    StepRunningError,
    TaskCancelledError,
    TaskSuspended,
)
from agentnode.replay import failures, timeouts
from agentnode.replay.arguments import has_own_key
from agentnode.replay.branches import Branch, Branches, Origin
from agentnode.replay.calls import Call, Kind, name_of
from agentnode.replay.changes.comparison import Visit
from agentnode.replay.changes.facts import is_child
from agentnode.replay.changes.guard import Guard
from agentnode.replay.changes.parking import Change
from agentnode.replay.changes.rounds import DROPPED_OUTPUT, STALE_ROUND, is_of_another_round
from agentnode.replay.commits import Commits
from agentnode.replay.effects import Effects
from agentnode.replay.failed_children import handled_children, unhandled_failures
from agentnode.replay.hints import Describer, Hints
from agentnode.replay.history import Aside, History, drop_entry, failure_id
from agentnode.replay.idempotency import IdempotencyKeys
from agentnode.replay.journal import Journal, Written, insist
from agentnode.replay.marking import Marker
from agentnode.replay.marks import marks_in
from agentnode.replay.matching import WAITS_LEVEL, Matcher, Request
from agentnode.replay.order import Order
from agentnode.replay.output import DurableOutput, is_in_chat, is_output
from agentnode.replay.raised import Raised
from agentnode.replay.reads import SKIPPED_EFFECT, Reads
from agentnode.replay.reused_keys import ReusedKeys
from agentnode.replay.scope import current_step
from agentnode.replay.slots import Note, Slot, shortened
from agentnode.replay.unawaited import ThreadCalls
from agentnode.replay.waits import Waits, grace_for
from coord.client.journal_types import JournalCall, is_discarded, split_key
from coord.common import clock

_NO_HINTS: Final = Hints()
_CHILD_RUNS_AGAIN: Final = Unhandled("a child that had failed runs again", delay_ms=1)

Send = Callable[[JournalCall], Awaitable[JournalEntry | None]]
"""Makes one request for a command, and returns the entry that it has written. None means that it
has done nothing, and is to be sent again."""


class Run:
    """The state that all durable calls of one run share. `origin`, `begin` and `end` work in any
    thread. Everything else belongs to the event loop.

    `source` is the handler's `source_mark`. Without one, changed calls run again."""

    def __init__(self, held: HeldTask, services: ContextServices, source: str = "") -> None:
        self.held = held
        self.services = services
        self.history = History()
        self.journal = Journal(held, services.journal)
        self.keys = IdempotencyKeys(held.claim, self.history)
        self.reads = Reads(held, services, self.journal) if held.claim.feeds_cache else None
        self.output: DurableOutput | None = None
        self.branches = Branches(describer := Describer())
        self.order = Order(self.branches)
        self.in_threads = False
        self.held_back: asyncio.Event | None = None  # while a suspension is being requested
        self._began_s = self._active_s = clock.now_s()
        self._lock = threading.Lock()
        self._open = 0
        self._exclusive: set[tuple[Kind, str]] = set()
        self.raised = Raised()
        self._unwind: Callable[[], object] = lambda: None
        self._suspended_for: str | None = None
        self._broken: BaseException | None = None
        self._fatal: BaseException | None = None  # it fails the attempt even if it was caught
        self._escaped: BaseException | None = None
        self.has_ended = self._is_concluded = False
        self._warned: set[str] = set()
        self._thread = threading.get_ident()
        self.thread_calls = ThreadCalls()
        self.mistakes: list[Exception] = []  # after one of these, no call may start
        self.before_call: Callable[[], None] | None = None  # see `agentnode.handler.fetches`
        self.around_child: Callable[..., Awaitable[str]] | None = None  # runs the middleware
        self.handled_children: set[str] = set()  # see `agentnode.replay.failed_children`
        # ---- for the detection of changed code
        source = source if held.claim.feature_level >= WAITS_LEVEL else ""
        self.marker = Marker(source, held.claim.checkpoint, describer, self.branches)
        self.source = self.marker.source
        self.guard: Guard | None = None
        self.has_acted = False  # it has made a commitment that a retry may leave out
        self.has_resumed = False  # the handler has read a checkpoint of an earlier run
        self.has_uncommitted_steps = False
        self.commits: Commits | None = None  # from the first atomic step on
        self.running_effects: set[asyncio.Future[None]] = set()
        self.replayed_to = 0  # the highest position whose outcome the handler has seen again
        # ---- for `agentnode.handler.messages`
        self.has_received = False
        self.observed: set[str] = set()  # the keys of the waits whose ends the handler has seen
        self.unsent: list[Coroutine[Any, Any, Any]] = []  # calls that may never be awaited
        self.commands: set[asyncio.Future[None]] = set()  # one for each command that has not ended

    @cached_property
    def effects(self) -> Effects:
        write = self.journal.write_in_order if self.order.is_open else self.journal.write
        return Effects(self.held, self.journal, write, self.history, self.services.kv)

    @cached_property
    def waits(self) -> Waits:
        waits = Waits(self.held, self.services, self.journal, self.history, self)
        if self.in_threads:
            self.held.on_cancel(lambda: waits.end_all(self.held.cancellation))
        return waits

    @cached_property
    def reused_keys(self) -> ReusedKeys:
        return ReusedKeys(self.history, self.marker.shared, self.warn_once)

    @cached_property
    def _matcher(self) -> Matcher:
        is_another, guard = self.branches.is_another, self.guard
        may_answer = (lambda *_: True) if guard is None else guard.readings.may_answer
        return Matcher(self.history, self.held.claim, is_another, may_answer)

    # ---- beginning and end

    async def load(self, *, durable_output: bool = False) -> None:
        """Read the journal. This comes before the handler, whose timeouts it might exceed."""
        entries = [entry for entry in await self.journal.load() if not is_discarded(entry)]
        segments = list(filter(is_output, entries))
        if durable_output or segments or is_in_chat(self.held.claim):  # once durable, it stays so
            self.output = DurableOutput(self.held, self.services, self._is_sequential)
            self.journal.write_through(self.output)
            await self.output.load(segments)
            entries = [entry for entry in entries if not is_output(entry)]
        if entries:
            self.history.load(entries)
        if self.history.failures or self.history.last_failed_attempt:
            self.handled_children = handled_children(entries)
            await self._drop_failures_of_ended_attempt()
        if self.source and self.history.has_calls(self.held.claim.handover):
            self.guard = Guard(self, entries)
            await self.guard.start()
            self.marker.is_deploy_marked = self.guard.past.deployed == self.marker.deploy

    async def _drop_failures_of_ended_attempt(self) -> None:
        newest = next(reversed(self.history.failures.values()), None)
        if newest is None or newest.failure is None:
            return
        position, entry = newest.failure
        # The cluster may have ended an attempt whose worker did not get to drop its failures.
        is_over = json.loads(entry.outcome)["attempt"] != self._attempt
        if is_over and position > self.history.last_failed_attempt:
            self.learn(await self.journal.write(self.dropping([], attempt_failed=True)))

    def _is_sequential(self) -> bool:
        return not self.branches.has_threads if self.in_threads else self.branches.alone

    def watch(self, work: Any, unwind: Callable[[], object] = lambda: None) -> None:
        """Order the calls of the current task, which awaits `work`, and of those that it starts.
        `unwind` cancels the handler when the task suspends."""
        self.branches.watch(work)
        self.order.is_open = True
        self._unwind = unwind

    def watch_thread(self) -> None:
        """Note that the handler runs in the current thread."""
        self.branches.watch_thread()
        self.in_threads = True

    def escaped(self, error: BaseException) -> None:
        """Note the exception with which the handler has ended."""
        self._escaped = error

    def close(self) -> None:
        """Note that the handler has ended. Calls that it left behind record only their values."""
        self.has_ended = True
        self._stop(self._left_behind)

    def _left_behind(self) -> BaseException:
        return TaskCancelledError() if self.in_threads else asyncio.CancelledError()

    @property
    def error(self) -> BaseException | None:
        """The exception behind a failure that `conclude` has returned."""
        return self._escaped if self._fatal is None else self._fatal

    async def conclude(self, outcome: Outcome) -> Outcome:
        """Close the run, and return its outcome. A ReplayError counts even if it was caught."""
        if self.held_back is not None:
            await self.held_back.wait()
        with contextlib.suppress(TimeoutError):  # it is now the run's fatal error
            await self.check_timeouts(None)
        self.close()
        self._is_concluded = True
        has_result = isinstance(outcome, Done | Restarted) and not self.is_suspended
        if self.guard is not None and (why := await self.guard.finish(has_result)):
            give_up_locks(outcome.locks if isinstance(outcome, Done) else ())
            return Unhandled(bounded(why), changed=True)
        if self._suspended_for is not None:
            # The worker drops a result with a warning, because it no longer has the lease.
            return outcome if isinstance(outcome, Done) else Suspended(self._suspended_for)
        if self._fatal is None:
            self._fatal = self.raised.lost_type(self._escaped, self.history)
        if self._fatal is None and self.thread_calls and isinstance(outcome, Done):
            self._fatal = self.thread_calls.forgotten(None)
        if self._fatal is None:
            return outcome
        give_up_locks(outcome.locks if isinstance(outcome, Done) else ())
        return from_exception(self._fatal, ())

    async def finish(self, outcome: Outcome) -> Outcome:
        """Conclude the run if necessary, store what remains, and return its outcome."""
        try:
            outcome = outcome if self._is_concluded else await self.conclude(outcome)
            if self.is_suspended or (self.guard is not None and self.guard.change is not None):
                return outcome
            if self.reads is not None:
                outcome = await self.reads.confirm(outcome)
            if self.output is not None:
                outcome = await self.output.finish(outcome)
            if self._fatal is not None:
                if self.commits is not None and self.commits.stale:
                    with contextlib.suppress(Exception):  # the failure must still be reported
                        item = self.dropping(self.commits.stale, attempt_failed=False)
                        await self.journal.write_in_order(item)
                return outcome
            reason = self.held.cancel_reason
            self.held.has_failed = has_failed = isinstance(outcome, Failed) and reason is None
            is_retried = has_failed or reason is CancelReason.TIMEOUT or outcome is CLUSTER_FULL
            if (self.history.failures or (self.has_acted and self.source)) and is_retried:
                is_dropped = await self._drop_failures()
                if is_dropped and has_failed and await self.raised.retry_children(self._escaped):
                    self.held.has_failed = False
                    return _CHILD_RUNS_AGAIN
            return outcome
        finally:
            if self.output is not None:
                self.output.close()
                if self.has_resumed and self.output.has_dropped:
                    self.warn_once("output", DROPPED_OUTPUT)
            self.branches.close()
            self.raised.clear()
            self._escaped = self.commits = None
            self._unwind = lambda: None  # the handler's task refers back to this run

    async def _drop_failures(self) -> bool:
        keys = [] if self._escaped is None else self.raised.keys_in(self._escaped)
        with contextlib.suppress(Exception):  # the failure of the attempt must still be reported
            keys += await unhandled_failures(self.held.claim, self.history, self.journal)
        with contextlib.suppress(Exception):
            await self.journal.write_in_order(self.dropping(keys, attempt_failed=True))
            return True
        return False

    def _stop(self, error: Callable[[], BaseException]) -> None:
        if "waits" in self.__dict__:
            self.waits.end_all(error)
        self.order.close()

    # ---- calls

    def origin(self, function: object = None) -> Origin:
        """Return where the current call is made. A step passes its function."""
        scope = current_step()
        own = scope if scope is not None and scope.owner is self else None
        if own is not None and own.call.perform and own.running:
            raise InsideStepError(
                f"a durable call is inside the transaction of {own.call}, which may be rolled back"
                " or repeated: make the call before or after the transaction"
            )
        origin = self.branches.origin(own, "" if function is None else name_of(function))
        return self.raised.with_children(origin, self.branches)

    def read_checkpoint(self) -> bytes:
        """Return the checkpoint. From now on, the handler may skip recorded calls."""
        data = self.held.claim.checkpoint
        with self._lock:
            if data and not self.has_resumed:
                self.has_resumed = True
                if self.guard is not None:
                    self.guard.past.skip_to_checkpoint()
        return data

    def save_checkpoint(self, data: bytes) -> None:
        """Save a checkpoint. Raises the run's suspension if it builds on a wrong outcome."""
        with self._lock:
            is_due = self.guard is None or self.guard.check_checkpoint(data)
        if self.guard is not None and self.guard.change is not None:
            raise self.suspension()
        self.marker.saved(data)
        if is_due:
            self.held.report(checkpoint=data)

    def to_await(self, call: Coroutine[Any, Any, Any], origin: Origin) -> Coroutine[Any, Any, Any]:
        """Return a call of an async handler, and note it if a thread has made it."""
        if threading.get_ident() != self._thread:
            self.thread_calls[call] = origin.scope
        return call

    def check(self) -> None:
        """Raise an exception if no call may start."""
        if self._suspended_for is not None:
            raise self.suspension()
        if self._broken is not None:
            raise self._broken
        if self.mistakes:
            raise self.mistakes[0]
        self.held.check_cancelled()

    async def check_timeouts(self, caller: Branch | None) -> None:
        """End the attempt if a timeout has hidden a commit from the handler."""
        if (commits := self.commits) is None or not self.is_recording:
            return
        await commits.settled()
        if self.is_recording and (error := commits.hidden(caller)):
            self.break_with(error)

    def may_have_committed(self, call: Call, slot: Slot) -> bool:
        """Return whether an earlier run may have had the effect of an atomic step."""
        is_announced = Aside.KEY_READ.key(slot) in self.history.asides
        is_unknown = self.held.claim.handover is not None and (call.named or not self.source)
        return (is_announced or is_unknown) and not self.history.has_last_failed(slot)

    def identify(self, call: Call) -> Call:
        """Return a call under its final identity. Only for one with a key or a `former` one."""
        if not call.named:
            is_recorded = shortened(call.former) in self.history.identities
            return call._replace(identity=call.former) if is_recorded else call
        if not has_own_key(call):
            return call
        try:
            return self.reused_keys.distinct(call)
        except ReplayError as error:
            self.break_with(error)

    def begin(self, call: Call, origin: Origin) -> Slot | Request:
        """Count a call, which is open until `end`. Raises StepRunningError if it could not be told
        from one that is open."""
        if self.before_call is not None:
            self.before_call()
        hints = _NO_HINTS if call.named else self.marker.hints(call, origin)
        is_exclusive = call.kind is not Kind.WAIT and (call.named or self.in_threads)
        with self._lock:
            if is_exclusive and (call.kind, call.identity) in self._exclusive:
                raise StepRunningError(call.identity)
            try:
                found = self._matcher.count(call, hints, origin.callers)
            except ReplayError as error:
                self.break_with(error)
            if is_exclusive:
                self._exclusive.add((call.kind, call.identity))
            self._open += 1
        if call.named and isinstance(found, Slot) and self.marker.is_checked(call, origin):
            found.hints = self.marker.hints(call, origin)
        if call.kind is not Kind.WAIT:
            note_step(runs=False)
            if call.kind is Kind.EFFECT and self.reads is not None:
                self.warn_once("cached effect", f"{call} {SKIPPED_EFFECT}")
        self.order.activity()
        return found

    def enter(self, call: Call, slot: Slot, origin: Origin, commits: bool) -> Visit | None:
        """Note that a call has got its slot. Return what the guard needs, if there is one."""
        visit = None
        if origin.failed_children and (commits or is_child(call)):
            self.raised.note_commitment(call, origin)
        if self.guard is not None or (origin.cleanup and self.source):
            with self._lock:
                self.guard = self.guard or Guard(self, ())
                visit = self.guard.enter(call, slot, origin, commits or is_child(call))
        if self.has_resumed and not call.named:
            is_recorded = slot.failure or slot.deadline_ms or self.history.outcome(slot)
            is_stale = is_recorded and is_of_another_round(slot.key, self.marker.checkpoint)
            with self._lock:
                is_judged = visit and self.guard and self.guard.check_round(visit, bool(is_stale))
            if is_stale and not is_judged:
                self.warn_once(f"round {origin.site}", f"{call} {STALE_ROUND}")
        return visit

    def leave(self, call: Call, slot: Slot, commits: bool) -> None:
        """Note that the handler observes the outcome of a call."""
        marker = self.marker
        if call.named:
            if "reused_keys" in self.__dict__:
                self.reused_keys.succeeded(call)
        elif not marker.is_deploy_marked:
            marker.is_deploy_marked = marks_in(slot.address.hints.marks)[3:5] == marker.deploy
        if commits or (call.internal and is_child(call)):
            self.has_uncommitted_steps = False
            self.has_acted |= not call.named or bool(slot.hints and slot.hints.cleanup)
        elif call.kind is Kind.STEP and (slot.hints is not None or not call.named):
            self.has_uncommitted_steps = bool(self.source)

    def replayed(self, position: int) -> None:
        """Note that the handler observes a recorded outcome."""
        if self.replayed_to < position <= self.journal.inherited:
            self.replayed_to = position

    @property
    def has_calls(self) -> bool:
        """True while a call is open."""
        return self._open > 0

    def choose(self, request: Request) -> Slot:
        """See `Matcher.choose`."""
        with self._lock:
            try:
                return self._matcher.choose(request)
            except ReplayError as error:
                self.break_with(error)

    def end(self, call: Call, visit: Visit | None) -> None:
        """Close a call."""
        with self._lock:
            if visit is not None and self.guard is not None:
                self.guard.leave(visit)
            self._open -= 1
            self._exclusive.discard((call.kind, call.identity))
            self._active_s = clock.now_s()
        self.order.activity()
        if self._open and "waits" in self.__dict__:
            if not self.in_threads:
                self.waits.wake()
                return
            with contextlib.suppress(RuntimeError):  # the worker has ended
                self.services.loop.call_soon_threadsafe(self.waits.wake)

    async def send(self, key: str, send: Send) -> Written | None:
        """Make a command that writes the entry `key`, in order with the other writes."""
        request = partial(send, JournalCall(*self.held.key, key))
        what = f"the outcome of {split_key(key)[0]!r}"
        recorded = await self.journal.in_order(
            partial(insist, self.held, partial(exposed, self.services, what, request))
        )
        return None if recorded is None else Written(recorded, False)

    def warn_once(self, subject: str, text: str) -> None:
        """Report a warning, unless this run has already reported one on the subject."""
        if subject not in self._warned:
            self._warned.add(subject)
            self.services.warnings.warn(self.held, subject, text)

    def replay_output(self, slot: Slot) -> None:
        """Restore the durable output of a call that does not run again."""
        if self.output is not None:
            self.output.replay(slot)

    def observe(self, call: Call, origin: Origin, outcome: bytes | BaseException) -> None:
        """Report what the handler gets from a call to whoever checks the replay."""
        if self.services.observe is None or origin.scope is not None:
            return
        if not isinstance(outcome, TaskCancelledError):  # that ends the run, and is no outcome
            seen = outcome if isinstance(outcome, bytes) else failures.type_name(outcome)
            name = f"{call.kind} {call.identity!r}"
            self.services.observe(Observation(name, seen, origin.branch, origin.cleanup))

    # ---- failures

    @property
    def is_recording(self) -> bool:
        """False once exceptions stem from the end of the run, and not from the calls themselves."""
        is_over = self.has_ended or self._suspended_for is not None or self._broken is not None
        return not is_over and not self.held.is_cancelled

    @property
    def elapsed_ms(self) -> int:
        return round((clock.now_s() - self._began_s) * 1_000)

    @property
    def _attempt(self) -> int:
        """The number of the attempt, not counting those that ended with a lost lease."""
        return self.held.claim.attempt - self.held.claim.lost_leases

    def exception(self, slot: Slot, error: BaseException) -> JournalWrite:
        """Return the item that records an exception. It names the failures that led to it, as of a
        nested step, so that they are dropped together."""
        causes = [failure_id(key) for key in self.raised.keys_in(error)]
        return self.failure(slot, Note.FAILED, {**failures.record_of(error), "caused_by": causes})

    def failure(self, slot: Slot, note: Note, content: dict[str, Any]) -> JournalWrite:
        """Return the item that records a failure or a cancellation."""
        key = slot.address.key(note, self.held.claim.fencing_token)
        data = json.dumps({**content, "attempt": self._attempt}).encode()
        return JournalWrite(JournalState.STEP, key, data)

    def dropping(self, keys: list[str], *, attempt_failed: bool) -> JournalWrite:
        """Return the item that drops failures: see `drop_entry`."""
        token, acted_on = self.held.claim.fencing_token, sorted(self.raised.acted_on)
        entry = drop_entry(keys, attempt_failed=attempt_failed, token=token, acted_on=acted_on)
        return JournalWrite(JournalState.STEP, *entry)

    def learn(self, written: Written) -> None:
        """Add a note that was just written to the history."""
        position, entry = written.recorded
        self.history.learn(entry._replace(number=position))

    def raising(self, slot: Slot, error: BaseException) -> None:
        """Remember which entry an exception stands for, in case it escapes the handler."""
        self.raised.add(slot, error)

    def replayed_failure(self, call: Call, slot: Slot) -> BaseException:
        """Return the recorded exception of a call."""
        assert slot.failure is not None
        error = failures.rebuild(json.loads(slot.failure.entry.outcome), str(call), self.lost)
        self.raising(slot, error)
        return error

    def lost(self, what: str) -> NoReturn:
        self.break_with(failures.lost_value(what))

    def break_with(self, error: BaseException, reported: BaseException | None = None) -> NoReturn:
        """Raise an error that ends the attempt, even if the handler catches it."""
        if self._broken is None:
            self._broken, self._fatal = error, error if reported is None else reported
        raise error

    async def park(self, origin: Origin) -> None:
        """Unwind the handler as a suspension does. Running effects end first, or their outcomes
        would be lost."""
        try:
            while self.running_effects and origin.scope is None and self.is_recording:
                await asyncio.wait(self.running_effects)
        finally:
            if self._suspended_for is None and not self.has_ended:
                self._suspended_for = "code that can continue it"
                self._stop(self.suspension)
                asyncio.get_running_loop().call_soon(self._unwind_unless_ended)
        raise self.suspension()

    async def refuse(self, origin: Origin, reason: str) -> NoReturn:
        """Park a run that cannot continue, or fail it if it may not be parked."""
        if self.guard is not None:
            self.check()
            self.guard.change = self.guard.change or Change(reason, None, [])
            await self.park(origin)
        self.break_with(ReplayError(reason))

    def _unwind_unless_ended(self) -> None:
        if not self.has_ended:
            self._unwind()

    # ---- suspension: the methods of `waits.Handler`

    async def drained(self) -> None:
        await self.order.drained()
        with contextlib.suppress(TaskSuspended):  # parking has ended the waits
            while self.guard is not None and await self.guard.admit_waits():
                await self.order.drained()

    async def flush_output(self) -> None:
        if self.output is not None:
            await self.output.store()

    def is_reacting(self) -> bool:
        return self.order.is_busy

    def grace_left_s(self, pending: int) -> float | None:
        if self._open > pending:
            return None
        if self.branches.alone or not (self.order.is_open or self.in_threads):
            return 0
        if self.in_threads and not self.branches.has_threads:
            return 0
        return max(0, self._active_s + grace_for(pending) - clock.now_s())

    def has_timer_task(self) -> bool:
        return timeouts.has_sleeping_task(self.branches)

    def waiting_begins(self) -> None:
        """Start the grace period again. A branch that has outlived the handler cannot wait, because
        a suspension would discard the handler's outcome."""
        if self.has_ended:
            raise self._left_behind()
        self._active_s = clock.now_s()

    def hold_calls(self, pending: int) -> bool:
        with self._lock:
            if self._open > pending:
                return False
            self.held_back = asyncio.Event()
            return True

    def release_calls(self, suspended_for: str | None) -> None:
        assert self.held_back is not None
        self._suspended_for = suspended_for
        gate, self.held_back = self.held_back, None
        gate.set()
        if suspended_for is not None:
            self._unwind()
            self._stop(self.suspension)

    @property
    def is_suspended(self) -> bool:
        return self._suspended_for is not None

    def suspension(self) -> TaskSuspended:
        """Return the exception that unwinds the handler."""
        return (TaskSuspended if self.in_threads else failures.Unwinding)(self._suspended_for)
