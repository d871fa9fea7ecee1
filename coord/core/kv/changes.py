"""Reads of past changes of keys, for watchers that start at an earlier revision or fall behind.

The history holds what a key was before each change. What it became is therefore in the key's next
row, or among the live keys."""

from __future__ import annotations

from typing import Final

from coord.common.records import NamedTuple
from coord.core.kv.keys import KeyValue
from coord.core.kv.store import KvStore

PAGE_ROWS: Final = 500

KeyChange = tuple[int, bytes, KeyValue | None, KeyValue | None]
"""The revision, the key, and its pair before and after."""


class ChangePage(NamedTuple):
    """All changes up to the revision `through`, ordered by revision and key."""

    changes: list[KeyChange]
    through: int


def read_changes(
    store: KvStore, low: bytes, high: bytes | None, first: int, last: int
) -> ChangePage:
    """Return the first changes in low <= key < high at the revisions from `first` to `last`.
    `first` must be after the compacted revision. A page never ends within a revision."""
    history = store.history
    rows, through = history.rows_from(low, high, first, last, PAGE_ROWS)
    changes: list[KeyChange] = []
    for revision, key, before in rows:
        later = history.before(key, revision)
        changes.append((revision, key, before, store.live.get(key) if later is None else later[0]))
    return ChangePage(changes, through)
