"""The recorded outcomes that a replay has not taken.

A replayed step does not run, so the calls inside it are left over too. The journal marks such a
call only if it has no key. For the others, this module looks for a step that can enclose them."""

from __future__ import annotations

import dataclasses
import gc
from bisect import bisect
from collections.abc import Iterator
from datetime import date
from decimal import Decimal
from enum import Enum
from types import FunctionType
from typing import Final
from uuid import UUID

import pydantic

from agentnode.base.ports import JournalEntry
from agentnode.replay.default.changes.past import Past
from agentnode.replay.execution.dry_run import DryRun, Taken
from agentnode.replay.journal.call import Call, Kind
from agentnode.replay.journal.slots import address_in
from coord.client.journal_types import is_discarded
from coord.client.runs.recordings import Recording

_MAX_DEPTH: Final = 8


def not_replayed(
    run: DryRun, recording: Recording, replayed: Taken, past: Past | None, off_path: frozenset[str]
) -> Iterator[tuple[JournalEntry, bool]]:
    """Yield the outcomes on the run's path that no call took, and whether one should have."""
    history = run.history
    entries = [one for one in recording.journal if not is_discarded(one)]
    past = past or Past(entries, history, recording.claim)
    taken = run.read_keys.union(one.slot.key for one in run.made)
    steps = _Steps(run, replayed, past)
    is_in_step = recording.state not in ("completed", "restarted", "suspended") and any(
        one.call.kind is not Kind.WAIT for one in run.unrecorded
    )
    for (kind, key), (position, entry) in sorted(history.outcomes.items(), key=lambda o: o[1][0]):
        address = (address_in(key) or (None,))[0]
        if key in taken or history.is_abandoned(position) or (entry.hint and address is None):
            continue
        fact = past.facts.get(address.scope) if address and kind is Kind.STEP else None
        if fact is not None and fact.source:
            is_skipped = past.has_skipped and fact.marks.checkpoint != past.checkpoint
            is_taken = fact.is_reached or fact.slot.taken
            is_expected = not (is_taken or is_skipped or fact.marks.scope or fact.slot.dropped)
            if is_expected and fact.slot.scope not in off_path:
                # Later code may have run a changed step again, and left this outcome behind.
                yield entry, fact.source == past.deployed[0] or position > run.replayed_to
        elif not run.has_resumed:
            yield entry, kind is Kind.WAIT or not (is_in_step or steps.may_enclose(position, entry))


class _Steps:
    """The replayed steps and effects."""

    def __init__(self, run: DryRun, replayed: Taken, past: Past) -> None:
        self._found = {
            run.position_of(made.slot): (made, entry)
            for made, entry in replayed
            if made.call.kind is not Kind.WAIT and not (made.call.internal or entry.signal)
        }
        self._positions = sorted(self._found)
        # The branches inside a step may outlive its failure.
        self._failed = [at for at, (made, _) in self._found.items() if made.slot.failure]
        self._is_sequential = not any(made.origin.branch for made, _ in replayed)
        self._is_unchanged = past.deployed[0] == run.source

    def may_enclose(self, position: int, inner: JournalEntry) -> bool:
        # An effect keeps the position of its start, and a step has that of its end.
        at = bisect(self._positions, position)
        earlier, later = self._positions[:at], self._positions[at:]
        if self._is_sequential:
            earlier, later = earlier[-1:], later[:1]
        effects = [one for one in earlier if self._found[one][0].call.kind is Kind.EFFECT]
        failed = [one for one in self._failed if one < position]
        return any(
            self._is_unchanged or _overlaps(entry, inner) or _may_use_context(made.call)
            for made, entry in map(self._found.__getitem__, later + effects + failed)
        )


def _overlaps(outer: JournalEntry, inner: JournalEntry) -> bool:
    before_ms = outer.written_unix_ms - inner.written_unix_ms
    return 0 <= before_ms < outer.duration_ms - 1  # a duration is rounded up to 1 ms


def _may_use_context(call: Call) -> bool:
    """Return False for a function that gets only data, and does not look its context up."""
    function = call.function
    if not isinstance(function, FunctionType):
        return True
    cells = gc.get_referents(*function.__closure__ or ())
    given = [*call.args, *call.kwargs.values(), *cells]
    return not _is_data(given, _MAX_DEPTH) or _makes_calls(function, set())


def _is_data(value: object, depth: int) -> bool:
    if isinstance(value, pydantic.BaseModel) or dataclasses.is_dataclass(value):
        value = getattr(value, "__dict__", value)
    if isinstance(value, dict):
        value = list(value.values())
    if isinstance(value, list | tuple):
        return depth > 0 and all(_is_data(one, depth - 1) for one in value)
    return isinstance(value, str | bytes | int | float | Enum | Decimal | UUID | date | None)


def _makes_calls(function: FunctionType, seen: set[FunctionType]) -> bool:
    seen.add(function)
    names = function.__code__.co_names
    helpers = (function.__globals__.get(name) for name in names)
    return not {"step", "once", "current_context"}.isdisjoint(names) or any(
        _makes_calls(one, seen) for one in helpers if type(one) is FunctionType and one not in seen
    )
