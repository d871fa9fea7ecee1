"""Reads stored data: the notes of `--keep` in default journals, including those of 0.4.0.

What an operator has allowed with `--keep`, and which new calls get recorded outcomes."""

from __future__ import annotations

from agentnode.replay.default.changes.comparison import Comparison, Visit
from agentnode.replay.default.changes.facts import Fact
from agentnode.replay.default.changes.past import Past
from agentnode.replay.default.changes.verifier import Role


class Keeps:
    """The decisions that apply to the running code: see `parking.note_of`. Workers of release 0.4.0
    wrote neither `allowed` nor `skips`."""

    def __init__(self, past: Past, comparison: Comparison, source: str) -> None:
        self._past, self._comparison = past, comparison
        notes = [
            one
            for one in past.keeps
            if one.get("source") == source or one.get("code") == (past.code or 0)
        ]
        self._renamed = {new: old for one in notes for new, old in one["renamed"].items()}
        self._allowed = {place for one in notes for place in one.get("allowed", ())}
        self.accepted = {call for one in notes for call in one["added"]}
        self._paired = {pair["recorded"] for one in notes for pair in one["pairs"]}
        self.positions = self._paired.union(*[one["later"] for one in notes])  # that may be kept
        self.takers: dict[Fact, Visit] = {}
        self.unnoted: dict[str, str] = {}  # the pairs that the next commitment makes permanent
        skips = {at for one in notes for at in one.get("skips", ())}
        for fact in past.facts.values():
            if fact.position in skips and fact.role is not Role.DECISION:
                fact.is_optional = True

    def allows(self, visit: Visit) -> bool:
        """Return whether the operator has let the calls from this line run."""
        return visit.place in self._allowed

    def covers(self, visit: Visit, fact: Fact) -> bool:
        """Return whether the operator has let a call have a record."""
        return fact.position in (self._paired if visit.is_allowed else self.positions)

    def noted(self, visit: Visit) -> Fact | None:
        """Return the record that an earlier run has paired with a call for good."""
        fact = self._past.facts.get(self._past.kept.get(visit.slot.scope, ""))
        return fact if fact is not None and fact.is_open else None

    def candidates(self, visit: Visit) -> list[Fact]:
        """Return the records that a changed call may stand for."""
        name = self._renamed.get(visit.function or visit.slot.scope)
        name = name or self._renamed.get(
            visit.slot.scope, "" if visit.call.named else visit.function
        )
        facts = list(self._comparison.missed(visit, function=name)) if name else []
        facts = [one for one in facts if one.has_outcome]
        renamed = [one for one in facts if visit.has_arguments_of(one)]
        return renamed if len(renamed) == 1 else self._comparison.counterparts(visit, facts)

    def give(self, visit: Visit, fact: Fact) -> None:
        """Let a new call replay a record."""
        self.takers[fact], fact.is_reached = visit, True
        visit.slot, visit.recorded_at, visit.is_new = fact.slot, fact.position, False
