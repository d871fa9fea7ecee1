"""Reads stored data: the calls of a default journal, for the strict judge."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from types import FunctionType, MethodType
from typing import Any, Final

from agentnode.base.ports import JournalEntry, JournalWrite
from agentnode.errors import PermanentError
from agentnode.interpreter.functions import place_of
from agentnode.replay.execution.branches import THREAD, Origin
from agentnode.replay.execution.pacing import pause_loading
from agentnode.replay.execution.run import Run
from agentnode.replay.execution.scope import Scope, current_step
from agentnode.replay.journal.arguments import captured_mark, has_own_key
from agentnode.replay.journal.call import Call, Kind, name_of, step_of
from agentnode.replay.journal.functions import captured_values, inner_function, is_of_application
from agentnode.replay.journal.history import Aside, History
from agentnode.replay.journal.marks import (
    ATOMIC,
    PAID,
    PROGRAM_STAMP,
    UNNAMED,
    Hints,
    Marks,
    hints_text,
    marks_in,
    scope_mark,
)
from agentnode.replay.journal.slots import Slot, shortened
from agentnode.replay.reader.bindings import Bindings
from agentnode.replay.reader.hints import Describer, HintedBranches
from agentnode.replay.reader.keys import Keys
from agentnode.replay.reader.parts import ReaderChecks, ReaderFailures, ReaderParking
from agentnode.replay.reader.past import READER, DefaultPast, handled_children, id_in
from agentnode.replay.reader.slots import Slots
from agentnode.replay.strict.gate import Visit
from agentnode.replay.strict.judge import Judge, Record, Standing
from agentnode.replay.strict.nodes import CurrentNode
from agentnode.replay.strict.records import LATE, Stored, is_follow_up, name_and_data
from agentnode.replay.strict.rules.matching import StrictRules
from agentnode.replay.strict.rules.threads import ThreadChecks

# New entries have no digests of bytecode. This stamp says that an unknown version of Python wrote
# them, so a worker of 0.9.0 pairs them by their other hints.
_FLAGS: Final = f"{UNNAMED}{PROGRAM_STAMP}0000"
_MAX_FUNCTION_CHARS: Final = 100


class ReaderRules(StrictRules):
    """With `has_legacy_journal`, the SDK and its adapters make the calls that they made before."""

    has_legacy_journal = True
    branches: HintedBranches
    parking: ReaderParking
    checks: ReaderChecks

    def __init__(self, run: Run, source: str, handler: object) -> None:
        super().__init__(run, source, handler)
        run, self._describer = self._run, Describer()
        self.branches = branches = HintedBranches(run.held.claim.task_id, self._describer)
        self.history = History()
        self._past = DefaultPast((), self.history, None, self.source)
        self.parking = parking = ReaderParking(run, branches, self._past, self._answers)
        self.gate = parking.gate
        self.failures = ReaderFailures(run, branches, parking, self._answers, self._visits)
        self.checks = ReaderChecks(run, self.application, self._visits, parking)
        self._threads = ThreadChecks(run, self.application, parking, self.checks)
        self.keys = Keys(self.history, self.checks.shared, parking.refuse_now)
        self._slots = Slots(self.history, (), "", branches.started)
        self._bindings = Bindings(self.application, self.checks.shared, ())

    def in_force(self, entries: list[JournalEntry]) -> list[JournalEntry]:
        return entries

    async def load(self, entries: Sequence[JournalEntry]) -> None:
        left = self._run.held.claim.handover
        await pause_loading(entries)
        self.gate.past = self._past = past = DefaultPast(entries, self.history, left, self.source)
        wait_key = "" if left is None else left.wait_key
        kept = past.kept_pairs()
        recorded = [(one.address, one) for one in past.slots.values()] + (kept or [])
        self._slots = Slots(self.history, recorded, wait_key, self.branches.started)
        self._bindings = Bindings(self.application, self.checks.shared, past.stamps)
        self._run.handled_children = handled_children(entries)
        if kept is None:
            self.parking.refuse("an operator has given one of its calls the outcome of another")
        await pause_loading(entries)

    def free(self) -> None:
        super().free()
        self._describer.free()
        self.keys.free()

    # ---- identities

    def origin(self, scope: Scope | None) -> Origin:
        origin = super().origin(scope)
        branch = origin.thread or self.branches.running()
        is_cleanup = origin.handling is not None or (branch.cleanup and branch.hint != THREAD)
        return origin._replace(branch=branch.hint, cleanup=is_cleanup)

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
        """A thread's plain arguments are part of the identity, and its objects are a hint."""
        plain, objects = [], []
        for argument in arguments:
            try:
                plain.append(step_of(function, [argument]).identity)
            except PermanentError:
                objects.append(argument)
        bound = MethodType(function, Describer().values(objects)) if objects else function
        return step_of(bound, plain, scope=inside)

    def identify(self, call: Call) -> Call:
        if call.named:
            return self.keys.distinct(call) if has_own_key(call) else call
        is_recorded = call.former and shortened(call.former) in self.history.identities
        return call._replace(identity=call.former) if is_recorded else call

    def _hints(self, call: Call, origin: Origin) -> Hints:
        values = call.target or self._captured_mark(call)
        marks = Marks(
            scope=scope_mark(origin.inside),
            checkpoint=self.checks.checkpoint,
            source=self.source,
            code=READER,
            flags=ATOMIC * bool(call.perform) + _FLAGS,
            values=values,
            function=name_of(call.function)[:_MAX_FUNCTION_CHARS]
            if call.named and call.kind is not Kind.WAIT
            else "",
        )
        if call.kind is Kind.WAIT:
            marks = marks._replace(scope="")
        role = LATE if self.parking.has_result else "x" * origin.cleanup
        return Hints("", origin.branch, "", self._describer.state_of(call), role, str(marks))

    def _captured_mark(self, call: Call) -> str:
        is_closure = type(inner_function(call.function)) is FunctionType and is_of_application(call)
        return captured_mark(captured_values(call.function, self.checks.shared)) * is_closure

    # ---- matching

    def count(self, call: Call, origin: Origin) -> Slot:
        branches, is_wait = self.branches, call.kind is Kind.WAIT
        task = None if self._run.in_threads else asyncio.current_task()
        caller = origin.thread or (branches.root if branches.is_sequential else branches.of(task))
        if self._answers.unanswered and not (call.named and is_follow_up(call.identity)):
            inside = "" if is_wait else origin.inside
            self._answers.answer(inside, caller, branches.events, origin.handling)
        slot = self._named_slot(call, origin) if call.named else self._unnamed_slot(call, origin)
        scope = "" if is_wait else scope_mark(origin.inside)
        last = self.failures.last_observed.get(scope)
        self._visits[slot] = visit = Visit(call, slot, origin, caller, task, scope, last)
        self._match(visit)
        self._visits[visit.slot] = self._visits.pop(slot)
        self._look_for_enclosed()
        return visit.slot

    def _named_slot(self, call: Call, origin: Origin) -> Slot:
        slot = self._slots.of_named(call)
        is_in_adapter = origin.scope is not None and not is_of_application(origin.scope.call)
        if has_own_key(call) and not is_in_adapter:  # a framework may skip the others
            slot.hints = self._hints(call, origin)
        return slot

    def _unnamed_slot(self, call: Call, origin: Origin) -> Slot:
        if call.identity.startswith("<lambda>"):
            self._check_lambda(call, origin)
        own = self._hints(call, origin)
        fits = self._bindings.test_for(call, own, self._slots.states_of(call))
        slot = self._slots.of_unnamed(call, own, fits)
        found = slot.failure or self.history.outcome(slot)
        is_abandoned = found is not None and self.history.is_abandoned(found.position)
        if is_abandoned and bool(slot.address.hints.cleanup) != origin.cleanup:
            self._refuse(
                origin,
                f"{call} equals a call of a failed attempt, and the journal does not show whether"
                " it is the same call",
            )
        return slot

    def _check_lambda(self, call: Call, origin: Origin) -> None:
        """A step that is running may finish, because its replay will skip the lambda."""
        if origin.scope is None or self._slots.states_of(call):
            file, line = place_of(inner_function(call.function))
            self._refuse(
                origin,
                f"the lambda at {file.rpartition('/')[2]}:{line} has no key by which a replay could"
                " recognize its step",
            )

    def _refuse(self, origin: Origin, what: str) -> None:
        """Keep a call from proceeding. `admit` parks only the handler's own calls."""
        (self.parking.refuse if origin.scope is None else self.parking.refuse_now)(what)

    def _match(self, visit: Visit) -> None:
        call, slot, past = visit.call, visit.slot, self._past
        name, data = name_and_data(slot.address)
        visit.id, visit.name = id_in(slot.address, slot.address.counts[-1]), f"{call.kind} {name}"
        visit.branch, visit.function = visit.caller.hint, visit.caller.function
        visit.data = data if call.args and not call.named else ""
        if slot in past.repeats:
            self._repeating.setdefault(visit.caller, past.repeats[slot])
            self.parking.is_retry = True
        lineage = (self._repeating.get(one, 0) for one in visit.caller.lineage())
        visit.repeats = next(filter(None, lineage), 0)
        self.gate.enter(visit, id_in(slot.address._replace(identity=shortened(slot.key)), 0))
        if visit.record is None and (slot.failure or self.history.outcome(slot)):
            self.gate.leave(visit)  # its record is unscoped, or an earlier call has the same key
            visit.judge = None
        left = self._run.held.claim.handover
        if call.kind is Kind.WAIT and left is not None and left.wait_key == visit.slot.key:
            visit.slot.deadline_ms = left.wait_deadline_ms or visit.slot.deadline_ms

    # ---- records that need not be reached

    def _look_for_enclosed(self) -> None:
        """The caller has the run's lock."""
        if self._past.unscoped and self._run.in_threads:
            self._excuse_enclosed()
        elif self._past.unscoped and self._run.is_recording:
            self._run.order.when_quiet(self._excuse_with_lock)

    def _excuse_with_lock(self) -> None:
        if not self._threads.has_ended:
            with self._run.lock:
                self._excuse_enclosed()

    def _excuse_enclosed(self) -> None:
        """Skip the unscoped records that the replay waits for, while a step may enclose them."""
        judge, unscoped = self.gate.judge_of(""), self._past.unscoped
        while judge and (record := judge.awaited()) in unscoped and isinstance(record, Stored):
            if record.call or not any(_may_enclose(one, record) for one in self._visits.values()):
                return
            self._excuse(judge, record)

    def _excuse(self, judge: Judge, record: Record) -> None:
        self._past.unscoped.discard(record)
        self.gate.read(judge, record)
        record.standing, record.call = Standing.FREE, None

    def excuse_waits(self, is_own: Callable[[str], bool]) -> None:
        with self._run.lock:
            judge = self.gate.judge_of("")
            for record in self._past.records.get("", ()):
                address = record.slot.address
                is_meant = address.kind is Kind.WAIT and is_own(address.identity)
                if judge and is_meant and record.call is None:
                    self._excuse(judge, record)

    def unbind_step(self, current_node: CurrentNode) -> None:
        if (step := current_step()) is not None:
            self.gate.unbound.add(scope_mark(step.slot.scope))

    # ---- new entries

    def items_before(self, call: Call, slot: Slot, *, is_command: bool) -> list[JournalWrite]:
        items = self.checks.arguments.generated(call, slot) if call.generated else []
        is_new = not (slot.failure or self.history.outcome(slot))
        if is_command and is_new and slot.hints and Aside.CALL.key(slot) not in self.history.asides:
            items.append(Aside.CALL.item(slot, hints_text(slot.hints).encode()))
        return items

    def entry_marks(self, call: Call, slot: Slot) -> str:
        if slot.hints is None and (call.named or not slot.is_paid):
            return ""
        hints = slot.hints or Hints()
        marks = marks_in(hints.marks)
        marks = marks._replace(flags=PAID * slot.is_paid + marks.flags)
        return hints_text(hints._replace(marks=str(marks)))

    def describes_key_read(self, step: Scope) -> bool:
        return step.slot.hints is not None or not step.slot.address.named

    def leave(self, call: Call, slot: Slot) -> None:
        super().leave(call, slot)
        if call.named:
            self.keys.succeeded(call)

    def close(self, visit: Visit) -> None:
        if visit.record is not None:
            self._past.unscoped.discard(visit.record)
        super().close(visit)
        self._look_for_enclosed()


def _may_enclose(visit: Visit, record: Stored) -> bool:
    """A new step may be one that was interrupted. But it may also be a changed call, which must not
    run again, so it excuses only the calls with a key."""
    call = visit.call
    is_step = call.kind is not Kind.WAIT and not (call.internal or visit.scope)
    return is_step and (visit.record is not None or record.slot.address.named)
