"""How a journal records approvals (`coord.core.waits.approvals` has the commands).

A request is a step whose outcome is the content. Its `signal` is `$approval:ID:NAME`, and its
`detail` holds the `Terms`. The decision is a signal with that name and ID. The request's ID is a
revision, so it never recurs, even after a restart has emptied the journal."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Final

from coord.common.journal_keys import RESTART_KEY, discarded_key
from coord.common.records import NamedTuple
from coord.core.journal.state import APPROVAL, Entry, EntryState, JournalTables
from coord.core.tasks.asking import Terms

_HAS_ASKED: Final = "has_asked"  # in the detail of a restart's entry


class Decision(NamedTuple):
    """The answer to a request, and the number of its entry."""

    number: int
    approved: bool
    by: str


class Request(NamedTuple):
    """A request for approval, and the number of its entry."""

    number: int
    entry: Entry
    request_id: int
    name: str
    terms: Terms
    decision: Decision | None


def approval_in(signal: str) -> tuple[int, str] | None:
    """Return the ID and the name of the request that a signal answers, if any."""
    request_id, _, name = signal.removeprefix(APPROVAL).partition(":")
    is_one = signal.startswith(APPROVAL) and request_id.isascii() and request_id.isdigit()
    return (int(request_id), name) if is_one else None


def request_at(tables: JournalTables, serial: int, number: int) -> Request | None:
    """Return the request in an entry, or None if that holds none or was discarded."""
    entry = tables.entries.get((serial, number))
    if entry is None or entry.state != EntryState.STEP or not (named := approval_in(entry.signal)):
        return None
    signals, decision = tables.journals[serial].signals, None
    if signals is not None and (at := signals.by_id.get(entry.signal)):
        decision = Decision(at, **json.loads(tables.entries[serial, at].detail))
    return Request(number, entry, *named, Terms(**json.loads(entry.detail)), decision)


def requests_of(tables: JournalTables, serial: int, name: str = "") -> list[Request]:
    """Return the requests of a task, oldest first: all of them, or those with a name."""
    journal = tables.journals.get(serial)
    numbers = {} if journal is None else journal.approvals or {}
    found = [
        request_at(tables, serial, number)
        for signal, number in numbers.items()
        if name in ("", signal.split(":", 2)[2])
    ]
    return [one for one in found if one is not None]


def has_lost_request(tables: JournalTables, serial: int, name: str) -> bool:
    """Return whether a task may have made a request with this name that `requests_of` omits: one
    that an operator has discarded, or any request before a restart, which keeps no names."""
    for key, number in tables.journals[serial].steps.items():
        if key == RESTART_KEY or key == discarded_key(key, number):
            asked = _asked_in(tables.entries[serial, number])
            if asked in ("", name):
                return True
    return False


def restart_detail(detail: str, old: Sequence[Entry]) -> str:
    """Add to the detail of a restart's entry whether the task has ever requested an approval."""
    if all(_asked_in(entry) is None for entry in old):
        return detail
    return json.dumps({**json.loads(detail), _HAS_ASKED: True})


def _asked_in(entry: Entry) -> str | None:
    """Return the name of the request that an entry shows, "" for unknown names, or None."""
    if entry.key == RESTART_KEY:
        return "" if _HAS_ASKED in json.loads(entry.detail or "{}") else None
    signal = json.loads(entry.detail).get("signal", "") if entry.is_discarded else entry.signal
    named = approval_in(signal)
    return None if named is None else named[1]
