"""Revokes a retry that the records contradict.

A branch may learn of another one's failure in ways that the SDK cannot see, such as a lock or a
shared list. A retry that repeats the failed call then does not reach that branch's records. So the
entry that has dropped the failures is ignored, and the handler is replayed with them. If it reaches
the records now, they were answers, and the failures are final. Otherwise the code has changed: the
entry counts again, and the next replay parks the run."""

from __future__ import annotations

import json
from collections.abc import Sequence

from agentnode.base.ports import JournalEntry
from agentnode.replay.journal.history import DROP_KEY
from agentnode.replay.strict.records import Past, Remark


class Revocations:
    """The revocations in a journal. A remark holds the number of the entry, whether it is ignored,
    and the `source` of the handler, which gets one such trial."""

    def __init__(self, entries: Sequence[JournalEntry], source: str) -> None:
        self._source = source
        self._last_drop = 0
        self._ignored: dict[int, int] = {}  # with the number of the remark
        self._tried: set[int] = set()
        for entry in entries:
            if entry.stored_key.startswith(DROP_KEY):
                self._last_drop = entry.number
            elif Remark.of(entry) is Remark.REVOKED:
                number, is_ignored, tried_by = json.loads(entry.outcome)
                self._ignored[number] = entry.number * is_ignored
                self._tried.update([number] * (tried_by == source))

    @property
    def final_before(self) -> int:
        """Failures before this position are final."""
        return max((number for number, at in self._ignored.items() if at), default=0)

    def ignores(self, entry: JournalEntry) -> bool:
        return bool(self._ignored.get(entry.number))

    def in_place_of_parking(self, past: Past, *, may_begin: bool) -> list[object] | None:
        """Return the content of the remark that begins or ends a trial, if one is due."""
        number = self._last_drop
        records = [one for scope in past.records.values() for one in scope]
        last = max((one.position if one.has_outcome else one.number for one in records), default=0)
        if not number or max(last, *past.notes.deferred.values(), 0) > number:
            return None  # the run has continued since
        if self._ignored.get(number):
            return [number, False, self._source]
        return [number, True, self._source] if may_begin and number not in self._tried else None
