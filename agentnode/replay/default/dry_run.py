"""A run under the default rules that replays its journal and executes nothing."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from agentnode.base.ports import JournalEntry
from agentnode.replay.default.changes.comparison import Visit
from agentnode.replay.default.changes.guard import Guard
from agentnode.replay.default.leftovers import not_replayed
from agentnode.replay.default.rules import DefaultRules
from agentnode.replay.execution.dry_run import DryRun, Made, Taken
from agentnode.replay.journal.call import Kind
from agentnode.replay.journal.marks import scope_mark


class DefaultDryRun(DryRun):
    """`off_path` has the calls that earlier runs have left, unlike this one."""

    rules: DefaultRules
    off_path: frozenset[str] = frozenset()

    @property
    def guard(self) -> Guard | None:
        return self.rules.parking.guard

    async def load(self, **options: Any) -> None:
        if not self._is_loaded:
            await super().load(**options)
            self.off_path = frozenset(self.guard.past.off_path if self.guard else ())

    def _has_binding_records(self) -> bool:
        if self.guard is None:
            return False
        past = self.guard.past
        with self.lock:
            reached = {one.slot.scope for one in self.made}
            return any(past.open_facts("", past.horizon)) or not past.commitments.keys() <= reached

    def _may_park(self, ended: Visit | None = None) -> bool:
        if self.guard is None:
            return False
        visits = [one for one in (ended, *[made.visit for made in self.unrecorded]) if one]
        with self.lock:
            return self.guard.may_park_after(visits) or any(map(self._encloses_past, visits))

    def _encloses_past(self, visit: Visit) -> bool:
        """Return whether an unfinished step has made calls that it must repeat."""
        assert self.guard is not None
        past, scope = self.guard.past, scope_mark(visit.slot.scope)
        is_unfinished = visit.call.kind is not Kind.WAIT and self.entry_of(visit.slot) is None
        return is_unfinished and any(past.open_facts(scope, past.horizon))

    def lacks_detail(self, made: Made) -> bool:
        if self.guard is not None and made.slot.scope in self.guard.past.key_reads:
            return False  # it is a commitment, but no command
        entry, is_command = self.entry_of(made.slot), made.visit is not None and made.visit.commits
        is_step = made.call.kind is Kind.STEP and not (made.call.internal or made.slot.failure)
        return is_command and is_step and entry is not None and not entry.detail

    def not_replayed(self, replayed: Taken) -> Iterator[tuple[JournalEntry, bool]]:
        past = self.guard.past if self.guard else None
        return not_replayed(self, self._recording, replayed, past, self.off_path)

    def parked_at(self) -> tuple[int, object]:
        change = self.guard and self.guard.change
        if not change or change.first is None:
            return 0, None
        visit, fact = change.calls[0] if change.calls else (None, None)
        return (fact or change.first).entry.number, visit

    def why_undecided(self) -> str:
        for one in self.unrecorded:
            if one.visit is not None and one.visit.rivals:
                return (
                    f"{one} has other arguments in unchanged code. It will run again, and the run"
                    " is parked if its outcome differs"
                )
        first = min(self.unrecorded, key=lambda one: one.call.kind is Kind.WAIT)
        text = f"{first} is not recorded, and comes before the run's last commitment"
        if first.visit is not None and first.visit.has_skipped():
            text += (
                f". The run is parked if step {first.visit.skipped[-1].function!r} does not follow"
            )
        return text
