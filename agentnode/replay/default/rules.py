"""The default side of `execution/rules.py`."""

from __future__ import annotations

import contextlib
import json
import weakref
from collections.abc import Callable, Mapping, Sequence
from functools import cached_property
from types import MethodType
from typing import Any, Final

from agentnode.base.outcome import Done, Outcome, Restarted, Unhandled
from agentnode.base.ports import JournalEntry, JournalWrite
from agentnode.errors import PermanentError, ReplayError, TaskSuspended
from agentnode.replay.default import asides, flow
from agentnode.replay.default.branches import HintedBranches
from agentnode.replay.default.cancellations import expect_cancellation
from agentnode.replay.default.changes import parking
from agentnode.replay.default.changes.comparison import Visit
from agentnode.replay.default.changes.facts import is_child
from agentnode.replay.default.changes.guard import Guard
from agentnode.replay.default.changes.parking import Change
from agentnode.replay.default.changes.rounds import DROPPED_OUTPUT, STALE_ROUND
from agentnode.replay.default.failed_children import handled_children, unhandled_failures
from agentnode.replay.default.hints import Describer, differ_in_unchanged_code
from agentnode.replay.default.marking import Marker
from agentnode.replay.default.matching import Knowledge, Matcher, Request
from agentnode.replay.default.reused_keys import ReusedKeys
from agentnode.replay.execution.blocking import busy_branches
from agentnode.replay.execution.branches import Branch, Origin
from agentnode.replay.execution.rules import Checks, Expired, Failures, Parking, Rules
from agentnode.replay.execution.run import Run
from agentnode.replay.execution.scope import Given, Scope
from agentnode.replay.journal.arguments import has_own_key
from agentnode.replay.journal.call import Call, Kind, name_of, step_of
from agentnode.replay.journal.history import BACKOFF_KEY, History, failure_id
from agentnode.replay.journal.marks import Hints, marks_in
from agentnode.replay.journal.outcomes import lost_fields
from agentnode.replay.journal.slots import Slot, is_of_another_round, shortened
from coord.common.causes import ReturnCause

_NO_HINTS: Final = Hints()
_RERUN_DISCARDS: Final = ". --rerun discards it"


class DefaultRules(Rules):
    """`source` is the handler's `source_mark`. Without one, changed calls run again."""

    is_strict = replays_in_order = False
    branches: HintedBranches
    parking: DefaultParking
    failures: DefaultFailures

    def __init__(self, run: Run, source: str) -> None:
        # This lets reference counting free a simple run. `is` cannot compare a proxy, so use
        # `held`.
        run = weakref.proxy(run)
        self._run: Run = run
        self.branches = HintedBranches(describer := Describer())
        self.marker = Marker(source, run.held.claim.checkpoint, describer, self.branches)
        self.history, self.source = History(), self.marker.source
        self.parking = DefaultParking(run, self.marker)
        self.failures = DefaultFailures(run, self.parking)
        self.checks = DefaultChecks(run, self.marker, self.parking)

    @cached_property
    def reused_keys(self) -> ReusedKeys:
        return ReusedKeys(self.history, self.marker.shared, self._run.warn_once)

    @cached_property
    def _matcher(self) -> Matcher:
        knowledge = Knowledge() if self.parking.guard is None else self.parking.guard.readings
        branches = self.branches
        return Matcher(
            self.history,
            self._run.held.claim,
            branches.is_another,
            knowledge,
            lambda: bool(branches.thread) or any(busy_branches(branches)),
        )

    # ---- beginning and end

    async def load(self, entries: Sequence[JournalEntry]) -> None:
        if self.history.failures or self.history.last_failed_attempt:
            self._run.handled_children = handled_children(entries)
            if self._run.may_continue:
                await self._drop_failures_of_ended_attempt()
        if self.source and self.history.has_calls(self._run.held.claim.handover):
            self.parking.guard = Guard(self._run, self.marker, entries)
            await self.parking.guard.start()
            self.marker.is_deploy_marked = self.parking.guard.past.deployed == self.marker.deploy

    async def _drop_failures_of_ended_attempt(self) -> None:
        newest = next(reversed(self.history.failures.values()), None)
        if newest is None or newest.failure is None:
            return
        position, entry = newest.failure
        # The cluster may have ended an attempt whose worker did not get to drop its failures.
        is_over = json.loads(entry.outcome)["attempt"] != self._run.raised.attempt
        if is_over and position > self.history.last_failed_attempt:
            self._run.learn(
                await self._run.journal.write(self._run.raised.dropping([], attempt_failed=True))
            )

    def free(self) -> None:
        if self._run.output is not None and self._run.has_resumed and self._run.output.has_dropped:
            self._run.warn_once("output", DROPPED_OUTPUT)

    # ---- calls

    def origin(self, scope: Scope | None, function: object) -> Origin:
        origin = self.branches.origin(scope, "" if function is None else name_of(function))
        return self._run.raised.with_children(origin, self.branches)

    def step_of(
        self,
        function: Callable[..., Any] | None,
        args: Sequence[Any],
        kwargs: Mapping[str, Any],
        key: str | None,
        inside: str,
    ) -> Call:
        return step_of(function, args, kwargs, key, inside)

    def value_step_of(
        self, function: Callable[..., Any], arguments: list[Any], inside: str
    ) -> Call:
        """Threads make their calls in any order, so their arguments tell them apart: plain data as
        part of the identity, and other objects as a hint."""
        plain, objects = [], []
        for argument in arguments:
            try:
                plain.append(step_of(function, [argument]).identity)
            except PermanentError:
                objects.append(argument)
        bound = MethodType(function, Describer().values(objects)) if objects else function
        return step_of(bound, plain, scope=inside)

    def identify(self, call: Call) -> Call:
        if not call.named:
            is_recorded = call.former and shortened(call.former) in self.history.identities
            return call._replace(identity=call.former) if is_recorded else call
        if not has_own_key(call):
            return call
        try:
            return self.reused_keys.distinct(call)
        except ReplayError as error:
            self._run.break_with(error)

    def count(self, call: Call, origin: Origin) -> Slot | Request:
        hints = _NO_HINTS if call.named else self.marker.hints(call, origin)
        try:
            found = self._matcher.count(call, hints, origin.callers)
        except ReplayError as error:
            self._run.break_with(error)
        if call.named and isinstance(found, Slot) and self.marker.is_checked(call, origin):
            found.hints = self.marker.hints(call, origin)
        return found

    def choose(self, request: Request) -> Slot:
        """See `Matcher.choose`."""
        with self._run.lock:
            try:
                return self._matcher.choose(request)
            except ReplayError as error:
                self._run.break_with(error)

    def enter(self, call: Call, slot: Slot, origin: Origin, commits: bool) -> Visit | None:
        visit = None
        if origin.failed_children and (commits or is_child(call)):
            self._run.raised.note_commitment(call, origin)
        if self.parking.guard is not None or (origin.cleanup and self.source):
            with self._run.lock:
                self.parking.guard = self.parking.guard or Guard(self._run, self.marker, ())
                visit = self.parking.guard.enter(call, slot, origin, commits or is_child(call))
        if self._run.has_resumed and not call.named:
            is_recorded = slot.failure or slot.deadline_ms or self.history.outcome(slot)
            is_stale = is_recorded and is_of_another_round(slot.key, self.marker.checkpoint)
            with self._run.lock:
                is_judged = (
                    visit
                    and self.parking.guard
                    and self.parking.guard.check_round(visit, bool(is_stale))
                )
            if is_stale and not is_judged:
                self._run.warn_once(f"round {origin.site}", f"{call} {STALE_ROUND}")
        return visit

    def leave(self, call: Call, slot: Slot, commits: bool) -> None:
        marker = self.marker
        if call.named:
            if "reused_keys" in self.__dict__:
                self.reused_keys.succeeded(call)
        elif not marker.is_deploy_marked:
            marker.is_deploy_marked = marks_in(slot.address.hints.marks)[3:5] == marker.deploy
        if commits or (call.internal and is_child(call)):
            self._run.has_uncommitted_steps = False
            self.failures.has_acted |= not call.named or bool(slot.hints and slot.hints.cleanup)
        elif call.kind is Kind.STEP and (slot.hints is not None or not call.named):
            self._run.has_uncommitted_steps = bool(self.source)

    def close(self, visit: Visit) -> None:
        if self.parking.guard is not None:
            self.parking.guard.leave(visit)

    def must_admit(self, visit: Visit) -> bool:
        return self.parking.guard is not None and self.parking.guard.must_admit(visit)

    async def admit(self, visit: Visit) -> None:
        assert self.parking.guard is not None
        await self.parking.guard.admit(visit)

    def must_confirm(self, visit: Visit, *, is_cancelled: bool = False) -> bool:
        if self.parking.guard is None:
            return False
        if is_cancelled:
            return bool(visit.rivals) and self._run.is_recording
        return self.parking.guard.must_confirm(visit)

    async def confirm(
        self, visit: Visit, outcome: bytes | None, *, has_failed: bool = False
    ) -> None:
        assert self.parking.guard is not None
        await self.parking.guard.confirm(visit, outcome, has_failed=has_failed)

    async def admit_waits(self) -> None:
        with contextlib.suppress(TaskSuspended):  # parking has ended the waits
            while self.parking.guard is not None and await self.parking.guard.admit_waits():
                await self._run.order.drained()

    def items_before(self, call: Call, slot: Slot, *, is_command: bool) -> Sequence[JournalWrite]:
        if not (slot.hints or call.generated):
            return ()
        return asides.before_call(self._run, self.marker, call, slot, is_command=is_command)

    def describes_key_read(self, step: Scope) -> bool:
        outermost = step
        while outermost.outer is not None and outermost.outer.owner.held is self._run.held:
            outermost = outermost.outer
        if self.parking.guard is not None and not self.parking.guard.check_key_read(outermost.slot):
            raise self._run.suspension()
        return bool(self.source) and (step.slot.hints is not None or not step.slot.address.named)

    def entry_marks(self, call: Call, slot: Slot) -> str:
        is_plain = call.kind is Kind.STEP and not (slot.hints or slot.is_paid)
        return "" if is_plain and not self._run.in_threads else self.marker.entry_marks(call, slot)

    # ---- what patches, types and adapters ask

    def is_behind(self) -> bool:
        history, left = self.history, self._run.held.claim.handover
        if left is None:
            return False
        slots = list(history.slots.values())
        taken = {slot.key for slot in slots if slot.taken}
        waits = {
            one.key for one in slots if not (one.dropped or one.failure or history.outcome(one))
        }
        pending = "" if left.wait_key.startswith(BACKOFF_KEY) else left.wait_key
        if {*waits, pending} - {*taken, ""}:
            return True
        found = [*history.outcomes.values(), *[slot.failure for slot in slots if slot.failure]]
        positions = [one.position for one in found]
        positions += [one.number for one in history.begun_effects if one.stored_key not in taken]
        ahead = (at for at in positions if self._run.replayed_to < at <= left.journal_length)
        if not all(map(history.is_abandoned, ahead)):
            return True
        # Branches that await other things than durable calls do not replay in order.
        has_gaps = self.parking.guard is not None and any(
            not one.has_key for one in self.parking.guard.past.open_facts("")
        )
        return has_gaps and not self.branches.is_sequential

    def excuse_waits(self, is_own: Callable[[str], bool]) -> None:
        for fact in () if self.parking.guard is None else self.parking.guard.past.facts.values():
            address = fact.slot.address
            fact.is_excused |= address.kind is Kind.WAIT and is_own(address.identity)


class DefaultParking(Parking):
    """Owns the guard, which exists only once there is a past to compare with."""

    def __init__(self, run: Run, marker: Marker) -> None:
        self._run, self._marker = run, marker
        self.guard: Guard | None = None

    async def verdict(self, outcome: Outcome) -> Unhandled | None:
        has_result = isinstance(outcome, Done | Restarted) and not self._run.is_suspended
        if self.guard is not None and (verdict := await self.guard.finish(has_result)):
            return verdict
        if self._run.fatal is None and not self._run.is_suspended:
            self._run.fatal = self._run.raised.lost_type(self._run.history)
        return None

    @property
    def parks_on_change(self) -> bool:
        return self.guard is not None

    @property
    def is_parked(self) -> bool:
        return self.guard is not None and self.guard.change is not None

    def note_change(
        self,
        reason: str,
        entry: JournalEntry | None = None,
        cause: ReturnCause = ReturnCause.CHANGED_CODE,
    ) -> None:
        guard = self.guard = self.guard or Guard(self._run, self._marker, ())
        facts = () if entry is None else guard.past.facts.values()
        fact = next((one for one in facts if entry and one.position == entry.number), None)
        rerun = _RERUN_DISCARDS if fact else ""
        guard.change = guard.change or Change(reason + rerun, fact, [], cause=cause)

    def is_kept(self, reason: str) -> bool:
        keeps = (self.guard or Guard(self._run, self._marker, ())).past.keeps
        return any(note["reason"] in (reason, reason + _RERUN_DISCARDS) for note in keeps)

    def was_parked(self, reason: str) -> bool:
        note = None if self.guard is None else self.guard.past.parked
        return note is not None and json.loads(note.outcome)["reason"] == reason

    def note_of(self) -> dict[str, Any] | None:
        if self.guard is None or self.guard.change is None:
            return None
        return parking.note_of(self.guard.change, self.guard.past, self._run, self._run.source)


class DefaultFailures(Failures):
    def __init__(self, run: Run, parking: DefaultParking) -> None:
        self._run, self._parking = run, parking
        self.has_acted = False  # the run has made a commitment that a retry may leave out

    def make_final(self, slots: Sequence[Slot]) -> None:
        self._run.raised.final_keys.update(
            one.failure.entry.stored_key for one in slots if one.failure
        )

    def causes_of(self, slot: Slot, error: BaseException) -> list[str]:
        raised = self._run.raised
        return [failure_id(key) for key in raised.keys_in(error) if key not in raised.final_keys]

    async def expect_cancellation(
        self, call: Call, slot: Slot, origin: Origin, branch: Branch | None
    ) -> None:
        await expect_cancellation(self._run, call, slot, branch, lambda: self._check_race(origin))

    async def admit_cancellation(
        self, visit: Visit | None, origin: Origin, expired: Expired, slot: Slot
    ) -> None:
        if not slot.cancelled:
            await self._check_race(origin)

    async def _check_race(self, origin: Origin) -> None:
        if self._parking.guard is not None:
            await self._parking.guard.check_race(origin)

    async def prepare_retry(self, outcome: Outcome) -> Outcome:
        if not (self._run.history.failures or (self.has_acted and self._run.source)):
            return outcome
        keys = (
            []
            if self._run.raised.escaped is None
            else self._run.raised.keys_in(self._run.raised.escaped)
        )
        with contextlib.suppress(Exception):  # the failure of the attempt must still be reported
            keys += await unhandled_failures(self._run.history, self._run.journal)
        return await self._run.raised.retry(keys, outcome)


class DefaultChecks(Checks):
    def __init__(self, run: Run, marker: Marker, parking: DefaultParking) -> None:
        self._run, self._marker, self._parking = run, marker, parking
        self.shared = None if marker.program is None else marker.shared

    def given_to(self, call: Call, slot: Slot) -> Given | None:
        return asides.given_to(self._run, self._marker, call)

    def recorded_changes(
        self, call: Call, slot: Slot, entry: JournalEntry
    ) -> Callable[[], str] | None:
        return asides.recorded_changes(self._run, self._marker, call, slot, entry)

    def lost_fields(self, outcome: bytes, returns: Any) -> list[str]:
        """A field may be removed, but not renamed."""
        if self._parking.guard is None or self._parking.guard.past.deploys.may_have_unknown_keys:
            return []
        return lost_fields(outcome, returns, only_renamed=True)

    @property
    def checkpoint_mark(self) -> str:
        return self._marker.checkpoint

    def read_checkpoint(self) -> bytes:
        """From now on, the handler may skip recorded calls."""
        data = self._run.held.claim.checkpoint
        with self._run.lock:
            if data and not self._run.has_resumed:
                self._run.has_resumed = True
                if self._parking.guard is not None:
                    self._parking.guard.past.skip_to_checkpoint()
        return data

    def save_checkpoint(self, data: bytes) -> None:
        """Raises the run's suspension if it builds on a wrong outcome."""
        with self._run.lock:
            is_due = self._parking.guard is None or self._parking.guard.check_checkpoint(data)
        if self._parking.guard is not None and self._parking.guard.change is not None:
            raise self._run.suspension()
        self._marker.saved(data)
        if is_due:
            self._run.held.report(checkpoint=data)

    def fetch_site(self) -> str:
        branches = self._run.branches  # a plain handler blocks while its fetch runs
        return flow.site_of(flow.stack_of(branches, branches.thread))

    def skips_fetch(self, site: str) -> bool:
        """The handler still makes a fetch that the same line has made once, outside the loop that
        saves checkpoints."""
        stack = flow.stack_of(self._run.branches, self._run.branches.thread)
        is_elsewhere = differ_in_unchanged_code(site, flow.site_of(stack))
        return is_elsewhere or flow.is_in_saving_loop(self._marker.program, stack)
