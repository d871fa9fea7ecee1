"""One run of a handler, from its top to its end or its suspension."""

from __future__ import annotations

import asyncio
import contextlib
import json
import threading
import weakref
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from contextlib import AbstractContextManager
from functools import cached_property, partial
from typing import Any, Final, NoReturn

from agentnode.base.held import CancelReason, HeldTask
from agentnode.base.limits import note_step
from agentnode.base.masking import Masks
from agentnode.base.outcome import (
    CLUSTER_FULL,
    Done,
    Failed,
    Outcome,
    Restarted,
    Suspended,
    from_exception,
    give_up_locks,
)
from agentnode.base.ports import JournalEntry, JournalWrite
from agentnode.base.services import ContextServices, Observation, exposed
from agentnode.base.spending import knows_its_step
from agentnode.base.work.activity import STOP_GRACE_S, Work
from agentnode.errors import (
    InsideStepError,
    PermanentError,
    ReplayError,
    TaskCancelledError,
    TaskSuspended,
)
from agentnode.replay.execution.branches import Branch, Origin
from agentnode.replay.execution.collecting import Collector
from agentnode.replay.execution.commits import Commits
from agentnode.replay.execution.escaping import Raised
from agentnode.replay.execution.open_calls import OpenCalls
from agentnode.replay.execution.order import Order
from agentnode.replay.execution.output import DurableOutput, is_in_chat, is_output
from agentnode.replay.execution.resources import RunFiles, RunLocks, StepFiles
from agentnode.replay.execution.rules import Rules
from agentnode.replay.execution.scope import current_step
from agentnode.replay.execution.session_grants import SessionGrants
from agentnode.replay.execution.unawaited import ThreadCalls
from agentnode.replay.execution.waits import Waits, grace_for
from agentnode.replay.journal import exceptions
from agentnode.replay.journal.call import CHILD, Call, Kind
from agentnode.replay.journal.effects import Effects
from agentnode.replay.journal.history import Aside
from agentnode.replay.journal.idempotency import IdempotencyKeys
from agentnode.replay.journal.lease_paths import Directories
from agentnode.replay.journal.masked_exceptions import mask_in_place, masked_record
from agentnode.replay.journal.outcomes import is_mismatch
from agentnode.replay.journal.project_paths import ProjectPaths, project_paths
from agentnode.replay.journal.reads import SKIPPED_EFFECT, Reads
from agentnode.replay.journal.slots import Note, Slot
from agentnode.replay.journal.store import Journal, Written, insist
from coord.client.journal_types import JournalCall, LostKeyHandover, is_discarded
from coord.client.primitives.observers import Acquired
from coord.common import clock
from coord.common.causes import ReturnCause
from coord.common.journal_keys import split_key

PARKED: Final = "code that can continue it"  # what a parked run waits for
_UNTRACKED: Final = contextlib.nullcontext()

Send = Callable[[JournalCall], Awaitable[JournalEntry | None]]
"""Makes one request for a command, and returns the entry that it has written. None means that it
has done nothing, and is to be sent again."""


class Run:
    """Whether the handler is running, suspended or has ended, and the parts that its calls share.

    `origin`, `begin` and `end` work in any thread, and so do the plain methods that a call uses in
    between. Everything else belongs to the event loop."""

    def __init__(
        self, held: HeldTask, services: ContextServices, new_rules: Callable[[Run], Rules]
    ) -> None:
        self.held = held
        self.services = services
        self.lock = threading.Lock()  # for the state that calls change from several threads
        self.rules = rules = new_rules(self)
        self.branches, self.history, self.source = rules.branches, rules.history, rules.source
        self.has_legacy_journal = rules.has_legacy_journal
        self.calls = OpenCalls(self.lock)
        self.permanent: tuple[type[BaseException], ...] = ()  # see `Handler`
        self.retrying: Any = None  # see `agentnode.replay.calls.retry_policy`
        self.locks: RunLocks | None = None
        self.has_lost_key = type(held.claim.handover) is LostKeyHandover
        self.files: RunFiles | None = None
        self.entries: Sequence[JournalEntry] = ()  # those of earlier runs that count
        self.journal = Journal(held, services.journal)
        self.keys = IdempotencyKeys(held.claim, self.history)
        self.reads = Reads(held, services, self.journal) if held.claim.feeds_cache else None
        self.output: DurableOutput | None = None
        self.order = Order(self.branches)
        self.in_threads = False
        self.is_in_handler = True  # false while only the middleware around it runs
        self.only_logs_attempt = False  # as the handler's source shows
        self._began_s = clock.now_s()
        self.raised = Raised(held, self.journal)
        self.unwind: Callable[[], object] = lambda: None
        self._suspended_for: str | None = None
        self._broken: BaseException | None = None
        self.fatal: BaseException | None = None  # it fails the attempt even if it was caught
        self.has_ended = self._is_concluded = False
        self._warned: set[str] = set()
        self.loop_thread = threading.get_ident()
        self.thread_calls = ThreadCalls()
        self.session_grants = SessionGrants()
        self.mistakes: list[Exception] = []  # after one of these, no call may start
        self.before_call: Callable[[], None] | None = None  # see `agentnode.handler.fetches`
        self.around_child: Callable[..., Awaitable[str]] | None = None  # runs the middleware
        self.handled_children: set[str] = set()  # a retry of the task leaves these failed
        self.commits: Commits | None = None  # from the first atomic step on
        self.running_effects: set[asyncio.Future[None]] = set()
        self.observed_bytes = 0  # of the outcomes that the handler has received
        self.replayed_to = 0  # the highest position whose outcome the handler has seen again
        # ---- for `agentnode.handler.messages`
        self.has_received = False
        self.observed: set[str] = set()  # the keys of the waits whose ends the handler has seen
        self.unsent: list[Coroutine[Any, Any, Any]] = []  # calls that may never be awaited
        self.commands: set[asyncio.Future[None]] = set()  # one for each command that has not ended

    @property
    def is_spared(self) -> bool:
        """Whether the run, or its code, comes from an earlier release. Such a run cannot apply a
        remedy, so ask this before any refusal that 0.9.0 did not have. Code without a run asks
        `held.claim.is_spared`."""
        return self.held.claim.is_spared or self.has_legacy_journal

    @cached_property
    def effects(self) -> Effects:
        write = self.journal.write_in_order if self.order.is_open else self.journal.write
        return Effects(self.held, self.journal, write, self.history, self.services.kv)

    @cached_property
    def waits(self) -> Waits:
        waits = Waits(self.held, self.services, self.journal, self.history, weakref.proxy(self))
        if self.in_threads:
            self.held.on_cancel(lambda: waits.end_all(self.held.cancellation))
        return waits

    @cached_property
    def collector(self) -> Collector:
        return Collector(self.held, self.services, self.journal, self.history, self.order)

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

    @property
    def is_pinned(self) -> bool:
        """Whether the run stays on this code through a deploy, so that no rollback changes it."""
        return self.held.claim.is_bound and not self.held.claim.release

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
            self.entries = entries = self.rules.in_force(self.directories.load(entries))
            self.history.load(entries)
        if ProjectPaths.folder:
            self._follow_project(entries)
        await self.rules.load(entries)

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
        self.unwind = unwind

    def watch_thread(self) -> None:
        """Note that the handler runs in the current thread."""
        self.rules.watch_thread()
        self.in_threads = True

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
        return self.raised.escaped if self.fatal is None else self.fatal

    async def conclude(self, outcome: Outcome) -> Outcome:
        """Close the run, and return its outcome. A ReplayError counts even if it was caught."""
        if self.calls.held_back is not None:
            await self.calls.held_back.wait()
        with contextlib.suppress(TimeoutError):  # it is now the run's fatal error
            await self.check_timeouts(None)
        await self.rules.parking.check_outcome(outcome)
        if self.files is not None and self.is_recording and isinstance(outcome, Done | Restarted):
            await self.files.check()
        has_returned = self.is_recording and isinstance(outcome, Done)
        self.close()
        self._is_concluded = True
        if (parked := await self.rules.parking.verdict(outcome)) is not None:
            give_up_locks(outcome.locks if isinstance(outcome, Done) else ())
            return parked
        if self.locks is not None and not self.is_suspended:
            await self.locks.outlast_calls()
            if has_returned and self.fatal is None:
                self.locks.release_deferred()
            await self.locks.released()
        if self._suspended_for is not None:
            # The worker drops a result with a warning, because it no longer has the lease.
            return outcome if isinstance(outcome, Done) else Suspended(self._suspended_for)
        if self.fatal is None and self.thread_calls and isinstance(outcome, Done):
            self.fatal = self.thread_calls.forgotten(None)
        if self.fatal is None:
            return outcome
        give_up_locks(outcome.locks if isinstance(outcome, Done) else ())
        return from_exception(self.fatal, ())

    async def finish(self, outcome: Outcome) -> Outcome:
        """Conclude the run if necessary, store what remains, and return its outcome."""
        try:
            outcome = outcome if self._is_concluded else await self.conclude(outcome)
            if self.journal.send_timer is not None:
                await self.journal.write_briefly_deferred()
            if self.is_suspended or self.rules.parking.is_parked:
                return outcome
            if self.reads is not None:
                outcome = await self.reads.confirm(outcome)
            if self.output is not None:
                outcome = await self.output.finish(outcome)
            if self.fatal is not None:
                if self.commits is not None and self.commits.stale:
                    with contextlib.suppress(Exception):  # the failure must still be reported
                        item = self.raised.dropping(self.commits.stale, attempt_failed=False)
                        await self.journal.write_in_order(item)
                return outcome
            reason = self.held.cancel_reason
            self.held.has_failed = has_failed = isinstance(outcome, Failed) and reason is None
            is_retried = has_failed or reason is CancelReason.TIMEOUT or outcome is CLUSTER_FULL
            return await self.rules.failures.prepare_retry(outcome) if is_retried else outcome
        finally:
            try:
                if self.holds_resources():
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
        self.rules.free()
        self.commits = self.locks = None
        self.unwind = lambda: None  # the handler's task refers back to this run

    def _stop(self, error: Callable[[], BaseException]) -> None:
        if "waits" in self.__dict__:
            self.waits.end_all(error)
        self.order.close()
        self.rules.parking.stop(error)

    # ---- calls

    def origin(self) -> Origin:
        """Return where the current call is made."""
        scope = current_step()
        own = scope if scope is not None and scope.owner is self else None
        if own is not None and own.call.perform and own.running:
            raise InsideStepError(
                f"a durable call is inside the transaction of {own.call}, which may be rolled back"
                " or repeated: make the call before or after the transaction"
            )
        return self.rules.origin(own)

    def is_in_step(self) -> bool:
        """Return whether the caller is inside a step. A thread that was started without the
        handler's context may be inside any that is running."""
        return current_step() is not None or (self.calls.count > 0 and not knows_its_step.get())

    def to_await(self, call: Coroutine[Any, Any, Any], origin: Origin) -> Coroutine[Any, Any, Any]:
        """Return a call of an async handler, and note it if a thread has made it."""
        if threading.get_ident() != self.loop_thread:
            self.thread_calls[call] = origin.scope
        return call

    def check(self) -> None:
        """Raise an exception if no call may start."""
        if self.is_recording and not self.mistakes:
            return
        is_refused = self.rules.failures.refuses_late_call()
        if self._suspended_for is not None:
            raise self.suspension()
        if self._broken is not None:
            raise self._broken
        if self.mistakes:
            raise self.mistakes[0]
        self.held.check_cancelled()
        if self.has_ended and is_refused:
            raise self.left_behind()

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

    def begin(self, call: Call, origin: Origin) -> Slot:
        """Count a call, which is open until `end`, and return its slot. Raises StepRunningError if
        it could not be told from one that is open."""
        if self.session_grants.held:
            self.session_grants.check_call(self, call, origin)
        if self.before_call is not None:
            self.before_call()
        is_exclusive = call.named and call.kind is not Kind.WAIT
        with self.lock:
            if is_exclusive:
                self.calls.check_free(call)
            if origin.scope is not None:
                origin.scope.note_nested_call()
            slot = self.rules.count(call, origin)
            self.calls.add(call, is_exclusive)
        if call.kind is not Kind.WAIT:
            note_step(runs=False)
            if call.kind is Kind.EFFECT and self.reads is not None:
                self.doubt("cached effect", f"{call} {SKIPPED_EFFECT}")
        self.order.activity()
        return slot

    def enter(self, slot: Slot) -> Any:
        """Note that a call has passed the run's checks, and return its visit."""
        return self.rules.visit_of(slot)

    def replayed(self, position: int) -> None:
        """Note that the handler observes a recorded outcome."""
        if self.replayed_to < position <= self.journal.inherited:
            self.replayed_to = position

    def end(self, call: Call, origin: Origin, visit: Any) -> None:
        """Close a call. It has no visit if it did not get as far as `enter`."""
        if origin.scope is not None:
            origin.scope.end_nested_call()
        with self.lock:
            if visit is not None:
                self.rules.close(visit)
            self.calls.remove(call)
        self.order.activity()
        if self.calls.count and "waits" in self.__dict__:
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

    def reject(self, text: str) -> NoReturn:
        """End the task with a ReplayError for a mistake in its code. A spared run parks instead, so
        that its parent sees no failure, and it continues once the code is corrected."""
        if not (self.held.claim.is_spared and self.is_recording):
            self.break_with(ReplayError(text))
        self.rules.parking.note_change(text, None, ReturnCause.UNMATCHED_RECORD)
        self.park_soon()
        raise self.suspension()

    def doubt(self, subject: str, text: str) -> None:
        """Reject code whose replay may give a wrong result. A run with a legacy journal only gets a
        warning."""
        if not self.has_legacy_journal:
            self.reject(text)
        self.warn_once(subject, text)

    def reject_unless_spared(self, subject: str, text: str) -> None:
        """End the task with a ReplayError for a mistake that 0.9.0 accepted, or warn of it."""
        if not self.is_spared:
            self.break_with(ReplayError(text))
        self.warn_once(subject, text)

    def note_grant(self, acquired: Acquired) -> None:
        """Note that the caller has acquired a grant of a client's session."""
        self.session_grants.add(self, acquired)

    def outcome_of(self, call: Call, value: object) -> tuple[bytes, Any]:
        """Do the same as `round_trip`, with the error that the rules give."""
        try:
            return self.rules.checks.round_trip(call, value)
        except PermanentError as error:
            is_effect = call.kind is Kind.EFFECT
            problem = PermanentError(f"the effect took place, but {error}") if is_effect else error
        return self.rules.checks.unusable(call, problem)

    def decode(self, call: Call, outcome: bytes) -> Any:
        """Do the same as `Call.decode`. If no type has ever read the outcome, the rules give the
        error."""
        try:
            return call.decode(outcome)
        except PermanentError as error:
            if not is_mismatch(outcome):
                raise
            problem = error
        return self.rules.checks.unusable(call, problem)

    def check_mistakes(self) -> None:
        """Raise the ReplayError of a run that has noticed a mistake in an effect."""
        if isinstance(self._broken, ReplayError) and not self.has_legacy_journal:
            raise self._broken

    def replay_output(self, slot: Slot) -> None:
        """Restore the durable output of a call that does not run again."""
        if self.output is not None:
            self.output.replay(slot)

    def observe(self, call: Call, origin: Origin, outcome: bytes | BaseException) -> None:
        """Report what the handler gets from a call to whoever checks the replay."""
        if type(outcome) is bytes:
            self.observed_bytes += len(outcome)
        if self.services.observe is None or origin.scope is not None:
            return
        if not isinstance(outcome, TaskCancelledError):  # that ends the run, and is no outcome
            seen = outcome if isinstance(outcome, bytes) else exceptions.type_name(outcome)
            if call.internal and not call.named and call.identity.startswith(CHILD):
                seen = b"a token"  # hidden from the handler, and not stored until the submit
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

    def exception(
        self, call: Call, slot: Slot, error: BaseException
    ) -> tuple[JournalWrite, BaseException]:
        """Return the item that records an exception, and the exception that the handler must get.
        The item names the failures that led to it, as of a nested step, so that they are dropped
        together.

        If a secret cannot be masked in place, the handler gets the exception as a replay would.
        That may lack objects which the code of a spared run uses, so such a run keeps its own."""
        causes = self.rules.failures.causes_of(slot, error)
        if masks := Masks():
            mask_in_place(error, masks)
        record = exceptions.record_of(error)
        if masks and not self.is_spared and (safe := masked_record(record, masks)) != record:
            record, frames = json.loads(json.dumps(safe)), error.__traceback__
            error = exceptions.rebuild(record, str(call), self.lost).with_traceback(frames)
            error.__suppress_context__ = True
        return self.raised.failure(slot, Note.FAILED, {**record, "caused_by": causes}), error

    def learn(self, written: Written) -> None:
        """Add a note that was just written to the history."""
        position, entry = written.recorded
        self.history.learn(entry._replace(number=position))

    def raising(self, slot: Slot, error: BaseException) -> None:
        """Remember which entry an exception stands for, in case it escapes the handler."""
        self.raised.add(slot, error)
        if self.locks is not None:
            self.locks.note_failure(slot)
        self.rules.failures.raising(slot, error)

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
            self._broken, self.fatal = error, error if reported is None else reported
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

    def park_soon(self) -> None:
        """Do the same from any thread, without waiting for effects."""
        self._suspended_for = PARKED
        self.services.loop.call_soon_threadsafe(self._unwind_soon)

    def _unwind_soon(self) -> None:
        self._stop(self.suspension)
        asyncio.get_running_loop().call_soon(self._unwind_unless_ended)

    async def refuse(
        self,
        origin: Origin,
        reason: str,
        entry: JournalEntry | None = None,
        cause: ReturnCause = ReturnCause.CHANGED_CODE,
    ) -> NoReturn:
        """Park a run that cannot continue, or fail it if it has no records."""
        if self.rules.parking.has_records:
            self.check()
            self.rules.parking.note_change(reason, entry, cause)
            await self.park(origin)
        self.break_with(ReplayError(reason))

    def is_kept(self, reason: str) -> bool:
        """See `Parking.is_kept`."""
        return self.rules.parking.is_kept(reason)

    def _unwind_unless_ended(self) -> None:
        if not self.has_ended:
            self.unwind()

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

    def grace_left_s(self, pending: int) -> float | None:
        if self.calls.count > pending:
            return None
        if self.branches.alone or not (self.order.is_open or self.in_threads):
            return 0
        if self.in_threads and not self.branches.has_threads:
            return 0
        return max(0, self.calls.active_s + grace_for(pending) - clock.now_s())

    def has_busy_lock(self) -> bool:
        if self.held.activity.delays_suspension():
            return True
        return self.locks is not None and self.locks.delays_suspension()

    def holds_resources(self) -> bool:
        activity = self.held.activity
        return bool(self.locks or self.files or activity.has_locks or activity.commands)

    def waiting_begins(self) -> None:
        """Start the grace period again. A branch that has outlived the handler cannot wait, because
        a suspension would discard the handler's outcome."""
        if self.has_ended:
            raise self.left_behind()
        self.calls.active_s = clock.now_s()

    def release_calls(self, suspended_for: str | None) -> None:
        self._suspended_for = suspended_for
        self.calls.release()
        if suspended_for is not None:
            self.unwind()
            self._stop(self.suspension)

    @property
    def is_suspended(self) -> bool:
        return self._suspended_for is not None

    def suspension(self) -> TaskSuspended:
        """Return the exception that unwinds the handler."""
        return (TaskSuspended if self.in_threads else exceptions.Unwinding)(self._suspended_for)
