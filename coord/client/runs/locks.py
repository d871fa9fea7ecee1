"""What a journal says about the blocks of `ctx.lock`. This is not public API."""

from __future__ import annotations

import json
from collections.abc import Iterable
from typing import Any, NamedTuple

from coord.client.journal_types import LOCK_SIGNAL, JournalEntry, JournalState, is_discarded
from coord.common.journal_keys import UNLOCKED_HINT


class LockEntry(NamedTuple):
    """An entry about a block. `state` is queued, acquired, refused or ended, or empty if the entry
    was read without its outcome. Only the request of a block has the lock's `name`."""

    block: int
    state: str
    name: str = ""
    text: str = ""


def lock_entry(entry: JournalEntry) -> LockEntry | None:
    """Describe the request of a block, the answer to its wait, or its end, or return None."""
    if is_discarded(entry):
        return None
    if entry.hint.startswith(UNLOCKED_HINT):
        return LockEntry(_number(entry.hint.removeprefix(UNLOCKED_HINT)), "ended")
    if not entry.signal.startswith(LOCK_SIGNAL) or entry.state is JournalState.SIGNAL_TAKEN:
        return None
    block, answer = _number(entry.signal.removeprefix(LOCK_SIGNAL)), _fields(entry.outcome)
    name = str(_fields(entry.detail).get("lock", ""))
    if "fencing_token" in answer:
        return LockEntry(block, "acquired", name, f"token {answer['fencing_token']}")
    if "refused" in answer:
        return LockEntry(block, "refused", name, str(answer.get("message", "")))
    return LockEntry(block, "queued" if entry.outcome_bytes == len(b"{}") else "", name)


def open_blocks(entries: Iterable[JournalEntry]) -> dict[int, str]:
    """Return the names of the locks whose blocks have acquired them and not ended, by block."""
    names: dict[int, str] = {}
    found: dict[int, str] = {}
    for one in filter(None, map(lock_entry, entries)):
        name = names.setdefault(one.block, one.name)
        if one.state == "acquired" and name:
            found[one.block] = name
        elif one.state == "ended":
            names[one.block] = ""
            found.pop(one.block, None)
    return found


def is_in_ended_block(entry: JournalEntry, entries: Iterable[JournalEntry]) -> bool:
    """Return whether an entry was written during a block that has released its lock since."""
    begun = set()
    for other in entries:
        if (one := lock_entry(other)) is None:
            continue
        if other.number < entry.number:
            begun.add(one.block)
        elif one.state == "ended" and one.block in begun:
            return True
    return False


def _number(text: str) -> int:
    return int(text) if text.isdecimal() else 0


def _fields(data: str | bytes) -> dict[str, Any]:
    try:
        found = json.loads(data)
    except ValueError:
        return {}
    return found if isinstance(found, dict) else {}
