"""Keeps the defaults that were generated when a payload, a signal or a message was first read.

They are recorded before the handler sees them, in entries that belong to no call. An entry is tied
to the data by a digest, so a fork with another payload generates its own values."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Callable
from typing import TypeVar

from agentnode.base.ports import JournalState, JournalWrite
from agentnode.replay.calls.threads import OnLoop
from agentnode.replay.execution.run import Run
from agentnode.replay.journal.history import GENERATED_KEY
from coord.client.serializer.generated import Generated, generating

_T = TypeVar("_T")


async def read_stably(run: Run, name: str, data: bytes, read: Callable[[], _T]) -> _T:
    """Return what `read` makes of some data, with the same generated defaults in every run. `name`
    tells equal data apart."""
    while True:
        value, item = _read(run, name, data, read)
        if item is None or await _record(run, item):
            return value


def read_stably_blocking(
    run: Run, name: str, data: bytes, read: Callable[[], _T], on_loop: OnLoop
) -> _T:
    """Do the same in the handler's thread."""
    while True:
        value, item = _read(run, name, data, read)
        if item is None or on_loop(_record(run, item)):
            return value


def _read(
    run: Run, name: str, data: bytes, read: Callable[[], _T]
) -> tuple[_T, JournalWrite | None]:
    """Return the value, and the entry to write if anything was generated. That can happen again
    after a deploy has added a field, so entries are numbered, and the last one has all values."""
    recorded = run.history.generated
    prefix = _prefix(name, data) if recorded else ""
    number = 0
    while f"{prefix}{number + 1}" in recorded:
        number += 1
    generated = Generated(json.loads(recorded[f"{prefix}{number}"]) if number else {})
    token = generating.set(generated)
    try:
        value = read()
    finally:
        generating.reset(token)
    if not generated.has_new:
        return value, None
    key = f"{prefix or _prefix(name, data)}{number + 1}"
    return value, JournalWrite(JournalState.STEP, key, json.dumps(generated.values).encode())


def _prefix(name: str, data: bytes) -> str:
    digest = hashlib.sha256(f"{name}\0".encode())
    digest.update(data)
    return f"{GENERATED_KEY}{digest.hexdigest()[:16]};"


async def _record(run: Run, item: JournalWrite) -> bool:
    """Write an entry. Return False if a hedged attempt has recorded other values first."""
    run.history.generated[item.key] = item.outcome
    if run.order.is_open and not run.branches.alone:
        # Waiting would let other branches overtake this one. Later entries follow the write.
        run.journal.submit([item], lambda _: None)
        return True
    counts = (await run.journal.write_in_order(item)).recorded.entry.outcome
    run.history.generated[item.key] = counts
    return counts == item.outcome
