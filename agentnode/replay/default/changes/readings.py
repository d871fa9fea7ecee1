"""How a call relates to a record that it does not match exactly: the facts that the verifier needs
to accept a match, or to judge a call with other arguments."""

from __future__ import annotations

import math
import re
from collections.abc import Sequence
from dataclasses import replace
from functools import cached_property
from itertools import takewhile

from agentnode.replay.default.changes import parking, verifier
from agentnode.replay.default.changes.comparison import Comparison, Visit
from agentnode.replay.default.changes.facts import Fact
from agentnode.replay.default.changes.outlook import Outlook
from agentnode.replay.default.changes.parking import Change
from agentnode.replay.default.changes.past import Past
from agentnode.replay.default.changes.rounds import Rounds
from agentnode.replay.default.changes.verifier import Likeness, Match, Role, Verdict
from agentnode.replay.default.hints import is_same_lambda
from agentnode.replay.default.matching import Knowledge
from agentnode.replay.default.program import Program
from agentnode.replay.default.reused_keys import is_derived
from agentnode.replay.journal.arguments import TARGET_CHARS
from agentnode.replay.journal.call import Kind
from agentnode.replay.journal.history import History
from agentnode.replay.journal.marks import Hints, marks_in
from agentnode.replay.journal.slots import Slot


class Readings(Knowledge):
    """The readings of one run."""

    def __init__(
        self,
        past: Past,
        comparison: Comparison,
        rounds: Rounds,
        history: History,
        program: Program | None,
        attempt: int,
    ) -> None:
        self._attempt, self._rounds = attempt, rounds
        self._reads_attempt = program is not None and "attempt" in program.whole.names
        self._past, self._comparison, self._history = past, comparison, history
        self._bodies = set() if program is None else program.whole.behaviors
        self._has_diverged = False  # a step that had succeeded has run again with another outcome
        self._by_order: dict[tuple[str, ...], Fact] = {}  # the last one taken, by `_equal_calls`

    # ---- invariant 3

    def may_answer(self, slot: Slot, own: Hints) -> bool:
        """Return whether a call with these hints may have what a slot has recorded."""
        recorded, past = slot.address.hints, self._past
        if recorded == own or not (slot.failure or self._history.outcome(slot)):
            return True
        old, new = marks_in(recorded.marks), marks_in(own.marks)
        is_swapped = old.place != new.place and (slot.address.identity, new.place) in self._targets
        is_only_edit = recorded.function not in self._bodies and not self.is_recompiled(slot)
        is_marked = past.deploys.is_marked(slot.scope)
        return verifier.may_answer(
            Match(
                may_differ=past.deploys.is_edited(slot.scope) or self._has_diverged,
                has_same_values=not is_swapped and (old.values == new.values or not is_marked),
                has_same_body=self.is_same_function(slot, own) or not is_marked,
                is_only_edit=is_only_edit
                and (not old.place or is_same_lambda(old.place, new.place)),
            )
        )

    def is_same_function(self, slot: Slot, own: Hints) -> bool:
        return self._past.is_same_function(slot, own)

    def is_per_round(self, identity: str, site: str) -> bool:
        return self._rounds.is_per_round(identity, site)

    def is_recompiled(self, slot: Slot) -> bool:
        return self._past.deploys.is_recompiled(slot.scope)

    @cached_property
    def _targets(self) -> set[tuple[str, str]]:
        """The identities of the recorded calls, each with the variable that got its result."""
        found = ((one.slot.address.identity, one.marks.place) for one in self._past.facts.values())
        return {one for one in found if one[1].startswith("=")}

    def ran(self, visit: Visit, outcome: bytes) -> None:
        """Note the outcome of a new step."""
        if visit.function and not self._has_diverged:
            branches = (visit.origin.branch,)
            earlier = self._past.open_facts_of(visit.scope, branches, visit.function, math.inf)
            is_same = self._comparison.is_same_code
            outcomes = {one.entry.outcome for one in earlier if is_same(one, visit)}
            self._has_diverged = bool(outcomes) and outcome not in outcomes

    def took(self, visit: Visit, fact: Fact) -> list[Fact]:
        """Note that a call has taken a record. In edited code, only their order pairs equal calls.
        Return the records of the other lines that made this call, which it may stand for."""
        if not fact.is_edited or fact.has_key or fact.hints.site == visit.origin.site:
            return []
        is_first = _equal_calls(fact.slot) not in self._by_order
        self._by_order[_equal_calls(fact.slot)] = fact
        if not is_first or not fact.function or fact.position > self._past.horizon:
            return []
        missed = self._comparison.missed(visit, function=fact.function)
        equal = (one for one in missed if _equal_calls(one.slot) == _equal_calls(fact.slot))
        return [one for one in equal if one.hints.site != fact.hints.site]

    def taken_by_equal(self, visit: Visit) -> Fact | None:
        """Return a record before the horizon that an equal call has taken by its order."""
        fact = self._by_order.get(_equal_calls(visit.slot))
        is_near = fact is not None and visit.passed < fact.position < self._past.horizon
        return fact if is_near and fact and self._comparison.is_own(fact, visit) else None

    # ---- calls with other arguments

    def excuse_earlier_attempts(self, visit: Visit) -> None:
        """Unchanged code with `ctx.attempt` in the key of an effect wants one in each attempt."""
        if visit.role is not Role.EFFECT or not self._numbered:
            return
        attempt = str(self._attempt)
        if any(attempt.join(parts) == visit.call.identity for parts in self._numbered.values()):
            for fact in self._numbered:
                fact.is_excused = True

    @cached_property
    def _numbered(self) -> dict[Fact, list[str]]:
        """The effects of earlier attempts, each with the parts of its key around that number."""
        facts = self._past.facts.values() if self._reads_attempt else ()
        effects = (one for one in facts if one.slot.address.kind is Kind.EFFECT)
        earlier = (
            one for one in effects if not one.is_edited and one.entry.attempt != self._attempt
        )
        split = (
            (one, re.split(rf"(?<!\d){one.entry.attempt}(?!\d)(?!.*\d)", one.slot.key))
            for one in earlier
        )
        return {fact: parts for fact, parts in split if len(parts) > 1}

    def rivals(self, visit: Visit, until: float, outlook: Outlook) -> list[Fact]:
        """Return the unreached records of a call's function that it may be meant to repeat."""

        def is_related(fact: Fact) -> bool:
            return self.verdict(visit, fact, outlook) is not Verdict.UNRELATED

        return self._comparison.rivals(visit, until, is_related)

    def verdict(self, visit: Visit, fact: Fact, outlook: Outlook) -> Verdict:
        """See `verifier.verdict`."""
        own, recorded = visit.call.target, fact.marks.values
        is_command = fact.role in (Role.SEND, Role.WRITE) and bool(recorded)
        is_same_target = not is_command or own[:TARGET_CHARS] == recorded[:TARGET_CHARS]
        if visit.commits and (outlook.has_key_ahead(fact) or visit.is_allowed):
            return Verdict.UNRELATED  # invariant 1 judges an inserted commitment
        has_key = visit.call.named and not is_derived(visit.call.identity)
        may_pay_again = fact.is_paid and visit.recorded_at == math.inf
        if has_key and not (fact.is_edited or may_pay_again):
            return Verdict.UNRELATED
        if not (is_same_target or fact.has_key) and not outlook.is_in_loop and fact.is_edited:
            return Verdict.UNRELATED
        is_same_place = self._comparison.is_same_code(fact, visit)
        likeness = Likeness(
            is_same_place=is_same_place,
            is_same_target=is_same_target,
            is_last_write=self._last_writes.get(recorded[:TARGET_CHARS], fact) is fact,
            may_be_next_round=fact.role is Role.SEND and own != recorded and outlook.is_in_loop,
        )
        if self._comparison.is_redeployed(fact, visit) and not fact.is_edited:
            fact = replace(fact, is_edited=True)
        if visit.recorded_at < math.inf and not (is_same_place or fact.is_edited):
            return Verdict.UNRELATED  # it has an outcome of its own, from a failed attempt
        found = verifier.verdict(fact, likeness)
        is_elsewhere = found is Verdict.UNRELATED and fact.role is Role.STEP and not fact.has_key
        return Verdict.PARK if is_elsewhere and outlook.is_gone(fact) else found

    @cached_property
    def _last_writes(self) -> dict[str, Fact]:
        facts = sorted(self._past.facts.values(), key=lambda one: one.position)
        writes = (one for one in facts if one.function.startswith("board.") and one.marks.values)
        return {one.marks.values[:TARGET_CHARS]: one for one in writes if not one.is_excused}

    def describe(self, visit: Visit, blocking: Sequence[Fact], outlook: Outlook) -> Change:
        """Return the change for a new call that these records block."""
        gone = [one for one in blocking if outlook.is_gone(one)]
        own = visit.slot.hints or visit.slot.address.hints
        is_effect = visit.role in (Role.STEP, Role.EFFECT)

        # A call cannot stand for a record beyond a commitment that the run has yet to reach.
        def is_passed(fact: Fact) -> bool:
            return fact.role is Role.STEP or fact in gone or fact.function == visit.function

        nearest = blocking[: len(list(takewhile(is_passed, blocking))) + 1]
        alike = [
            one
            for one in nearest
            if (one.role is visit.role or (is_effect and one.role in (Role.STEP, Role.EFFECT)))
            and self._comparison.is_own(one, visit)
            and not outlook.has_key_ahead(one)
        ]
        for is_likely in (
            lambda one: one.role is Role.DECISION and visit.call.kind is Kind.WAIT,
            lambda one: is_effect and (one.function == visit.function or outlook.wraps(one)),
            lambda one: is_effect and one in gone and one.hints.function == own.function,
            visit.has_arguments_of,
            lambda one: visit.commits and one in gone,
        ):
            if found := [one for one in alike if is_likely(one)]:
                likely = self._comparison.counterparts(visit, found) or found
                return parking.unreached(visit, blocking, likely[0])
        decision = next((one for one in gone if one.role is Role.DECISION), None)
        return parking.unreached(visit, blocking, decision, gone)


def _equal_calls(slot: Slot) -> tuple[str, ...]:
    address = slot.address
    return address.kind, address.identity, address.hints.function, address.hints.state
