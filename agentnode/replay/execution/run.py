"""One run of a handler, from its top to its end or its suspension."""

from __future__ import annotations

import asyncio
import contextlib
import json
import threading
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Coroutine, Mapping, Sequence
from contextlib import AbstractContextManager
from functools import cached_property, partial
from typing import Any, Final, NoReturn, Protocol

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
    from_exception,
    give_up_locks,
)
from agentnode.base.ports import JournalEntry, JournalState, JournalWrite
from agentnode.base.services import ContextServices, Observation, exposed
from agentnode.base.spending import knows_its_step
from agentnode.base.work.activity import STOP_GRACE_S, Work
from agentnode.errors import (
    InsideStepError,
    PermanentError,
    ReplayError,
    StepRunningError,
    TaskCancelledError,
    TaskSuspended,
)
from agentnode.replay.execution import timeouts
from agentnode.replay.execution.branches import Branch, Branches, Origin
from agentnode.replay.execution.commits import Commits
from agentnode.replay.execution.escaping import Raised
from agentnode.replay.execution.order import Order
from agentnode.replay.execution.output import DurableOutput, is_in_chat, is_output
from agentnode.replay.execution.scope import Given, Scope, current_step
from agentnode.replay.execution.session_grants import SessionGrants
from agentnode.replay.execution.unawaited import ThreadCalls
from agentnode.replay.execution.waits import Waits, grace_for
from agentnode.replay.journal import exceptions
from agentnode.replay.journal.call import Call, Kind
from agentnode.replay.journal.effects import Effects
from agentnode.replay.journal.history import Aside, History, drop_entry, failure_id
from agentnode.replay.journal.idempotency import IdempotencyKeys
from agentnode.replay.journal.lease_paths import Directories
from agentnode.replay.journal.outcomes import is_mismatch
from agentnode.replay.journal.project_paths import ProjectPaths, project_paths
from agentnode.replay.journal.reads import SKIPPED_EFFECT, Reads
from agentnode.replay.journal.slots import Note, Recorded, Slot
from agentnode.replay.journal.store import Journal, OnWritten, Written, insist
from coord.client.journal_types import JournalCall, is_discarded, split_key
from coord.client.primitives.observers import Acquired
from coord.common import clock

PARKED: Final = "code that can continue it"  # what a parked run waits for
_UNTRACKED: Final = contextlib.nullcontext()
_CHILD_RUNS_AGAIN: Final = Unhandled("a child that had failed runs again", delay_ms=1)

Send = Callable[[JournalCall], Awaitable[JournalEntry | None]]
"""Makes one request for a command, and returns the entry that it has written. None means that it
has done nothing, and is to be sent again."""

Expired = Callable[[], Awaitable[list[str]]]
"""Returns the names of the timeouts around a call that have expired."""


class Visit(Protocol):
    """What the rules keep about one call. They may give it another slot while they admit it."""

    slot: Slot


class RunLocks(Protocol):
    """See `agentnode.replay.calls.locks`."""

    @property
    def has_releases(self) -> bool: ...

    def note_failure(self, slot: Slot) -> None: ...

    def outdated(
        self, call: Call, recorded: Recorded
    ) -> tuple[str, JournalEntry | None] | None: ...

    def obstacle(self, *, may_block: bool = False) -> Any: ...

    def lost_before(self, position: int) -> tuple[str, JournalEntry] | None: ...

    def acting(self) -> AbstractContextManager[None]: ...

    def calling(self) -> AbstractContextManager[None]: ...

    def delays_suspension(self) -> bool: ...

    def release_deferred(self) -> None: ...

    async def outlast_calls(self) -> None: ...

    async def before_call(self, origin: Origin, obstacle: Any) -> None: ...

    async def before_waiting(self, *, suspends: bool) -> bool: ...

    async def released(self) -> bool: ...


class StepFiles(Protocol):
    """The part that workspaces have in one new step or effect: see `agentnode.workspace.files`.
    Only `watch` and `writes` belong to the step's own thread."""

    @property
    def must_restore(self) -> bool:
        """True if `start` has work to do that a run without interruptions might not have."""

    def start(self) -> Awaitable[None]:
        """Return when the files are ready for a try."""

    def watch(self) -> None:
        """Note that a try begins, and notice what it does with the files."""

    def writes(self) -> Callable[[], bool]:
        """Return a function that says whether the current try may be changing files."""

    async def take_back(self) -> None:
        """Undo the changes of a try that another one follows."""

    async def failed(self, error: BaseException) -> None:
        """Raise if an exception is the worker's fault, and so must not be recorded."""

    def ended_earlier(self) -> None:
        """Raise if the files lack the changes of an effect that another worker has finished."""

    def submit(self, items: Sequence[JournalWrite], on_written: OnWritten) -> None:
        """Do the same as `Journal.submit`, once the changes are stored."""

    async def write(self, *items: JournalWrite) -> Written:
        """Do the same as `submit`, and wait for the result."""

    def end(self) -> None: ...


class RunFiles(Protocol):
    @property
    def has_directory(self) -> bool: ...

    def calls_model(self, is_waiting: Callable[[], bool]) -> None: ...

    def check_thread(self, call: Call) -> None: ...

    def step(self, call: Call, slot: Slot, origin: Origin) -> StepFiles | None: ...

    async def check(self) -> None: ...

    async def settled(self) -> None: ...

    async def close(self) -> None: ...

    def discard(self) -> None: ...


class Run(ABC):
    """The state that all durable calls of one run share. A subclass adds the replay rules.

    `origin`, `begin` and `end` work in any thread, and so do the plain methods that a call uses in
    between. Everything else belongs to the event loop. `source` changes with the handler's file."""

    is_strict = False

    def __init__(
        self,
        held: HeldTask,
        services: ContextServices,
        branches: Branches,
        history: History,
        source: str,
    ) -> None:
        self.held = held
        self.services = services
        self.history = history
        self.source = source
        self.permanent: tuple[type[BaseException], ...] = ()  # see `Handler`
        self.retrying: Any = None  # see `agentnode.replay.calls.retry_policy`
        self.idle_steps: list[
            Slot
        ] = []  # they wait for a suspension: see `agentnode.replay.calls.tries`
        self.locks: RunLocks | None = None
        self.files: RunFiles | None = None
        self.entries: Sequence[JournalEntry] = ()  # those of earlier runs that count
        self._final_keys: set[str] = set()  # see `make_final`
        self.journal = Journal(held, services.journal)
        self.keys = IdempotencyKeys(held.claim, self.history)
        self.reads = Reads(held, services, self.journal) if held.claim.feeds_cache else None
        self.output: DurableOutput | None = None
        self.branches = branches
        self.order = Order(self.branches)
        self.in_threads = False
        self.is_in_handler = True  # false while only the middleware around it runs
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
        self.session_grants = SessionGrants()
        self.mistakes: list[Exception] = []  # after one of these, no call may start
        self.before_call: Callable[[], None] | None = None  # see `agentnode.handler.fetches`
        self.around_child: Callable[..., Awaitable[str]] | None = None  # runs the middleware
        self.handled_children: set[str] = set()  # a retry of the task leaves these failed
        self.has_resumed = False  # the handler has read a checkpoint of an earlier run
        self.has_uncommitted_steps = False  # see `waits.Handler`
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
    def has_tries(self) -> bool:
        """False if no earlier run has recorded a failed try of any step."""
        return any(": try " in key for key in self.history.asides)

    @cached_property
    def directories(self) -> Directories:
        services = self.services

        def namespace() -> str:  # an offline replay has no client
            return (
                "" if services.hold else services.client()._discovery.access.credentials.namespace
            )

        return Directories(self.held.claim, namespace)

    # ---- beginning and end

    async def load(self, *, durable_output: bool = False) -> None:
        """Read the journal. This comes before the handler, whose timeouts it might exceed."""
        entries = [entry for entry in await self.journal.load() if not is_discarded(entry)]
        segments = list(filter(is_output, entries))
        if durable_output or segments or is_in_chat(self.held.claim):  # once durable, it stays so
            self.output = DurableOutput(self.held, self.services, self.is_sequential)
            self.journal.write_through(self.output)
            await self.output.load(segments)
            entries = [entry for entry in entries if not is_output(entry)]
        if entries:
            self.entries = entries = self._in_force(self.directories.load(entries))
            self.history.load(entries)
        if ProjectPaths.folder:
            self._follow_project(entries)
        await self._loaded(entries)

    def _follow_project(self, entries: Sequence[JournalEntry]) -> None:
        def write(item: JournalWrite) -> None:
            if self.is_recording and not self.services.hold:
                self.journal.submit([item], lambda _: None)

        soon, token = asyncio.get_running_loop().call_soon_threadsafe, self.held.claim.fencing_token
        project_paths.set(ProjectPaths(entries, token, lambda item: soon(write, item)))

    def is_sequential(self) -> bool:
        """Return whether the handler has only one branch."""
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
        self._stop(self.left_behind)

    def left_behind(self) -> BaseException:
        """Return the exception for a branch that has outlived the handler."""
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
        await self._before_closing(outcome)
        if self.files is not None and self.is_recording and isinstance(outcome, Done | Restarted):
            await self.files.check()
        has_returned = self.is_recording and isinstance(outcome, Done)
        self.close()
        self._is_concluded = True
        if (parked := await self._parking(outcome)) is not None:
            give_up_locks(outcome.locks if isinstance(outcome, Done) else ())
            return parked
        if self.locks is not None and not self.is_suspended:
            await self.locks.outlast_calls()
            if has_returned and self._fatal is None:
                self.locks.release_deferred()
            await self.locks.released()
        if self._suspended_for is not None:
            # The worker drops a result with a warning, because it no longer has the lease.
            return outcome if isinstance(outcome, Done) else Suspended(self._suspended_for)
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
            if self.is_suspended or self.is_parked:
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
            return await self._after_failure(outcome) if is_retried else outcome
        finally:
            try:
                activity = self.held.activity
                if self.locks or self.files or activity.has_locks or activity.commands:
                    await self._leave()
            finally:
                self._free()

    async def _leave(self) -> None:
        """Outlast the run's work, even if the attempt is cancelled now, and close its files."""
        activity = self.held.activity
        # A suspended run has no lease that could hold its locks back.
        grace_s = 0 if self.is_suspended and activity.has_locks else STOP_GRACE_S
        try:
            while activity.commands or activity.busy(activity.delays_end):
                activity.is_stopping = True
                self.services.leases.reported(self.held)
                with contextlib.suppress(asyncio.CancelledError):
                    await self.wait_for_work(activity.delays_end)
                    await activity.end_commands(grace_s)
                    break
        finally:
            if self.files is not None:
                await self.files.close()

    async def wait_for_work(self, matters: Callable[[Work], bool]) -> None:
        """Return when such work has stopped, or has outlasted the worker's stop timeout."""

        async def report(what: object) -> None:
            self.held.stop_timed_out(what)
            await self.services.leases.confirm(self.held)

        await self.held.activity.wait(matters, report)

    def tracked(
        self, call: Call, files: StepFiles | None, *, always: bool
    ) -> AbstractContextManager[None]:
        """Enclose a try of a step, so that locks and workspaces can wait for its work."""
        if self.locks is None and files is None and not (always or self.held.activity.outer_locks):
            return _UNTRACKED
        return self.held.activity.step(str(call), bool if files is None else files.writes())

    def _free(self) -> None:
        self.held.activity.close()
        if self.output is not None:
            self.output.close()
        self.branches.close()
        self.raised.clear()
        self.session_grants.close()
        self._escaped = self.commits = self.locks = None
        self._unwind = lambda: None  # the handler's task refers back to this run

    async def _retry_with(self, keys: list[str], outcome: Outcome) -> Outcome:
        """Have the next attempt repeat the failures under these keys, and return the outcome."""
        keys = [one for one in keys if one not in self._final_keys]
        try:
            await self.journal.write_in_order(self.dropping(keys, attempt_failed=True))
        except Exception:  # the failure of the attempt must still be reported
            return outcome
        if self.held.has_failed and await self.raised.retry_children(
            self._escaped, self._final_keys
        ):
            self.held.has_failed = False
            return _CHILD_RUNS_AGAIN
        return outcome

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
        return self._origin(own, function)

    def is_in_step(self) -> bool:
        """Return whether the caller is inside a step. A thread that was started without the
        handler's context may be inside any that is running."""
        return current_step() is not None or (self.has_calls and not knows_its_step.get())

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

    def begin(self, call: Call, origin: Origin) -> Any:
        """Count a call, which is open until `end`, and return its slot or a request for `choose`.
        Raises StepRunningError if it could not be told from one that is open."""
        if self.session_grants.held:
            self.session_grants.check_call(self, call, origin)
        if self.before_call is not None:
            self.before_call()
        if origin.scope is not None:
            origin.scope.note_nested_call()
        is_ambiguous = call.named or (self.in_threads and not self.is_strict)
        is_exclusive = call.kind is not Kind.WAIT and is_ambiguous
        with self._lock:
            if is_exclusive and (call.kind, call.identity) in self._exclusive:
                raise StepRunningError(call.identity)
            found = self._count(call, origin)
            if is_exclusive:
                self._exclusive.add((call.kind, call.identity))
            self._open += 1
        if call.kind is not Kind.WAIT:
            note_step(runs=False)
            if call.kind is Kind.EFFECT and self.reads is not None:
                self.doubt("cached effect", f"{call} {SKIPPED_EFFECT}")
        self.order.activity()
        return found

    def replayed(self, position: int) -> None:
        """Note that the handler observes a recorded outcome."""
        if self.replayed_to < position <= self.journal.inherited:
            self.replayed_to = position

    @property
    def has_calls(self) -> bool:
        """True while a call is open."""
        return self._open > 0

    def end(self, call: Call, visit: Visit | None) -> None:
        """Close a call."""
        with self._lock:
            if visit is not None:
                self._close(visit)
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

    def doubt(self, subject: str, text: str) -> None:
        """Report that a replay of this code may give a wrong result. That stops a strict run."""
        self.warn_once(subject, text)

    def note_grant(self, acquired: Acquired) -> None:
        """Note that the caller has acquired a grant of a client's session."""
        self.session_grants.add(self, acquired)

    def outcome_of(self, call: Call, value: object) -> tuple[bytes, Any]:
        """Do the same as `round_trip`, with the error that the rules give."""
        try:
            return self.round_trip(call, value)
        except PermanentError as error:
            is_effect = call.kind is Kind.EFFECT
            problem = PermanentError(f"the effect took place, but {error}") if is_effect else error
        return self.unusable(call, problem)

    def decode(self, call: Call, outcome: bytes) -> Any:
        """Do the same as `Call.decode`. If no type has ever read the outcome, the rules give the
        error."""
        try:
            return call.decode(outcome)
        except PermanentError as error:
            if not is_mismatch(outcome):
                raise
            problem = error
        return self.unusable(call, problem)

    def check_mistakes(self) -> None:
        """Raise the ReplayError of a strict run that has noticed a mistake in an effect."""
        if self.is_strict and isinstance(self._broken, ReplayError):
            raise self._broken

    def replay_output(self, slot: Slot) -> None:
        """Restore the durable output of a call that does not run again."""
        if self.output is not None:
            self.output.replay(slot)

    def observe(self, call: Call, origin: Origin, outcome: bytes | BaseException) -> None:
        """Report what the handler gets from a call to whoever checks the replay."""
        if self.services.observe is None or origin.scope is not None:
            return
        if not isinstance(outcome, TaskCancelledError):  # that ends the run, and is no outcome
            seen = outcome if isinstance(outcome, bytes) else exceptions.type_name(outcome)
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
        final = set(map(failure_id, self._final_keys))
        causes = [one for one in self.causes_of(slot, error) if one not in final]
        content = {**exceptions.record_of(error), "caused_by": causes}
        return self.failure(slot, Note.FAILED, content)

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
        if self.locks is not None:
            self.locks.note_failure(slot)

    def make_final(self, slots: Sequence[Slot]) -> None:
        """Keep a retry from repeating these failed calls."""
        self._final_keys.update(one.failure.entry.stored_key for one in slots if one.failure)

    def replayed_failure(self, call: Call, slot: Slot) -> BaseException:
        """Return the recorded exception of a call."""
        assert slot.failure is not None
        error = exceptions.rebuild(json.loads(slot.failure.entry.outcome), str(call), self.lost)
        self.raising(slot, error)
        return error

    def lost(self, what: str) -> NoReturn:
        self.break_with(exceptions.lost_value(what))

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
                self._suspended_for = PARKED
                self._unwind_soon()
        raise self.suspension()

    def _unwind_soon(self) -> None:
        self._stop(self.suspension)
        asyncio.get_running_loop().call_soon(self._unwind_unless_ended)

    async def refuse(
        self, origin: Origin, reason: str, entry: JournalEntry | None = None
    ) -> NoReturn:
        """Park a run that cannot continue, or fail it if it may not be parked."""
        if self.parks_on_change:
            self.check()
            self.note_change(reason, entry)
            await self.park(origin)
        self.break_with(ReplayError(reason))

    def _unwind_unless_ended(self) -> None:
        if not self.has_ended:
            self._unwind()

    # ---- suspension: the methods of `waits.Handler`

    async def drained(self) -> None:
        await self.order.drained()

    async def flush_output(self) -> None:
        if self.output is not None:
            await self.output.store()

    async def release_locks(self, *, suspends: bool) -> bool:
        if suspends:  # this reports work that has outlasted the stop timeout; no other is left
            await self.wait_for_work(lambda one: bool(one.locks) and not one.is_open)
            if self.files is not None:
                await self.files.settled()
        return self.locks is not None and await self.locks.before_waiting(suspends=suspends)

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

    def has_busy_lock(self) -> bool:
        if self.held.activity.delays_suspension():
            return True
        return self.locks is not None and self.locks.delays_suspension()

    def has_timer_task(self) -> bool:
        return timeouts.has_sleeping_task(self.branches)

    def waiting_begins(self) -> None:
        """Start the grace period again. A branch that has outlived the handler cannot wait, because
        a suspension would discard the handler's outcome."""
        if self.has_ended:
            raise self.left_behind()
        self._active_s = clock.now_s()

    def hold_calls(self, pending: int) -> bool:
        with self._lock:
            if self._open > pending:
                return False
            self.held_back = asyncio.Event()
            return True

    def hold_calls_unless_busy(self, idle_steps: int | None) -> bool:
        """Keep new calls from starting, unless an effect is running, or more steps than these."""
        with self._lock:
            is_busy = idle_steps is not None and self._open > idle_steps + self.waits.count
            is_busy = is_busy or self.held.activity.delays_suspension()
            if is_busy or self.held_back or any(kind is Kind.EFFECT for kind, _ in self._exclusive):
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
        return (TaskSuspended if self.in_threads else exceptions.Unwinding)(self._suspended_for)

    # ---- the rules: the beginning and the end

    def _in_force(self, entries: list[JournalEntry]) -> list[JournalEntry]:
        """Return the entries that count."""
        return entries

    @abstractmethod
    async def _loaded(self, entries: Sequence[JournalEntry]) -> None:
        """Read what earlier runs have left, which `history` has indexed."""

    @abstractmethod
    async def _before_closing(self, outcome: Outcome) -> None:
        """Judge the handler's outcome while its other branches can still continue."""

    @abstractmethod
    async def _parking(self, outcome: Outcome) -> Unhandled | None:
        """Return what becomes of the task if it may not end with this outcome."""

    @abstractmethod
    async def _after_failure(self, outcome: Outcome) -> Outcome:
        """Choose the failures that the next attempt repeats, and return the outcome."""

    @property
    def checkpoint_mark(self) -> str:
        """Stands for the latest checkpoint, if the rules let a handler skip calls after one."""
        return ""

    @abstractmethod
    def read_checkpoint(self) -> bytes:
        """Return the checkpoint."""

    @abstractmethod
    def save_checkpoint(self, data: bytes) -> None:
        """Save a checkpoint."""

    def before_request(self, request: Any) -> None:  # noqa: B027
        """Note that the caller is about to send an httpx request. Raises the suspension of a run
        that may not send it."""

    def uses_claim(self, what: str) -> None:  # noqa: B027
        """Note that the caller uses something that differs from one claim to the next."""

    # ---- the rules: one call, in the order in which it needs them

    @abstractmethod
    def _origin(self, scope: Scope | None, function: object) -> Origin: ...

    @abstractmethod
    def step_of(
        self,
        function: Callable[..., Any] | None,
        args: Sequence[Any],
        kwargs: Mapping[str, Any],
        key: str | None,
        inside: str,
    ) -> Call:
        """Return the call of a step. Raises PermanentError if it cannot be recorded."""

    @abstractmethod
    def identify(self, call: Call) -> Call:
        """Return a call under its final identity."""

    @abstractmethod
    def _count(self, call: Call, origin: Origin) -> Any:
        """See `begin`, which holds the lock."""

    def choose(self, request: Any) -> Slot:
        """Return the slot for a request of `begin`, once concurrent calls have taken theirs."""
        raise NotImplementedError

    @abstractmethod
    def enter(self, call: Call, slot: Slot, origin: Origin, commits: bool) -> Any:
        """Note that a call has got its slot. Return its `Visit`, if the rules need one."""

    @abstractmethod
    def must_admit(self, visit: Any) -> bool:
        """Return whether a call needs `admit`."""

    @abstractmethod
    async def admit(self, visit: Any) -> None:
        """Return when a call may run or be replayed."""

    async def expect_cancellation(
        self, call: Call, slot: Slot, origin: Origin, branch: Branch | None
    ) -> None:
        """Block until the handler cancels an admitted call, as it did before, or return if the call
        may run."""
        raise NotImplementedError

    @abstractmethod
    def items_before(self, call: Call, slot: Slot, *, is_command: bool) -> Sequence[JournalWrite]:
        """Return the asides to write ahead of a call."""

    @abstractmethod
    def recorded_changes(
        self, call: Call, slot: Slot, entry: JournalEntry
    ) -> Callable[[], str] | None:
        """If a replayed call changed its data when it ran, return a function to call at its turn.
        That returns why the run cannot continue, or ""."""

    @abstractmethod
    def lost_fields(self, outcome: bytes, returns: Any) -> list[str]:
        """Return the fields of a recorded outcome without which the run may not continue."""

    @abstractmethod
    def given_to(self, call: Call, slot: Slot) -> Given | None:
        """Return what a call that is about to run could change, or None if that is nothing."""

    @abstractmethod
    def describes_key_read(self, step: Scope) -> bool:
        """Return whether to record that a step reads its idempotency key. Raises the suspension of
        a run that may not act."""

    def round_trip(self, call: Call, value: object) -> tuple[bytes, Any]:
        """See `Call.round_trip`."""
        return call.round_trip(value)

    def returned(self, slot: Slot) -> None:  # noqa: B027
        """Note that the function of a call has returned. Raises the suspension of a run that may
        not record that."""

    def unusable(self, call: Call, error: PermanentError) -> NoReturn:
        """Raise the error for an outcome that cannot be stored or read back."""
        raise error

    @abstractmethod
    def entry_marks(self, call: Call, slot: Slot) -> str:
        """Return the `marks` field for the entry that ends a step, or that begins an effect."""

    @abstractmethod
    def causes_of(self, slot: Slot, error: BaseException) -> list[str]:
        """Return the IDs of the failures that a retry repeats together with this one."""

    @abstractmethod
    async def admit_cancellation(
        self, visit: Any, origin: Origin, expired: Expired, slot: Slot
    ) -> None:
        """Return when the handler may see that it has cancelled a call."""

    def describe_cancellation(
        self, slot: Slot, timers: Sequence[str], expired: Sequence[str]
    ) -> dict[str, Any]:
        """Return what the rules record about a cancellation under these timeouts."""
        return {}

    def must_confirm(self, visit: Any, *, is_cancelled: bool = False) -> bool:
        """Return whether a call needs `confirm`."""
        return False

    async def confirm(self, visit: Any, outcome: bytes | None, *, has_failed: bool = False) -> None:
        """Return if the handler may see an outcome. None is an exception or a cancellation."""
        raise NotImplementedError

    @abstractmethod
    def leave(self, call: Call, slot: Slot, commits: bool) -> None:
        """Note that the handler observes the value of a call."""

    @abstractmethod
    def _close(self, visit: Any) -> None:
        """See `end`, which holds the lock."""

    # ---- the rules: what patches, types and adapters ask

    @abstractmethod
    def is_behind(self) -> bool:
        """Return whether an earlier run got further than this one has."""

    @property
    @abstractmethod
    def parks_on_change(self) -> bool:
        """True if changed code would park this run."""

    @property
    @abstractmethod
    def is_parked(self) -> bool:
        """True once the run can only end by giving up its task."""

    @abstractmethod
    def note_change(self, reason: str, entry: JournalEntry | None = None) -> None:
        """Park the run when it ends. With an `entry`, an operator can rerun from its call."""

    @abstractmethod
    def is_kept(self, reason: str) -> bool:
        """Return whether an operator has answered this reason for parking with `--keep`."""

    @abstractmethod
    def was_parked(self, reason: str) -> bool:
        """Return whether the run was last parked for this reason."""

    @abstractmethod
    def note_of(self) -> dict[str, Any] | None:
        """Return the note for the operator, if the run is parked for a change."""
