"""The strict rules: identifies each call, matches it with its record, and admits it."""

from __future__ import annotations

import asyncio
import functools
import sys
import threading
import time
import weakref
from collections.abc import Callable, Mapping, Sequence
from functools import cached_property
from typing import Any, Final, NoReturn

from agentnode.base.held import SourceCheck
from agentnode.base.ports import JournalEntry, JournalWrite
from agentnode.interpreter.functions import place_of
from agentnode.interpreter.stack import calling_site
from agentnode.replay.execution.branches import Branches, Origin
from agentnode.replay.execution.pacing import pause_loading
from agentnode.replay.execution.rules import Rules
from agentnode.replay.execution.run import Run
from agentnode.replay.execution.scope import Scope, current_step
from agentnode.replay.journal.call import Call, Kind
from agentnode.replay.journal.functions import inner_function, is_of_application
from agentnode.replay.journal.history import History
from agentnode.replay.journal.marks import Hints, Marks, hints_in, hints_text, marks_in, scope_mark
from agentnode.replay.journal.slots import Slot
from agentnode.replay.strict.answers import Answers
from agentnode.replay.strict.application import Application
from agentnode.replay.strict.data import OWNER, Reader, UnusableError
from agentnode.replay.strict.edits import Edits
from agentnode.replay.strict.gate import Visit
from agentnode.replay.strict.identity import Counts, Identities
from agentnode.replay.strict.judge import Standing
from agentnode.replay.strict.legacy import Iterables
from agentnode.replay.strict.model_requests import FOLLOWED, REPEATED, check_request
from agentnode.replay.strict.nodes import CurrentNode, Nodes
from agentnode.replay.strict.reasons import Change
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
from agentnode.replay.strict.rules.checks import StrictChecks
from agentnode.replay.strict.rules.failures import StrictFailures
from agentnode.replay.strict.rules.parking import StrictParking
from agentnode.replay.strict.rules.threads import ThreadChecks
from agentnode.replay.strict.sharing import Sharing
from coord.client.serializer.readers import on_iterable
from coord.common.journal_keys import STRICT_HINT

_STEP, _EFFECT, _WAIT = Kind.STEP, Kind.EFFECT, Kind.WAIT  # an enum's members are slow to look up
_MARKED_RUNS: Final = SourceCheck.MARKED_RUNS
_REACTION_S: Final = 0.002  # lets a thread take a lock before the next one gets its outcome


class StrictRules(Rules):
    """`handler` is the function that the run executes."""

    has_legacy_journal = False
    parking: StrictParking
    failures: StrictFailures
    checks: StrictChecks

    def __init__(self, run: Run, source: str, handler: object) -> None:
        run = weakref.proxy(run)  # collecting the cycles of finished runs would stall a busy worker
        self._run, self.source, self.application = run, source, Application(handler)
        self.branches = branches = Branches(run.held.claim.task_id, _digest_of)
        self.history = history = History(is_exact=True)
        self._visits: dict[Slot, Visit] = {}  # the open calls
        self._answers = answers = Answers()
        self.parking = StrictParking(run, branches, Past((), history, None, self.source), answers)
        self.gate = self.parking.gate
        self.failures = StrictFailures(run, branches, self.parking, answers, self._visits)
        self.checks = StrictChecks(run, self.application, self._visits)
        self._threads = ThreadChecks(run, self.application, self.parking, self.checks)
        self._identities = Identities(
            self.application, history, self.checks.reject, run.held.claim.is_spared
        )
        self._counts = Counts(history)
        self._sharing = Sharing(branches)
        self._repeating: dict[object, int] = {}  # by branch: see `Call.repeats`

    @cached_property
    def _nodes(self) -> Nodes:
        return Nodes(self.history)

    def in_force(self, entries: list[JournalEntry]) -> list[JournalEntry]:
        self.parking.revocations = Revocations(entries, self.source)
        return [one for one in entries if not self.parking.revocations.ignores(one)]

    async def load(self, entries: Sequence[JournalEntry]) -> None:
        claim = self._run.held.claim
        if claim.handover is not None:
            await pause_loading(entries)
            self.gate.past = Past(entries, self.history, claim.handover, self.source)
            self._identities.past, self._counts = self.gate.past, Counts(self.history)
            self._identities.learn_shortcuts()
            self.checks.has_calls = any(self.gate.past.records.values())
            if self.checks.has_calls:
                self.gate.iterables = Iterables(self.application)
                on_iterable.set(self.gate.note_iterable)
            await pause_loading(entries)
        check = self._run.held.source_check
        if check and (check is not _MARKED_RUNS or self.checks.has_calls) and not claim.is_spared:
            edits = Edits(self._run.held, self.application, self.gate.past, self.history)
            self.parking.edits = edits if edits.applies else None

    def free(self) -> None:
        self._threads.has_ended = True
        self._answers.clear()
        self._sharing.clear()
        self._identities.free()
        self._repeating.clear()
        self.gate.iterables = None

    def watch_thread(self) -> None:
        self.branches.watch_thread()
        self._threads.watch()

    def origin(self, scope: Scope | None) -> Origin:
        site = calling_site()
        thread = self.branches.calling() if self._run.in_threads else None
        if scope is None and self.branches.has_other_threads:
            self._threads.check_call(site)
        inside = "" if scope is None else scope.slot.scope
        return Origin(site, scope, inside, handling=sys.exception(), thread=thread)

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

    def value_step_of(
        self, function: Callable[..., Any], arguments: list[Any], inside: str
    ) -> Call:
        names = [one for one in arguments if isinstance(one, str | int)]
        return self.step_of(function, names, {}, None, inside)

    def _refuse_lambda(self, function: Any) -> NoReturn:
        """Nothing has run under a wrong identity yet, so the run can wait for corrected code."""
        file, line = place_of(inner_function(function))
        reason = (
            f"the lambda at {file.rpartition('/')[2]}:{line} has no name"
            " by which a replay could recognize its step. Give the call a key, as in"
            ' ctx.step(lambda: ..., key="fetch"), or pass a named function'
        )
        if self._run.held.claim.task_id == "local":
            self.checks.reject(reason)
        self.parking.halt(Change(reason))
        raise self._run.suspension()

    def identify(self, call: Call) -> Call:
        if call.kind is _STEP:
            step = current_step() if self.gate.unbound else None
            return call if step is None else self._nodes.identify(call, step.slot.scope)
        call = self._identities.other(call)
        if call.kind is Kind.EFFECT and self.failures.effect_keys.is_reused(call):
            self.checks.reject(
                f"the key of {call} already belongs to an effect with another function or other"
                " data, so this one did not run. Give each effect its own key, such as"
                f' f"{call.identity[:40]}-{{order.id}}". If that renames the first effect, the'
                " retry parks: continue it with `coord task resolve --keep`"
            )
        may_have_secrets = call.kind is _EFFECT and (call.data.images or OWNER in call.data.values)
        if may_have_secrets and self.failures.effect_keys.has_other_secrets(call, self.application):
            self._run.reject_unless_spared(
                "secret",
                f"the key of {call} already belongs to an effect with another secret, so this one"
                " did not run. Give each effect its own key, with an ID or an index instead of the"
                " secret, because keys are stored",
            )
        return call

    def count(self, call: Call, origin: Origin) -> Slot:
        self.checks.note_call(origin.site)
        branches, kind, inside = self.branches, call.kind, origin.inside
        task = None if self._run.in_threads else asyncio.current_task()
        caller = origin.thread or (branches.root if branches.is_sequential else branches.of(task))
        scope = scope_mark(inside) if inside and kind is not _WAIT else ""
        is_answer = bool(self._answers.unanswered) and (
            not (call.named and is_follow_up(call.identity))
            and self._answers.answer(
                "" if kind is _WAIT else inside, caller, branches.events, origin.handling
            )
        )
        is_optional = self.parking.has_result or caller.is_optional
        role = LATE if is_optional else ANSWER if is_answer else ""
        state = call.data.digest if kind is _EFFECT else call.node
        hints = _hints(caller.began_at, caller.function, caller.hint, state, role, scope)
        if (data := call.data) is not None and data.shortcut and not (inside or call.node):
            hints = hints._replace(marks=str(marks_in(hints.marks)._replace(values=data.shortcut)))
        if (edits := self.parking.edits) is not None:
            hints = edits.marked(hints, call)
        slot = (self._nodes if call.node else self._counts).slot_of(call, hints)
        if (
            call.node
            and (reason := self._nodes.objection(call, slot))
            and not self.parking.is_kept(reason)
        ):
            self.parking.halt(Change(reason))
            raise self._run.suspension()
        visit = Visit(
            call, slot, origin, caller, task, scope, self.failures.last_observed.get(scope)
        )
        if data is not None and (data.images or OWNER in data.values):
            if branches.is_sequential:
                self._sharing.clear()
            elif is_of_application(call):
                visit.unstable = self._sharing.unstable_value(call, caller)
        if self.gate.past.records:
            self._match(visit)
        if (inside or self._answers.has_failures) and kind is _STEP and not call.named:
            visit.slot.alias = self._alias_of(visit)
        self._visits[visit.slot] = visit
        return visit.slot

    def _match(self, visit: Visit) -> None:
        call, slot, past = visit.call, visit.slot, self.gate.past
        name, data = name_and_data(slot.address)
        visit.id, visit.name = id_of(slot.address, slot.address.counts[-1]), f"{call.kind} {name}"
        visit.branch, visit.function = visit.caller.hint, visit.caller.function
        visit.data = data if call.data is not None and call.data.values else ""
        visit.values = call.data.texts if visit.data else ()
        if slot in past.repeats:
            self._repeating.setdefault(visit.caller, past.repeats[slot])
            self.parking.is_retry = True
        if self._repeating:
            lineage = (self._repeating.get(one, 0) for one in visit.caller.lineage())
            visit.repeats = next(filter(None, lineage), 0)
        plain_id = id_of(slot.address, 0)
        self.gate.enter(visit, *[plain_id] * call.named)
        edits, record = self.parking.edits, visit.record
        if edits is not None and isinstance(record, Stored) and visit.id not in past.notes.kept:
            edits.compare(call, record)
        is_equal = call.kind is not Kind.EFFECT or not self.failures.effect_keys.other_entry(call)
        if visit.record is None and call.named and is_equal and self.history.outcome(slot):
            self.gate.leave(visit)  # it shares the outcome of an earlier call, and has no record
            visit.judge = None
        left = self._run.held.claim.handover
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

    def visit_of(self, slot: Slot) -> Visit:
        return self._visits[slot]

    def must_admit(self, visit: Visit) -> bool:
        is_effect = visit.call.kind is _EFFECT
        if self.parking.change or visit.unstable or (is_effect and self._objection_to(visit)):
            return True
        if (edits := self.parking.edits) is not None and edits.found and not visit.is_replayed:
            return True
        if visit.judge is None:
            return visit.slot.cancelled
        with self._run.lock:
            return visit.slot.cancelled or not self.gate.is_open_for(visit)

    async def admit(self, visit: Visit) -> None:
        first_slot = visit.slot
        if visit.judge is not None:
            await self._hold(visit)
            self._visits[visit.slot] = self._visits.pop(first_slot)
        self._run.check()
        if visit.slot.cancelled:
            self._run.order.when_quiet(functools.partial(self.failures.fire_timeouts, visit))
            await self.gate.wait(visit)
            raise self._run.left_behind()
        if not visit.is_replayed and (change := self.parking.edited()):
            self.parking.halt(change)
            raise self._run.suspension()
        if visit.call.kind is Kind.EFFECT and (change := self._objection_to(visit)):
            self.parking.note(change, self.failures.effect_keys.correctable_entry(visit.call))
        if self.parking.change and (visit.origin.scope is None or visit.call.kind is Kind.EFFECT):
            await self._run.park(visit.origin)
        if visit.unstable and visit.record is None:
            self.checks.reject_unstable(visit)

    async def _hold(self, visit: Visit) -> None:
        """A call keeps its place through the cancellations that it has absorbed before. The handler
        cannot cancel an atomic step that may have committed."""
        while True:
            try:
                return await self.gate.hold(visit)
            except asyncio.CancelledError:
                is_atomic = visit.call.perform and visit.record and not visit.slot.failure
                if not (self._run.is_recording and (is_atomic or visit.slot.absorbs)):
                    raise
                visit.slot.absorbs = max(0, visit.slot.absorbs - 1)

    def _objection_to(self, visit: Visit) -> Change | None:
        change = None if visit.record else self.failures.effect_keys.objection(visit.call)
        return None if change is None or self.parking.is_kept(change.reason) else change

    def items_before(self, call: Call, slot: Slot, *, is_command: bool) -> list[JournalWrite]:
        items, outer = [], self._visits[slot].origin.scope
        enclosing = self.gate.past.enclosing
        if outer is not None and not outer.slot.address.named and outer.slot not in enclosing:
            enclosing[outer.slot] = 0
            items.append(self.gate.remark(Remark.ENCLOSES, outer.slot.address.key()))
        is_new_effect = call.kind is _EFFECT and not slot.failure
        if is_new_effect and (
            self.failures.effect_keys.replaces_entry(call)
            or (self.parking.edits is not None and self._is_fixed(call, slot))
        ):
            marks = [call.identity, self.entry_marks(call, slot)]
            items.append(self.gate.remark(Remark.BEGUN, marks))
        return items

    def _is_fixed(self, call: Call, slot: Slot) -> bool:
        """Return whether an effect begins again with other source than its entry names."""
        found = self.gate.past.effects.get(call.identity)
        if found is None or self.history.outcome(slot) or found[1].state != call.data.digest:
            return False
        return found[1].marks != hints_in(self.entry_marks(call, slot)).marks

    def entry_marks(self, call: Call, slot: Slot) -> str:
        hints = slot.address.hints
        if (edits := self.parking.edits) is not None:
            hints = edits.marked(hints, call)
        return hints_text(hints) if call.named or hints != slot.address.hints else ""

    def describes_key_read(self, step: Scope) -> bool:
        return True

    def leave(self, call: Call, slot: Slot) -> None:
        is_threaded = (
            self.branches.has_other_threads and threading.get_ident() != self._run.loop_thread
        )
        (visit := self._visits[slot]).has_value = True
        if is_threaded and visit.is_replayed:
            time.sleep(_REACTION_S)
        if call.kind is _EFFECT:
            self.failures.effect_keys.ended(call, None)
            if slot.key != call.identity and (found := self.history.outcome(slot)):
                self.history.outcomes[Kind.EFFECT, call.identity] = found  # an operator has kept it
        if self._answers.unanswered:
            with self._run.lock:
                self._answers.leave(slot.scope)

    def close(self, visit: Visit) -> None:
        if visit.unstable is not None:
            self._sharing.call_ended(self._visits.values())
        self._visits.pop(visit.slot, None)
        if not (visit.has_value or visit.origin.scope is None or self._run.is_recording):
            self.failures.cut_short.add(visit.origin.scope.slot)
        self.branches.events += 1
        is_shared = visit.call.named and visit.slot.address.counts[-1] > 1 and not visit.record
        if not (is_shared or (visit.record and visit.record.standing is Standing.FREE)):
            self.failures.last_observed[visit.scope] = visit.slot
        if visit.judge is not None and self._run.is_recording:
            self.gate.leave(visit)

    def is_behind(self) -> bool:
        step = current_step()
        with self._run.lock:
            judge = self.gate.judge_of("" if step is None else scope_mark(step.slot.scope))
            return judge is not None and judge.is_behind

    def before_request(self, is_model_call: Callable[[], bool]) -> None:
        what = check_request(self._run, is_model_call, self.application.package)
        if what and not self.parking.is_kept(reason := REPEATED.format(what=what)):
            with self._run.lock:
                judge = self.gate.judge_of("")
                later = judge and (judge.next or judge.awaited())
            if isinstance(later, Stored):
                self.parking.halt(Change(reason, later))
                raise self._run.suspension()
            if not self._run.is_spared:
                self.checks.reject_later_calls(FOLLOWED.format(what=what))

    def excuse_waits(self, is_own: Callable[[str], bool]) -> None:
        """Only a legacy journal has waits that a replay may leave out."""

    def unbind_step(self, current_node: CurrentNode) -> None:
        """Let the calls inside the running step be skipped, because a framework resumes there at a
        checkpoint of its own. See `agentnode.replay.strict.nodes`."""
        if (step := current_step()) is not None:
            self._nodes.finders[step.slot.scope] = current_node
            self._identities.resumable[step.slot.scope] = current_node
            self.gate.unbound.add(scope_mark(step.slot.scope))

    def read_directly(self, key: str) -> None:
        """Note that an adapter takes a recorded outcome from the journal, without a call."""
        with self._run.lock:
            for scope, records in self.gate.past.records.items():
                for record in records:
                    is_meant = record.slot.key == key or record.name == f"{Kind.STEP} {key}"
                    if is_meant and (judge := self.gate.judge_of(scope)):
                        self.gate.read(judge, record)

    def returned(self, slot: Slot) -> None:
        """The outcome of a step is a result, so it needs all records inside the step. It does not
        count if the step has caught the exception with which the run was ending."""
        if slot in self.failures.cut_short:
            raise self._run.suspension() if self._run.is_suspended else self._run.left_behind()
        if self.gate.past.records:
            with self._run.lock:
                judge = self.gate.judge_of(scope_mark(slot.scope))
                record = None if judge is None else next(judge.unreached(), None)
                if judge is not None and record is not None:
                    self.parking.differs(judge.difference(record))
                    raise self._run.suspension()


def _digest_of(values: dict[str, Any]) -> str | None:
    try:
        return Reader(Application()).read(values).digest
    except UnusableError:
        return None


@functools.lru_cache(1_024)
def _hints(began_at: int, function: str, branch: str, state: str, role: str, scope: str) -> Hints:
    marks = str(Marks(order="1" if branch else "", scope=scope))
    return Hints(f"{began_at or ''}{function}", branch, STRICT_HINT, state, role, marks)
