"""Which failures of its children a handler has handled.

After a retry of the task, a failed child runs again when the replay needs its result. That must not
happen once the handler has caught the failure and made another call, such as a paid fallback. Such
a failure is *handled*. If it escapes the handler after all, the next replay shows whether those
calls forbid a retry: see `agentnode.replay.execution.escaping`."""

from __future__ import annotations

import json
from collections.abc import Iterable
from typing import Final

from agentnode.base.ports import JournalEntry, JournalState
from agentnode.replay.execution.escaping import child_in
from agentnode.replay.journal.history import DROP_KEY, History
from agentnode.replay.journal.slots import Note, address_in
from agentnode.replay.journal.store import Journal
from coord.common.journal_keys import CHILD_FOLLOW_UP

_SIGNALS: Final = (JournalState.SIGNAL, JournalState.SIGNAL_TAKEN)


def _is_own_call(entry: JournalEntry) -> bool:
    """Return whether an entry shows that the handler has done more than wait for its children."""
    if entry.state in _SIGNALS or CHILD_FOLLOW_UP.match(entry.key):
        return False
    found = address_in(entry.stored_key)
    return not entry.hint if found is None else found[1] is not Note.CANCELLED


def handled_children(entries: Iterable[JournalEntry]) -> set[str]:
    """Return the IDs of the children whose failures are handled."""
    handled, seen = set[str](), set[str]()
    for entry in entries:
        key = entry.stored_key
        if child := child_in(key):
            seen.add(child)
        elif seen and key.startswith(DROP_KEY):
            if json.loads(entry.outcome)["attempt_failed"]:
                seen.clear()
        elif seen and _is_own_call(entry):
            handled |= seen
            seen.clear()
    return handled


async def unhandled_failures(history: History, journal: Journal) -> list[str]:
    """Return the keys of the failures of children after which the handler has made no call. A
    `gather` raises only the first of them, but a retry needs them all to run again."""
    failed = history.failures.items()
    at = {key: one.failure.position for key, one in failed if one.failure and child_in(key)}
    if not at:
        return []
    later = await journal.entries_after(min(at.values()))
    last_call = max((one.number for one in later if _is_own_call(one)), default=0)
    return [key for key, position in at.items() if position > last_call]
