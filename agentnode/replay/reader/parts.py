"""Reads stored data: how a run with a default journal parks, fails and is checked.

Each class says where it departs from the strict rules."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Mapping
from functools import cached_property
from typing import Any, Final, NoReturn

from agentnode.base.outcome import Failed, Outcome
from agentnode.base.ports import JournalEntry
from agentnode.errors import PermanentError
from agentnode.interpreter.coroutines import is_inside
from agentnode.interpreter.timers import Timer, is_of_anyio
from agentnode.replay.execution import timeouts
from agentnode.replay.execution.run import Run
from agentnode.replay.execution.scope import Given
from agentnode.replay.journal.call import Call
from agentnode.replay.journal.functions import is_of_application
from agentnode.replay.journal.history import Aside
from agentnode.replay.journal.marks import checkpoint_mark
from agentnode.replay.journal.outcomes import lost_fields
from agentnode.replay.journal.slots import Slot
from agentnode.replay.reader.arguments import Arguments, Outside
from agentnode.replay.reader.past import DefaultPast
from agentnode.replay.strict.application import Application
from agentnode.replay.strict.effects import EffectKeys
from agentnode.replay.strict.gate import Visit
from agentnode.replay.strict.reasons import Change
from agentnode.replay.strict.rules.checks import StrictChecks
from agentnode.replay.strict.rules.failures import StrictFailures
from agentnode.replay.strict.rules.parking import StrictParking
from coord.common.causes import ReturnCause

REMEDY: Final = (
    "This run began under the default replay rules of 0.9.0 or earlier. Let a worker of 0.9.0"
    " finish it with the code that began it"
)
_CHECKPOINT: Final = "the handler uses a checkpoint outside a step, so it may skip recorded calls"
_PYTHON_3_11: Final = "0B"  # begins a stamp


class ReaderParking(StrictParking):
    """Every reason names the way out. No retry is revoked, because 0.9.0 would not notice that."""

    def refuse(self, what: str) -> None:
        """Park the run at its next call, once its effects have ended. `--keep` does not help."""
        self.note(Change(f"{what}. {REMEDY}", cause=ReturnCause.UNMATCHED_RECORD), None)

    def refuse_now(self, what: str) -> NoReturn:
        """Park the run immediately."""
        self.refuse(what)
        self.halt(None)
        raise self._run.suspension()

    def is_kept(self, reason: str) -> bool:
        return super().is_kept(reason) or super().is_kept(f"{reason}. {REMEDY}")

    def halt(self, change: Change | None) -> None:
        super().halt(change and _with_remedy(change))

    async def check_outcome(self, outcome: Outcome) -> None:
        refusal = self.change
        await super().check_outcome(outcome)
        if self.change is not refusal and self.change and isinstance(outcome, Failed):
            self.change = refusal or _with_remedy(self.change)

    def note_of(self) -> dict[str, Any] | None:
        """After `--keep`, a worker of 0.9.0 requires two more fields."""
        note = super().note_of()
        return note and note | {"renamed": {}, "added": []}

    def _revocation(self) -> None:
        return None


def _with_remedy(change: Change) -> Change:
    return change._replace(reason=f"{change.reason}. {REMEDY}")


class _EffectsByKey(EffectKeys):
    """A default journal has no digest of an effect's data, so its key alone identifies it."""

    def other_entry(self, call: Call) -> None:
        return None

    def ended(self, call: Call, error: BaseException | None) -> None:
        pass

    def objection(self, call: Call) -> None:
        return None


class ReaderFailures(StrictFailures):
    """An old cancellation has only the names of its timeouts: see `timeouts.enclosing`."""

    @cached_property
    def effect_keys(self) -> EffectKeys:
        return _EffectsByKey(self._gate.past)

    def _expired_timers(self, visit: Visit, content: Any) -> tuple[list[Timer], float]:
        """The default rules let every other branch finish before a deadline of anyio."""
        if "expired" in content:
            return super()._expired_timers(visit, content)
        names, timers = content["timeouts"], timeouts.enclosing(visit.caller)
        if self._may_have_other_names(visit):  # the timeouts then run their course
            names = list(timers) if len(names) == len(timers) else []
        expired = [timers[name] for name in names if name in timers]
        return expired, math.inf if any(map(is_of_anyio, expired)) else 0

    def _may_have_other_names(self, visit: Visit) -> bool:
        """In Python 3.11, `wait_for` started a task, which counts in a timeout's name."""
        past = self._gate.past
        stamps = past.stamps if isinstance(past, DefaultPast) else ()
        may_be_old = not stamps or any(one.startswith(_PYTHON_3_11) for one in stamps)
        waits = (is_inside(one.work, asyncio.wait_for) for one in visit.caller.lineage())
        return may_be_old and any(waits)


class ReaderChecks(StrictChecks):
    """A run that an earlier release began is not failed for its code. What it could do then, it
    still can, and what would end a strict run parks it."""

    shared: Outside

    def __init__(
        self,
        run: Run,
        application: Application,
        visits: Mapping[Slot, Visit],
        parking: ReaderParking,
    ) -> None:
        super().__init__(run, application, visits)
        self.shared, self._parking = Outside(application), parking
        self.arguments = Arguments(run, self.shared, parking.refuse)
        self.checkpoint = checkpoint_mark(run.held.claim.checkpoint)

    def reject(self, text: str, site: str = "") -> NoReturn:
        what = text.partition(". ")[0]
        self._parking.refuse_now(f"{what} (at {site})" if site else what)

    def uses_claim(self, what: str) -> None:
        """The judge notices if that changes the handler's path."""

    def read_checkpoint(self) -> bytes:
        """Once the handler has reached every record, it cannot skip any."""
        records = self._parking.gate.past.records.get("", ())
        if not (self._run.is_in_step() or all(one.call for one in records)):
            self._parking.refuse(_CHECKPOINT)
        return self._run.held.claim.checkpoint

    def save_checkpoint(self, data: bytes) -> None:
        if not self._run.is_in_step():
            self._parking.refuse(_CHECKPOINT)
            return
        self.checkpoint = checkpoint_mark(data)
        self._run.held.report(checkpoint=data)

    def round_trip(self, call: Call, value: object) -> tuple[bytes, Any]:
        return call.round_trip(value)

    def unusable(self, call: Call, error: PermanentError) -> NoReturn:
        raise error

    def lost_fields(self, outcome: bytes, returns: Any) -> list[str]:
        """Before 0.6.0, which began to write stamps, an outcome could have keys that its type never
        had."""
        past = self._parking.gate.past
        has_stamps = isinstance(past, DefaultPast) and past.stamps
        return lost_fields(outcome, returns, only_renamed=True) if has_stamps else []

    def given_to(self, call: Call, slot: Slot) -> Given | None:
        return self.arguments.watch(call) if is_of_application(call) else None

    def recorded_changes(
        self, call: Call, slot: Slot, entry: JournalEntry
    ) -> Callable[[], str] | None:
        found = self._run.history.asides.get(Aside.CHANGES.key(slot, entry.fencing_token))
        return None if found is None else self.arguments.replay(call, found.outcome)
