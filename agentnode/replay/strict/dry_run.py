"""A strict run that replays its journal and executes nothing."""

from __future__ import annotations

from collections.abc import Iterator

from agentnode.base.ports import JournalEntry
from agentnode.replay.execution.dry_run import DryRun, Made, Taken
from agentnode.replay.journal.marks import scope_mark
from agentnode.replay.strict.records import Stored
from agentnode.replay.strict.rules.matching import StrictRules


class StrictDryRun(DryRun):
    """Its judge is the worker's, and so is its verdict."""

    rules: StrictRules

    def unreached(self) -> Iterator[Stored]:
        """Yield the handler's records that no call has taken."""
        judge = self.rules.gate.judge_of("")
        return (one for one in judge.unreached() if isinstance(one, Stored)) if judge else iter(())

    def encloses_records(self, made: Made) -> bool:
        """Return whether an unfinished step has made calls that it must repeat."""
        inner = self.rules.gate.past.records.get(scope_mark(made.slot.scope))
        return bool(inner) and not made.call.named and self.entry_of(made.slot) is None

    def _has_binding_records(self) -> bool:
        return self.rules.is_behind()

    def _may_park(self, ended: object = None) -> bool:
        return self.rules.is_behind() or any(map(self.encloses_records, self.unrecorded))

    @property
    def has_records(self) -> bool:
        return super().has_records or self.rules.parking.parks_on_change

    def not_replayed(self, replayed: Taken) -> Iterator[tuple[JournalEntry, bool]]:
        numbers = {one.number for one in self.unreached() if one.has_outcome}
        return ((one, True) for one in self._recording.journal if one.number in numbers)

    def parked_at(self) -> tuple[int, object]:
        if (change := self.rules.parking.change) is None or change.first is None:
            return 0, None
        return change.first.number, change.difference and change.difference.call

    def why_undecided(self) -> str:
        if (one := next(filter(self.encloses_records, self.unrecorded), None)) is not None:
            return f"{one} has not finished, and only running it shows whether it repeats its calls"
        return f"{next(self.unreached(), 'a record')} is unreached while an unrecorded call is open"
