"""A strict run that replays its journal and executes nothing."""

from __future__ import annotations

from collections.abc import Iterator

from agentnode.replay.execution.dry_run import DryRun, Made
from agentnode.replay.journal.marks import scope_mark
from agentnode.replay.strict.records import Stored
from agentnode.replay.strict.run import StrictRun


class StrictDryRun(DryRun, StrictRun):
    """Its judge is the worker's, and so is its verdict."""

    def unreached(self) -> Iterator[Stored]:
        """Yield the handler's records that no call has taken."""
        judge = self.gate.judge_of("")
        return (one for one in judge.unreached() if isinstance(one, Stored)) if judge else iter(())

    def encloses_records(self, made: Made) -> bool:
        """Return whether an unfinished step has made calls that it must repeat."""
        inner = self.gate.past.records.get(scope_mark(made.slot.scope))
        return bool(inner) and not made.call.named and self.entry_of(made.slot) is None

    def _has_binding_records(self) -> bool:
        return self.is_behind()

    def _may_park(self, ended: object = None) -> bool:
        return self.is_behind() or any(map(self.encloses_records, self.unrecorded))
