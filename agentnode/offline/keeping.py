"""`agentnode check --keep`: the decisions that let runs continue before a worker parks them."""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from agentnode.base.ports import JournalEntry, JournalState
from agentnode.handler.registry import Registry
from agentnode.offline.preview import Preview, preview
from coord.client import Client, CoordError, RunChange
from coord.client.runs.recordings import Recording
from coord.client.tasks.parked import for_each
from coord.client.tasks.resolving import Foreseen, change_in, foreseen, keep_in_advance
from coord.common.journal_keys import PARKED_KEY, RESOLVED_KEY, split_key

_MAX_CHANGES: Final = 16  # of one run


class Plan(NamedTuple):
    """The decisions for one run, in order, and what the operator is shown of each."""

    decisions: Sequence[Foreseen]
    changes: Sequence[RunChange]


class NotKeptError(Exception):
    """Keeping the recorded outcomes would not let a run continue."""


async def plan_for(
    registry: Registry, recording: Recording, found: Preview, client: Client, timeout_s: float
) -> Plan:
    """Return the decisions for a run that would be parked. A worker finds one change at a time, so
    the run is replayed again with each decision until it continues. Raises NotKeptError."""
    task_id, entries = recording.claim.task_id, recording.journal
    brief = [one._replace(outcome=b"", input=b"") for one in entries]
    notes: list[str] = []
    while found.verdict == "parked":
        if found.note is None:
            raise NotKeptError(f"the handler must accept its input: {found.cause}")
        note = json.dumps(found.note)
        if note in notes or len(notes) == _MAX_CHANGES:
            raise NotKeptError(f"it would still be parked: {found.cause}")
        notes.append(note)
        recording = _with_decision(recording, note)
        found = await preview(registry, recording, client, timeout_s)
    if found.verdict == "failed":
        raise NotKeptError(f"it would fail with the recorded outcomes: {found.cause}")
    return Plan(
        [foreseen(task_id, note, entries) for note in _combined(notes)],
        [change_in(task_id, 0, note, brief) for note in notes],
    )


def _combined(notes: list[str]) -> list[str]:
    """Join a strict run's notes about records into one. The first decision wakes a parked run, and
    its worker would park it again before it sees the second."""
    parts = [json.loads(one) for one in notes]
    if not all("kept" in one or "skipped" in one for one in parts):
        return notes  # a decision that accepts a reason needs a note of its own
    whole = parts[0]
    for one in parts[1:]:
        whole |= {name: whole.get(name, {}) | one.get(name, {}) for name in ("kept", "names")}
        whole |= {name: whole.get(name, []) + one.get(name, []) for name in ("skipped", "pairs")}
    whole["by_values"] = True
    return [json.dumps(whole)]


def _with_decision(recording: Recording, note: str) -> Recording:
    """Return a run with the two entries that the cluster adds for a decision."""
    journal, token = recording.journal, recording.claim.fencing_token - 1
    number, written_ms = len(journal) + 1, recording.claim.claimed_unix_ms

    def entry(at: int, stored_key: str, outcome: bytes) -> JournalEntry:
        key, hint = split_key(stored_key)
        writer = token, 0, "", written_ms
        return JournalEntry(at, JournalState.STEP, key, outcome, len(outcome), *writer, hint=hint)

    parked = entry(number, f"{PARKED_KEY}foreseen;{number}", note.encode())
    resolved = entry(number + 1, f"{RESOLVED_KEY}{number}", b'"keep"')
    return recording.with_journal((*journal, parked, resolved))


async def keep(
    client: Client, plans: dict[str, Plan], on_kept: Callable[[], object] = lambda: None
) -> dict[str, CoordError]:
    """Store the decisions. Return the errors of the runs that are gone or have changed since their
    preview, and raise any other."""

    async def send(task_id: str) -> None:
        for decision in plans[task_id].decisions:
            await keep_in_advance(client._core, decision)
        on_kept()

    return (await for_each(list(plans), send))[1]
