"""A run under the strict rules."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import json
import random
import sys
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import cached_property
from types import FunctionType
from typing import Any, Final, NoReturn

from agentnode.base.held import HeldTask
from agentnode.base.outcome import (
    Done,
    Failed,
    HeldBackError,
    Outcome,
    Restarted,
    Unhandled,
    bounded,
)
from agentnode.base.ports import JournalEntry, JournalState, JournalWrite
from agentnode.base.services import ContextServices
from agentnode.errors import PermanentError, ReplayError, TaskCancelledError, TaskSuspended
from agentnode.replay import timeouts
from agentnode.replay.branches import Origin
from agentnode.replay.calls import Call, Kind
from agentnode.replay.functions import inner_function, is_of_application
from agentnode.replay.history import Aside, History, failure_id
from agentnode.replay.marks import Hints, Marks, hints_text, scope_in, scope_mark
from agentnode.replay.outcomes import exact_round_trip, lost_fields
from agentnode.replay.raised import child_in
from agentnode.replay.run import PARKED, Expired, Run
from agentnode.replay.scope import Given, Scope, current_step
from agentnode.replay.slots import Slot
from agentnode.replay.strict import parking
from agentnode.replay.strict.answers import Answers, Failure
from agentnode.replay.strict.branches import NumberedBranches
from agentnode.replay.strict.changes import Watch
from agentnode.replay.strict.effects import EffectKeys
from agentnode.replay.strict.gate import Gate, Visit
from agentnode.replay.strict.identity import Counts, Identities
from agentnode.replay.strict.judge import Difference, Record, Standing
from agentnode.replay.strict.nodes import CurrentNode, Nodes
from agentnode.replay.strict.parking import Change
from agentnode.replay.strict.records import (
    ANSWER,
    LATE,
    Past,
    Remark,
    Stored,
    id_of,
    is_follow_up,
    name_and_data,
)
from agentnode.replay.strict.revoking import Revocations
from coord.client.journal_types import PARKED_KEY, STRICT_HINT

STRICT_LEVEL: Final = 11
_MAX_STALLS: Final = 6  # for one record, after which the run parks
_UNCHANGED: Final = (str, int, bool, bytes)  # by a round trip
_SDK: Final = ("agentnode.", "coord.", "asyncio.", "contextlib")
_VARIES: Final = (
    "the handler uses {what} outside a step, and also has durable calls or durable output. That"
    " differs in a replay, which could take another path than the run did. Use it inside a step"
)
_CHECKPOINT: Final = "a checkpoint"
_REACTION_S: Final = 0.002  # lets a thread take a lock before the next one gets its outcome
_OUTLAST_S: Final = 300  # how long a failed attempt waits for its running steps
_FINAL: Final = (
    "The failure of {call} is final, because the handler made another durable call after it, so a"
    " retry would only replay it. To try the step again before the handler sees a failure, put it"
    " in `with ctx.retrying(Retry(...)):`. To run it again now, undo any compensation, and use"
    " `coord task retry {task} --from STEP`."
)


class StrictRun(Run):
    """`application` is the package of the handler, whose classes are not those of a library."""

    is_strict = True
    branches: NumberedBranches

    def __init__(
        self, held: HeldTask, services: ContextServices, source: str = "", application: str = ""
    ) -> None:
        branches = NumberedBranches(held.claim.task_id)
        super().__init__(held, services, branches, History(is_exact=True), source)
        self.change: Change | None = None
        self._identities = Identities(application, self.history, self.reject)
        self._counts = Counts(self.history)
        self._answers = Answers()
        self._visits: dict[Slot, Visit] = {}
        self._last_observed: dict[str, Slot] = {}  # by scope
        self._repeating: dict[object, int] = {}  # by branch: see `Call.repeats`
        self._cancellations: dict[Slot, dict[str, Any]] = {}
        self._revocations = Revocations((), source)
        self._cut_short: set[Slot] = set()  # steps whose inner calls the end of the run has stopped
        self._stalled: Record | None = None
        self._has_calls = self._has_result = False
        self._varies = ""  # why the handler may make no durable call
        self.gate = Gate(self, Past((), self.history, None, source), self._lock)

    @cached_property
    def _effect_keys(self) -> EffectKeys:
        return EffectKeys(self.gate.past.effects)

    @cached_property
    def _nodes(self) -> Nodes:
        return Nodes(self.history)

    def _in_force(self, entries: list[JournalEntry]) -> list[JournalEntry]:
        self._revocations = Revocations(entries, self.source)
        return [one for one in entries if not self._revocations.ignores(one)]

    async def _loaded(self, entries: Sequence[JournalEntry]) -> None:
        claim = self.held.claim
        if claim.feature_level < STRICT_LEVEL and self.services.hold is None:
            raise HeldBackError(
                f"strict=True needs feature level {STRICT_LEVEL}, and the cluster is below it:"
                " upgrade every node, then run `coord cluster level raise`"
            )
        if claim.handover is not None:
            self.gate.past = Past(entries, self.history, claim.handover, self.source)
            self._counts = Counts(self.history)
            self._has_calls = any(self.gate.past.records.values())

    # ---- mistakes that a replay would pay for

    def reject(self, text: str, site: str = "") -> NoReturn:
        """End the task with a ReplayError, even if the handler catches it."""
        self.break_with(ReplayError(f"{text} (at {site})" if site else text))

    def doubt(self, subject: str, text: str) -> None:
        self.reject(text)

    def read_checkpoint(self) -> bytes:
        self.uses_claim(_CHECKPOINT)
        return self.held.claim.checkpoint

    def save_checkpoint(self, data: bytes) -> None:
        self.uses_claim(_CHECKPOINT)
        self.held.report(checkpoint=data)

    def uses_claim(self, what: str) -> None:
        if not self.is_in_step() and (self.is_in_handler or what == _CHECKPOINT):
            remedy = ", or start each round with ctx.restart" * (what == _CHECKPOINT)
            self._varies = _VARIES.format(what=what) + remedy
            if self._has_calls or self.output is not None:
                self.reject(self._varies)

    def round_trip(self, call: Call, value: object) -> tuple[bytes, Any]:
        if call.returns is Any and type(value) not in _UNCHANGED and is_of_application(call):
            return exact_round_trip(call, value)
        return call.round_trip(value)

    def unusable(self, call: Call, error: PermanentError) -> NoReturn:
        self.reject(str(error), self._site_of(call))

    def lost_fields(self, outcome: bytes, returns: Any) -> list[str]:
        return lost_fields(outcome, returns)

    def given_to(self, call: Call, slot: Slot) -> Given | None:
        data = call.data
        is_plain = type(function := call.function) is FunctionType and not function.__closure__
        if data is None or (is_plain and not data.is_mutable) or not is_of_application(call):
            return None
        is_alone = self.branches.is_sequential and self._visits[slot].judge is None
        return Watch(call, self._identities.application, self._changed, is_alone=is_alone)

    def _changed(self, call: Call, slot: Slot, what: str) -> Sequence[JournalWrite]:
        """An effect has happened, so its outcome is recorded together with the mistake."""
        text = (
            f"{call} changed {what}. A replay does not run it, so the change would be lost. Return"
            " the new value and apply it in the handler, or keep state that does not belong to the"
            " run in a global variable, and reach it from a module-level function instead of"
            " passing or binding it. Do that also for a shared object that another run may change"
        )
        if self.branches.has_other_threads:
            text += ". If another thread has changed it meanwhile, give the call a copy"
        if call.kind is not Kind.EFFECT:
            self.reject(text, self._site_of(call))
        with contextlib.suppress(ReplayError):
            self.reject(text, self._site_of(call))
        return [Aside.CHANGES.item(slot, json.dumps([text, self.source]).encode())]

    def recorded_changes(
        self, call: Call, slot: Slot, entry: JournalEntry
    ) -> Callable[[], str] | None:
        found = self.history.asides.get(Aside.CHANGES.key(slot)) if self.history.asides else None
        if found is None:
            return None
        text, source = json.loads(found.outcome)
        reason = f"{call} changed its data when it ran. --keep continues without that change"

        def problem() -> str:
            if source == self.source and not self.is_kept(reason):
                self.reject(text, self._site_of(call))
            return "" if self.is_kept(reason) else reason

        return problem

    def _site_of(self, call: Call) -> str:
        return next((one.origin.site for one in [*self._visits.values()] if one.call is call), "")

    # ---- calls

    def _origin(self, scope: Scope | None, function: object) -> Origin:
        frame = sys._getframe(2)
        while frame.f_back is not None and _is_sdk(frame.f_globals.get("__name__")):
            frame = frame.f_back
        handling = sys.exception()
        return Origin(
            site=f"{frame.f_code.co_filename.rpartition('/')[2]}:{frame.f_lineno}",
            scope=scope,
            inside="" if scope is None else scope.slot.scope,
            handling=handling,
            thread=self.branches.calling() if self.in_threads else None,
        )

    def step_of(
        self,
        function: Callable[..., Any] | None,
        args: Sequence[Any],
        kwargs: Mapping[str, Any],
        key: str | None,
        inside: str,
    ) -> Call:
        call = self._identities.step(function, args, kwargs, key, inside)
        if key is None and call.identity.startswith("<lambda>"):
            self._refuse_lambda(call.function)
        return call

    def _refuse_lambda(self, function: Any) -> NoReturn:
        """Nothing has run under a wrong identity yet, so the run can wait for corrected code."""
        code = inner_function(function).__code__
        reason = (
            f"the lambda at {code.co_filename.rpartition('/')[2]}:{code.co_firstlineno} has no name"
            " by which a replay could recognize its step. Give the call a key, as in"
            ' ctx.step(lambda: ..., key="fetch"), or pass a named function'
        )
        if self.held.claim.task_id == "local":
            self.reject(reason)
        self._halt(Change(reason))
        raise self.suspension()

    def identify(self, call: Call) -> Call:
        if call.kind is Kind.STEP:
            step = current_step() if self.gate.unbound else None
            return call if step is None else self._nodes.identify(call, step.slot.scope)
        call = self._identities.other(call)
        if call.kind is Kind.EFFECT and self._effect_keys.is_reused(call):
            self.reject(
                f"the key of {call} already belongs to an effect with another function or other"
                " data, so this one did not run. Give each effect its own key, such as"
                f' f"{call.identity[:40]}-{{order.id}}"'
            )
        return call

    def check(self) -> None:
        """After a failed attempt, a branch that it has left behind could answer a failure that the
        retry repeats."""
        if self.mistakes or not self.is_recording:
            if not self._has_result and (step := current_step()) is not None:
                self._cut_short.add(step.slot)
            super().check()
            if self.has_ended and not self._has_result:
                raise self._left_behind()

    def _count(self, call: Call, origin: Origin) -> Slot:
        if self._varies:
            self.reject(self._varies, origin.site)
        self._has_calls = True
        branches = self.branches
        caller, inside = origin.thread or branches.calling(), origin.inside
        scope = "" if call.kind is Kind.WAIT else scope_mark(inside)
        is_answer = bool(self._answers.unanswered) and (
            not (call.named and is_follow_up(call.identity))
            and self._answers.answer(
                "" if call.kind is Kind.WAIT else inside, caller, branches.events, origin.handling
            )
        )
        role = LATE if self._has_result else ANSWER if is_answer else ""
        state = call.data.digest if call.kind is Kind.EFFECT else call.node
        hints = _hints(caller.began_at, caller.function, caller.hint, state, role, scope)
        slot = (self._nodes if call.node else self._counts).slot_of(call, hints)
        if call.node and (reason := self._nodes.objection(call, slot)) and not self.is_kept(reason):
            self._halt(Change(reason))
            raise self.suspension()
        visit = Visit(
            id="",  # only a judge needs these
            name="",
            branch=caller.hint,
            call=call,
            slot=slot,
            origin=origin,
            caller=caller,
            task=None if self.in_threads else asyncio.current_task(),
            scope=scope,
            began_after=self._last_observed.get(scope),
        )
        if self.gate.past.records:
            self._match(visit)
        if call.kind is Kind.STEP and not call.named and (inside or self._answers):
            visit.slot.alias = self._alias_of(visit)
        self._visits[visit.slot] = visit
        return visit.slot

    def _match(self, visit: Visit) -> None:
        call, slot, past = visit.call, visit.slot, self.gate.past
        name, data = name_and_data(slot.address)
        visit.id, visit.name = id_of(slot.address, slot.address.counts[-1]), f"{call.kind} {name}"
        visit.function = visit.caller.function
        visit.data = data if call.data is not None and call.data.values else ""
        if slot in past.repeats:
            self._repeating.setdefault(visit.caller, past.repeats[slot])
        if self._repeating:
            lineage = (self._repeating.get(one, 0) for one in visit.caller.lineage())
            visit.repeats = next(filter(None, lineage), 0)
        plain_id = id_of(slot.address, 0)
        self.gate.enter(visit, *[plain_id] * call.named)
        is_equal = call.kind is not Kind.EFFECT or not self._effect_keys.other_entry(call)
        if visit.record is None and call.named and is_equal and self.history.outcome(slot):
            self.gate.leave(visit)  # it shares the outcome of an earlier call, and has no record
            visit.judge = None
        left = self.held.claim.handover
        if call.kind is Kind.WAIT and left is not None and left.wait_key == visit.slot.key:
            visit.slot.deadline_ms = left.wait_deadline_ms or visit.slot.deadline_ms

    def _alias_of(self, visit: Visit) -> str:
        """Return the name behind a step's idempotency key. The calls inside a step that is tried
        again get the same keys too, so the name includes that of the enclosing step."""
        call, outer = visit.call, visit.origin.scope
        failed = self._answers.replaced_by(call.identity, visit.caller, self.branches.events)
        if failed is not None:
            return failed.alias or failed.scope
        if outer is None or call.node:
            return ""
        address = visit.slot.address
        own = f"{name_and_data(address)[0]}:{call.data.digest}#{address.counts[-1]}"
        return f"{outer.slot.alias or outer.slot.scope}/{own}"

    def enter(self, call: Call, slot: Slot, origin: Origin, commits: bool) -> Visit:
        return self._visits[slot]

    def must_admit(self, visit: Visit) -> bool:
        if self.change or (visit.call.kind is Kind.EFFECT and self._objection_to(visit)):
            return True
        if visit.judge is None:
            return False
        with self._lock:
            return visit.slot.cancelled or not self.gate.is_open_for(visit)

    async def admit(self, visit: Visit) -> None:
        first_slot = visit.slot
        if visit.judge is not None:
            await self._hold(visit)
            self._visits[visit.slot] = self._visits.pop(first_slot)
        self.check()
        if visit.slot.cancelled:
            self.order.when_quiet(functools.partial(self._fire_timeouts, visit))
            await self.gate.wait(visit)
            raise self._left_behind()
        if visit.call.kind is Kind.EFFECT and (reason := self._objection_to(visit)):
            self.note_change(reason)
        if self.change and (visit.origin.scope is None or visit.call.kind is Kind.EFFECT):
            await self.park(visit.origin)

    async def _hold(self, visit: Visit) -> None:
        """A call keeps its place through the cancellations that it has absorbed before. The handler
        cannot cancel an atomic step that may have committed."""
        while True:
            try:
                return await self.gate.hold(visit)
            except asyncio.CancelledError:
                is_atomic = visit.call.perform and visit.record and not visit.slot.failure
                if not (self.is_recording and (is_atomic or visit.slot.absorbs)):
                    raise
                visit.slot.absorbs = max(0, visit.slot.absorbs - 1)

    def _objection_to(self, visit: Visit) -> str:
        reason = "" if visit.record else self._effect_keys.objection(visit.call)
        return "" if self.is_kept(reason) else reason

    def items_before(self, call: Call, slot: Slot, *, is_command: bool) -> list[JournalWrite]:
        items, outer = [], self._visits[slot].origin.scope
        enclosing = self.gate.past.enclosing
        if outer is not None and not outer.slot.address.named and outer.slot not in enclosing:
            enclosing[outer.slot] = 0
            items.append(self.gate.remark(Remark.ENCLOSES, outer.slot.address.key()))
        entry = self._effect_keys.other_entry(call) if call.kind is Kind.EFFECT else None
        if entry is not None and entry.state is JournalState.EFFECT_NOT_DONE and not slot.failure:
            marks = [call.identity, hints_text(slot.address.hints)]
            items.append(self.gate.remark(Remark.BEGUN, marks))
        return items

    def entry_marks(self, call: Call, slot: Slot) -> str:
        return hints_text(slot.address.hints) if call.named else ""

    def describes_key_read(self, step: Scope) -> bool:
        return True

    def leave(self, call: Call, slot: Slot, commits: bool) -> None:
        is_threaded = self.branches.has_other_threads and threading.get_ident() != self._thread
        (visit := self._visits[slot]).has_value = True
        if is_threaded and visit.is_replayed:
            time.sleep(_REACTION_S)
        if call.kind is Kind.EFFECT:
            self._effect_keys.ended(call, None)
            if slot.key != call.identity and (found := self.history.outcome(slot)):
                self.history.outcomes[Kind.EFFECT, call.identity] = found  # an operator has kept it
        if self._answers.unanswered:
            with self._lock:
                self._answers.leave(slot.scope)

    def _close(self, visit: Visit) -> None:
        self._visits.pop(visit.slot, None)
        if not (visit.has_value or visit.origin.scope is None or self.is_recording):
            self._cut_short.add(visit.origin.scope.slot)
        self.branches.events += 1
        is_shared = visit.call.named and visit.slot.address.counts[-1] > 1 and not visit.record
        if not (is_shared or (visit.record and visit.record.standing is Standing.FREE)):
            self._last_observed[visit.scope] = visit.slot
        if visit.judge is not None and self.is_recording:
            self.gate.leave(visit)

    def is_behind(self) -> bool:
        step = current_step()
        with self._lock:
            judge = self.gate.judge_of("" if step is None else scope_mark(step.slot.scope))
            return judge is not None and judge.is_behind

    def unbind_step(self, current_node: CurrentNode) -> None:
        """Let the calls inside the running step be skipped, because a framework resumes there at a
        checkpoint of its own. See `agentnode.replay.strict.nodes`."""
        if (step := current_step()) is not None:
            self._nodes.finders[step.slot.scope] = current_node
            self._identities.resumable.add(step.slot.scope)
            self.gate.unbound.add(scope_mark(step.slot.scope))

    def read_directly(self, key: str) -> None:
        """Note that an adapter takes a recorded outcome from the journal, without a call."""
        with self._lock:
            for scope, records in self.gate.past.records.items():
                for record in records:
                    is_meant = record.slot.key == key or record.name == f"{Kind.STEP} {key}"
                    if is_meant and (judge := self.gate.judge_of(scope)):
                        self.gate.read(judge, record)

    def returned(self, slot: Slot) -> None:
        """The outcome of a step is a result, so it needs all records inside the step. It does not
        count if the step has caught the exception with which the run was ending."""
        if slot in self._cut_short:
            raise self.suspension() if self.is_suspended else self._left_behind()
        if self.gate.past.records:
            with self._lock:
                judge = self.gate.judge_of(scope_mark(slot.scope))
                record = None if judge is None else next(judge.unreached(), None)
                if judge is not None and record is not None:
                    self.differs(judge.difference(record))
                    raise self.suspension()

    # ---- failures and cancellations

    def raising(self, slot: Slot, error: BaseException) -> None:
        super().raising(slot, error)
        if (visit := self._visits.get(slot)) is not None:
            with self._lock:
                self._failure_of(visit).error = error
            if visit.call.kind is Kind.EFFECT:
                self._effect_keys.ended(visit.call, error)

    def _failure_of(self, visit: Visit) -> Failure:
        inside = "" if visit.call.kind is Kind.WAIT else visit.origin.inside
        failure = Failure(visit.slot, inside, visit.caller, visit.task, self.branches.events + 1)
        failure = self._answers.add(failure, visit.call.identity)
        if visit.slot.failure and visit.slot.failure.position < self._revocations.final_before:
            self._answers.settle(failure)
        return failure

    def causes_of(self, slot: Slot, error: BaseException | None) -> list[str]:
        """The failures inside a step are repeated with it, unless it has answered them."""
        with self._lock:
            inner = self._repeatable(self._answers.leave(slot.scope))
        return [failure_id(key) for key in inner]

    def _repeatable(self, slots: Sequence[Slot]) -> list[str]:
        """Return the keys of these failures, unless an unreached record may answer them."""
        keys = []
        for slot in slots:
            judge = self.gate.judge_of(scope_in(slot.address.hints))
            if slot.failure and not (judge and any(one.is_answer for one in judge.unreached())):
                keys.append(slot.failure.entry.stored_key)
        return keys

    async def admit_cancellation(
        self, visit: Visit, origin: Origin, expired: Expired, slot: Slot
    ) -> None:
        """A cancellation is an outcome too. A timeout that fires while earlier outcomes remain
        shows that this replay is slower than the run was."""
        last = self._last_observed.get(visit.scope)
        after, began_after = "" if last is None else last.scope, visit.began_after is last
        self._cancellations[visit.slot] = {"after": after, "began_after": began_after}
        self.branches.events += 1
        self._failure_of(visit).event = self.branches.events
        if (judge := visit.judge) is None or not judge.is_behind:
            return
        head = judge.next or judge.awaited()
        if head is not None and not head.is_cancellation and await expired():
            self.stalls(head)
        self.gate.cancel(visit)
        while self.is_recording and not self.gate.is_open_for(visit):
            with contextlib.suppress(asyncio.CancelledError):
                await self.gate.hold(visit)
                break
        if self.is_suspended:
            raise self.suspension()

    def describe_cancellation(
        self, slot: Slot, timers: Sequence[str], expired: Sequence[str]
    ) -> dict[str, Any]:
        """`after` is the last call that the handler had observed, and `began_after` says whether
        the cancelled call began after that. Timeouts are numbered from the outermost, because their
        names depend on the version of Python."""
        order = timeouts.outermost_first({*timers, *expired})
        return {
            **self._cancellations.pop(slot),
            "expired": sorted({order.index(one) for one in expired}),
            "caused_by": self.causes_of(slot, None),
        }

    def _fire_timeouts(self, visit: Visit) -> None:
        if visit.turn is None or visit.slot.failure is None:
            return  # the handler has already cancelled it
        timers = timeouts.enclosing(visit.caller)
        order = timeouts.outermost_first(timers)
        for at in json.loads(visit.slot.failure.entry.outcome)["expired"]:
            if at < len(order) and not timers[order[at]].expired():
                timers[order[at]].reschedule(asyncio.get_running_loop().time())

    async def _outlast_steps(self) -> None:
        """`gather` leaves its other steps running when one fails. Wait until their outcomes are
        recorded, or the next attempt would run them again, possibly at the same time."""
        waited_s = 0.0
        while self._visits and self.held.cancel_reason is None and waited_s < _OUTLAST_S:
            await asyncio.sleep(pause_s := min(max(waited_s / 4, 0.001), 1))
            waited_s += pause_s
        for visit in [*self._visits.values()]:
            self._cut_short.add(visit.slot)
            if visit.task is not None:
                visit.task.cancel()

    async def _after_failure(self, outcome: Outcome) -> Outcome:
        await self._outlast_steps()
        if not self._answers or self._escaped is None:
            return outcome
        if self.held.cancel_reason is not None:  # as after a crash, every failure replays
            return outcome
        await self.journal.drained()  # the handler may have cancelled a call without awaiting it
        if keys := self._repeatable(list(self._answers.unanswered)):
            answered = (one.failure for one in self.history.failures.values())
            children = (child_in(one.entry.stored_key) for one in answered if one is not None)
            self.raised.acted_on = set(filter(None, children)).difference(map(child_in, keys))
            return await self._retry_with(keys, outcome)
        final = next(self._answers.final_causes(self._escaped), None)
        if final is None or final.slot.failure is None or not isinstance(outcome, Failed):
            return outcome
        return replace(outcome, error=self._final(outcome.error, final.slot), retryable=False)

    def _final(self, error: str, slot: Slot) -> str:
        assert slot.failure is not None
        name, _ = name_and_data(slot.address)
        call, task_id = f"{slot.address.kind} {name!r}", self.held.claim.task_id
        text = _FINAL.format(call=call, task=task_id)
        return f"{bounded(error, 7_000)}\n{text}"

    # ---- parking

    @property
    def parks_on_change(self) -> bool:
        return any(self.gate.past.records.values())

    @property
    def is_parked(self) -> bool:
        return self.change is not None or self._stalled is not None

    def is_kept(self, reason: str) -> bool:
        return reason in self.gate.past.kept_reasons

    def was_parked(self, reason: str) -> bool:
        return (self.gate.past.parked or {}).get("reason") == reason

    def note_change(self, reason: str, entry: JournalEntry | None = None) -> None:
        records = (one for scope in self.gate.past.records.values() for one in scope)
        first = next((one for one in records if entry and one.number == entry.number), None)
        self.change = self.change or Change(reason, first)

    def differs(self, difference: Difference) -> None:
        """Park the run."""
        self._halt(parking.change_of(difference, is_retry=bool(self._repeating)))

    def stalls(self, record: Record) -> None:
        """Unwind the handler, so that it is replayed later. That frees what its branches hold."""
        assert isinstance(record, Stored)
        if self.gate.past.stalls[record.id] < _MAX_STALLS:
            self._stalled = self._stalled or record
            self._halt(None)
            return
        reason = (
            f"{_MAX_STALLS + 1} replays have not reached {record}, because a branch kept awaiting"
            " something other than a durable call, or a timeout fired first. If the code has"
            " changed, or allows less concurrency, roll back. Otherwise move that wait into a step."
            " --keep lets the handler observe the recorded outcomes in another order"
        )
        self._halt(Change(reason, record, is_about_order=True))

    def _halt(self, change: Change | None) -> None:
        if not self.is_suspended:
            self.change, self._suspended_for = self.change or change, PARKED
            self.services.loop.call_soon_threadsafe(self._unwind_soon)

    def _stop(self, error: Callable[[], BaseException]) -> None:
        super()._stop(error)
        self.gate.close(None if self._has_result and not self.is_parked else error)

    async def _before_closing(self, outcome: Outcome) -> None:
        if not self.is_recording:
            return
        if isinstance(outcome, Done | Restarted):
            self._unwind = lambda: None
            with contextlib.suppress(TaskSuspended, TaskCancelledError, PermanentError):
                await self.gate.finish()
                self._has_result = True
        elif isinstance(outcome, Failed):
            self._check_failure(outcome)

    def _check_failure(self, outcome: Failed) -> None:
        """An exception that is not recorded may pass. But the task must not die on a path that the
        run did not take."""
        claim, judge = self.held.claim, self.gate.judge_of("")
        unreached = [] if judge is None else list(judge.unreached())
        is_last = claim.attempt - claim.lost_leases >= claim.max_attempts or not outcome.retryable
        if self._escaped is not None and not self._answers.unanswered:
            is_last |= any(self._answers.final_causes(self._escaped))
        is_recorded = self._escaped is not None and bool(self.raised.keys_in(self._escaped))
        for record in unreached:
            if (record.is_answer and is_recorded) or is_last:
                assert isinstance(record, Stored)
                raised = outcome.error.partition("\n")[0][:300]
                reason = f"the handler raises {raised}, but the run had continued to {record}"
                self.change = Change(f"{reason}. Roll back, or fix the code", record)
                return

    def note_of(self) -> dict[str, Any] | None:
        return self.change and parking.note_of(self.change, self.gate.past, self.source)

    def _revocation(self) -> list[object] | None:
        """A replayed failure would hide a difference inside its step, and cannot take back the
        retry of a failed child."""
        past = self.gate.past
        if self.change is None or self.gate.has_continued or self.services.hold is not None:
            return None
        has_children = any(is_follow_up(one.address.identity) for one in past.repeats)
        is_at_top = self.change.first in past.records.get("", ())
        may_begin = bool(self._repeating) and is_at_top and not has_children
        return self._revocations.in_place_of_parking(past, may_begin=may_begin)

    async def _parking(self, outcome: Outcome) -> Unhandled | None:
        if (trial := self._revocation()) is not None:
            await self._write(self.gate.remark(Remark.REVOKED, trial))
            return Unhandled("the retry does not reach the run's records", delay_ms=1)
        if (note := self.note_of()) is not None:
            key = f"{PARKED_KEY}{self.held.claim.fencing_token}"
            if note != self.gate.past.parked:
                await self._write(JournalWrite(JournalState.STEP, key, json.dumps(note).encode()))
            return Unhandled(bounded(note["reason"]), changed=True)
        if (record := self._stalled) is None:
            return None
        await self._write(self.gate.remark(Remark.STALLED, record.id))
        # Replays that hold each other's permits must not return together.
        delay_ms = random.randint(1_000, 5_000) * (1 + self.gate.past.stalls[record.id])
        reason = f"the replay has waited too long for a branch to reach {record}, and will restart"
        return Unhandled(reason, delay_ms=delay_ms)

    async def _write(self, item: JournalWrite) -> None:
        with contextlib.suppress(Exception):  # the run stops even if its journal is full
            await self.journal.write_in_order(item)

    def _free(self) -> None:
        super()._free()
        self._answers.clear()
        self._repeating.clear()


@functools.lru_cache(1_024)
def _is_sdk(module: object) -> bool:
    return str(module).startswith(_SDK)


@functools.lru_cache(1_024)
def _hints(began_at: int, function: str, branch: str, state: str, role: str, scope: str) -> Hints:
    marks = str(Marks(order="1" if branch else "", scope=scope))
    return Hints(f"{began_at or ''}{function}", branch, STRICT_HINT, state, role, marks)
