"""A run under the default rules."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Callable, Mapping, Sequence
from functools import cached_property
from typing import Any, Final

from agentnode.base.held import HeldTask
from agentnode.base.outcome import Done, Outcome, Restarted, Unhandled, bounded
from agentnode.base.ports import JournalEntry, JournalWrite
from agentnode.base.services import ContextServices
from agentnode.errors import ReplayError, TaskSuspended
from agentnode.replay.default import asides
from agentnode.replay.default.arguments import has_own_key
from agentnode.replay.default.branches import HintedBranches
from agentnode.replay.default.cancellations import expect_cancellation
from agentnode.replay.default.changes import parking
from agentnode.replay.default.changes.comparison import Visit
from agentnode.replay.default.changes.facts import is_child
from agentnode.replay.default.changes.guard import Guard
from agentnode.replay.default.changes.parking import Change
from agentnode.replay.default.changes.rounds import (
    DROPPED_OUTPUT,
    REPLAYS_AGAIN,
    STALE_ROUND,
    is_of_another_round,
)
from agentnode.replay.default.failed_children import handled_children, unhandled_failures
from agentnode.replay.default.hints import Describer
from agentnode.replay.default.marking import Marker
from agentnode.replay.default.matching import Knowledge, Matcher, Request
from agentnode.replay.default.reused_keys import ReusedKeys
from agentnode.replay.execution.branches import Branch, Origin
from agentnode.replay.execution.run import Expired, Run
from agentnode.replay.execution.scope import Given, Scope
from agentnode.replay.journal.call import Call, Kind, name_of, step_of
from agentnode.replay.journal.history import BACKOFF_KEY, History, failure_id
from agentnode.replay.journal.marks import Hints, marks_in
from agentnode.replay.journal.outcomes import lost_fields
from agentnode.replay.journal.slots import WAITS_LEVEL, Slot, shortened

_NO_HINTS: Final = Hints()
_RERUN_DISCARDS: Final = ". --rerun discards it"


class DefaultRun(Run):
    """`source` is the handler's `source_mark`. Without one, changed calls run again."""

    branches: HintedBranches

    def __init__(self, held: HeldTask, services: ContextServices, source: str = "") -> None:
        source = source if held.claim.feature_level >= WAITS_LEVEL else ""
        branches = HintedBranches(describer := Describer())
        self.marker = Marker(source, held.claim.checkpoint, describer, branches)
        super().__init__(held, services, branches, History(), self.marker.source)
        self.guard: Guard | None = None
        self.has_acted = False  # it has made a commitment that a retry may leave out

    @cached_property
    def reused_keys(self) -> ReusedKeys:
        return ReusedKeys(self.history, self.marker.shared, self.warn_once)

    @cached_property
    def _matcher(self) -> Matcher:
        knowledge = Knowledge() if self.guard is None else self.guard.readings
        return Matcher(self.history, self.held.claim, self.branches.is_another, knowledge)

    # ---- beginning and end

    async def _loaded(self, entries: Sequence[JournalEntry]) -> None:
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

    async def _before_closing(self, outcome: Outcome) -> None:
        """The guard judges a result without waiting for other branches."""

    async def _parking(self, outcome: Outcome) -> Unhandled | None:
        has_result = isinstance(outcome, Done | Restarted) and not self.is_suspended
        if self.guard is not None and (why := await self.guard.finish(has_result)):
            if why == REPLAYS_AGAIN:
                return Unhandled(why, delay_ms=1)
            return Unhandled(bounded(why), changed=True)
        if self._fatal is None and not self.is_suspended:
            self._fatal = self.raised.lost_type(self._escaped, self.history)
        return None

    async def _after_failure(self, outcome: Outcome) -> Outcome:
        if not (self.history.failures or (self.has_acted and self.source)):
            return outcome
        keys = [] if self._escaped is None else self.raised.keys_in(self._escaped)
        with contextlib.suppress(Exception):  # the failure of the attempt must still be reported
            keys += await unhandled_failures(self.held.claim, self.history, self.journal)
        return await self._retry_with(keys, outcome)

    def _free(self) -> None:
        super()._free()
        if self.output is not None and self.has_resumed and self.output.has_dropped:
            self.warn_once("output", DROPPED_OUTPUT)

    @property
    def checkpoint_mark(self) -> str:
        return self.marker.checkpoint

    def read_checkpoint(self) -> bytes:
        """From now on, the handler may skip recorded calls."""
        data = self.held.claim.checkpoint
        with self._lock:
            if data and not self.has_resumed:
                self.has_resumed = True
                if self.guard is not None:
                    self.guard.past.skip_to_checkpoint()
        return data

    def save_checkpoint(self, data: bytes) -> None:
        """Raises the run's suspension if it builds on a wrong outcome."""
        with self._lock:
            is_due = self.guard is None or self.guard.check_checkpoint(data)
        if self.guard is not None and self.guard.change is not None:
            raise self.suspension()
        self.marker.saved(data)
        if is_due:
            self.held.report(checkpoint=data)

    # ---- calls

    def _origin(self, scope: Scope | None, function: object) -> Origin:
        origin = self.branches.origin(scope, "" if function is None else name_of(function))
        return self.raised.with_children(origin, self.branches)

    def step_of(
        self,
        function: Callable[..., Any] | None,
        args: Sequence[Any],
        kwargs: Mapping[str, Any],
        key: str | None,
        inside: str,
    ) -> Call:
        return step_of(function, args, kwargs, key, inside)

    def identify(self, call: Call) -> Call:
        if not call.named:
            is_recorded = call.former and shortened(call.former) in self.history.identities
            return call._replace(identity=call.former) if is_recorded else call
        if not has_own_key(call):
            return call
        try:
            return self.reused_keys.distinct(call)
        except ReplayError as error:
            self.break_with(error)

    def _count(self, call: Call, origin: Origin) -> Slot | Request:
        hints = _NO_HINTS if call.named else self.marker.hints(call, origin)
        try:
            found = self._matcher.count(call, hints, origin.callers)
        except ReplayError as error:
            self.break_with(error)
        if call.named and isinstance(found, Slot) and self.marker.is_checked(call, origin):
            found.hints = self.marker.hints(call, origin)
        return found

    def choose(self, request: Request) -> Slot:
        """See `Matcher.choose`."""
        with self._lock:
            try:
                return self._matcher.choose(request)
            except ReplayError as error:
                self.break_with(error)

    def enter(self, call: Call, slot: Slot, origin: Origin, commits: bool) -> Visit | None:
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

    def _close(self, visit: Visit) -> None:
        if self.guard is not None:
            self.guard.leave(visit)

    def must_admit(self, visit: Visit) -> bool:
        return self.guard is not None and self.guard.must_admit(visit)

    async def admit(self, visit: Visit) -> None:
        assert self.guard is not None
        await self.guard.admit(visit)

    def must_confirm(self, visit: Visit, *, is_cancelled: bool = False) -> bool:
        if self.guard is None:
            return False
        if is_cancelled:
            return bool(visit.rivals) and self.is_recording
        return self.guard.must_confirm(visit)

    async def confirm(
        self, visit: Visit, outcome: bytes | None, *, has_failed: bool = False
    ) -> None:
        assert self.guard is not None
        await self.guard.confirm(visit, outcome, has_failed=has_failed)

    async def expect_cancellation(
        self, call: Call, slot: Slot, origin: Origin, branch: Branch | None
    ) -> None:
        await expect_cancellation(self, call, slot, branch, lambda: self._check_race(origin))

    async def admit_cancellation(
        self, visit: Visit | None, origin: Origin, expired: Expired, slot: Slot
    ) -> None:
        if not slot.cancelled:
            await self._check_race(origin)

    async def _check_race(self, origin: Origin) -> None:
        if self.guard is not None:
            await self.guard.check_race(origin)

    async def drained(self) -> None:
        await self.order.drained()
        with contextlib.suppress(TaskSuspended):  # parking has ended the waits
            while self.guard is not None and await self.guard.admit_waits():
                await self.order.drained()

    def items_before(self, call: Call, slot: Slot, *, is_command: bool) -> Sequence[JournalWrite]:
        if not (slot.hints or call.generated):
            return ()
        return asides.before_call(self, call, slot, is_command=is_command)

    def given_to(self, call: Call, slot: Slot) -> Given | None:
        return asides.given_to(self, call)

    def recorded_changes(
        self, call: Call, slot: Slot, entry: JournalEntry
    ) -> Callable[[], str] | None:
        return asides.recorded_changes(self, call, slot, entry)

    def lost_fields(self, outcome: bytes, returns: Any) -> list[str]:
        """A field may be removed, but not renamed."""
        if self.guard is None or self.guard.past.deploys.may_have_unknown_keys:
            return []
        return lost_fields(outcome, returns, only_renamed=True)

    def describes_key_read(self, step: Scope) -> bool:
        outermost = step
        while outermost.outer is not None and outermost.outer.owner is self:
            outermost = outermost.outer
        if self.guard is not None and not self.guard.check_key_read(outermost.slot):
            raise self.suspension()
        return bool(self.source) and (step.slot.hints is not None or not step.slot.address.named)

    def entry_marks(self, call: Call, slot: Slot) -> str:
        is_plain = call.kind is Kind.STEP and not (slot.hints or slot.is_paid)
        return "" if is_plain and not self.in_threads else self.marker.entry_marks(call, slot)

    def causes_of(self, slot: Slot, error: BaseException) -> list[str]:
        return [failure_id(key) for key in self.raised.keys_in(error)]

    # ---- what patches, types and adapters ask

    def is_behind(self) -> bool:
        history, left = self.history, self.held.claim.handover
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
        ahead = (at for at in positions if self.replayed_to < at <= left.journal_length)
        if not all(map(history.is_abandoned, ahead)):
            return True
        # Branches that await other things than durable calls do not replay in order.
        has_gaps = self.guard is not None and any(
            not one.has_key for one in self.guard.past.open_facts("")
        )
        return has_gaps and not self.branches.is_sequential

    @property
    def parks_on_change(self) -> bool:
        return self.guard is not None

    @property
    def is_parked(self) -> bool:
        return self.guard is not None and self.guard.change is not None

    def note_change(self, reason: str, entry: JournalEntry | None = None) -> None:
        guard = self.guard = self.guard or Guard(self, ())
        facts = () if entry is None else guard.past.facts.values()
        fact = next((one for one in facts if entry and one.position == entry.number), None)
        rerun = _RERUN_DISCARDS if fact else ""
        guard.change = guard.change or Change(reason + rerun, fact, [])

    def is_kept(self, reason: str) -> bool:
        keeps = (self.guard or Guard(self, ())).past.keeps
        return any(note["reason"] in (reason, reason + _RERUN_DISCARDS) for note in keeps)

    def was_parked(self, reason: str) -> bool:
        note = None if self.guard is None else self.guard.past.parked
        return note is not None and json.loads(note.outcome)["reason"] == reason

    def note_of(self) -> dict[str, Any] | None:
        if self.guard is None or self.guard.change is None:
            return None
        return parking.note_of(self.guard.change, self.guard.past, self.history, self.source)
