"""A run under the default rules that replays its journal and executes nothing."""

from __future__ import annotations

from collections.abc import Sequence

from agentnode.base.ports import JournalEntry
from agentnode.replay.default.changes.comparison import Visit
from agentnode.replay.default.run import DefaultRun
from agentnode.replay.execution.dry_run import DryRun
from agentnode.replay.journal.call import Kind
from agentnode.replay.journal.marks import scope_mark


class DefaultDryRun(DryRun, DefaultRun):
    """`off_path` has the calls that earlier runs have left, unlike this one."""

    off_path: frozenset[str] = frozenset()

    async def _loaded(self, entries: Sequence[JournalEntry]) -> None:
        await super()._loaded(entries)
        self.off_path = frozenset(self.guard.past.off_path if self.guard else ())

    async def _drop_failures_of_ended_attempt(self) -> None:
        if self._state in ("ready", "scheduled", "claimed", "suspended"):
            await super()._drop_failures_of_ended_attempt()

    def _has_binding_records(self) -> bool:
        if self.guard is None:
            return False
        past = self.guard.past
        with self._lock:
            reached = {one.slot.scope for one in self.made}
            return any(past.open_facts("", past.horizon)) or not past.commitments.keys() <= reached

    def _may_park(self, ended: Visit | None = None) -> bool:
        if self.guard is None:
            return False
        visits = [one for one in (ended, *[made.visit for made in self.unrecorded]) if one]
        with self._lock:
            return self.guard.may_park_after(visits) or any(map(self._encloses_past, visits))

    def _encloses_past(self, visit: Visit) -> bool:
        """Return whether an unfinished step has made calls that it must repeat."""
        assert self.guard is not None
        past, scope = self.guard.past, scope_mark(visit.slot.scope)
        is_unfinished = visit.call.kind is not Kind.WAIT and self.entry_of(visit.slot) is None
        return is_unfinished and any(past.open_facts(scope, past.horizon))
