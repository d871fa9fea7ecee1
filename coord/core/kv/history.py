"""The history of keys: their values before each change, so that earlier revisions can be read.

The history is an undo log. A change of a key at revision r leaves the row (r, key) -> the previous
key-value, or None if there was none. The value of a key at revision R is then the pre-image of its
first change after R, or its current value if there was no such change. Compaction to C drops every
row up to C; it need not search or move anything, and keeps no tombstones.

The length is bounded in revisions, rows and bytes, and the oldest revisions are compacted
automatically. Compacted revisions become unreadable immediately, but their rows are removed a few
at a time (`tidy`), so that no single request pays for all of them.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from itertools import islice
from typing import Any, Final

from coord.core.base.invariants import invariant
from coord.core.base.limits import LIMITS
from coord.core.base.sorted_keys import SortedKeys
from coord.core.base.table import GivenRow, Row, Table
from coord.core.kv.keys import KeyValue

_COMPACTED: Final = "compacted"
_ROW_BYTES: Final = 400
"""The memory of a row beyond its key and value: tuples, numbers and two index entries."""
_MAX_STEPS: Final = 1_000
"""The maximum number of revisions that `compact_oldest` compacts at a time."""


def _encode(key: tuple[int, bytes], before: KeyValue | None) -> Row:
    return (*key, None if before is None else tuple(before))


def _decode(row: GivenRow) -> tuple[tuple[int, bytes], KeyValue | None]:
    revision, key, before = row
    return (revision, key), None if before is None else KeyValue(*before)


class KvHistory:
    """The changes of keys over a bounded number of the newest revisions.

    Invariant: the revision of every row is larger than `compacted`, or the row is waiting for
    `tidy`."""

    __slots__ = (
        "_by_key",
        "_bytes",
        "_compacted",
        "_max_bytes",
        "_max_revisions",
        "_max_rows",
        "_meta",
        "_revisions",
        "_rows",
    )

    def __init__(
        self,
        max_revisions: int = LIMITS.kv_history_revisions,
        max_bytes: int = LIMITS.kv_history_bytes,
        max_rows: int = LIMITS.kv_history_rows,
    ) -> None:
        self._max_revisions = max_revisions
        self._max_bytes = max_bytes
        self._max_rows = max_rows
        self._rows: Table[tuple[int, bytes], KeyValue | None] = Table(
            "kv_history", _encode, _decode, place=90
        )
        self._meta: Table[str, int] = Table(
            "kv_meta", lambda key, value: (key, value), lambda row: (row[0], row[1]), place=100
        )
        # ---- derived
        self._by_key: SortedKeys[tuple[Any, ...]] = SortedKeys()  # (key, revision) of every row
        # Distinct revisions of the rows, ascending: [revision, rows, bytes].
        self._revisions: deque[list[int]] = deque()
        self._bytes = 0
        self._compacted = 0

    def tables(self) -> list[Table[Any, Any]]:
        """Return the replicated tables."""
        return [self._rows, self._meta]

    def __len__(self) -> int:
        """Return the number of changes that are kept."""
        return len(self._rows)

    @property
    def size_bytes(self) -> int:
        """The size of the keys and values in the history."""
        return self._bytes

    @property
    def compacted(self) -> int:
        """The smallest revision that can still be read; 0 before the first compaction."""
        return self._compacted

    @property
    def first(self) -> int:
        """The same as `compacted`, but -1 before the first compaction."""
        known = self._meta.get(_COMPACTED)
        return -1 if known is None else known

    @property
    def revision_count(self) -> int:
        """The number of revisions that have rows."""
        return len(self._revisions)

    @property
    def oldest_revision(self) -> int:
        """The revision of the oldest row, of which there must be one."""
        return self._revisions[0][0]

    @property
    def last_revision(self) -> int:
        """The revision of the newest change that is kept; 0 if there is none."""
        return self._revisions[-1][0] if self._revisions else 0

    @property
    def untidy(self) -> bool:
        """True if rows are left that can no longer be read."""
        revisions = self._revisions
        return bool(revisions) and revisions[0][0] <= self._compacted

    def record(self, revision: int, key: bytes, before: KeyValue | None) -> None:
        """Record the value of `key` before its change at `revision`, which must not be smaller than
        any earlier one. A key changes at most once in a revision."""
        self._rows.insert((revision, key), before)
        self._index(revision, key, before)

    def compact_oldest(self) -> None:
        """Compact the revisions that exceed the bounds. Their rows stay until `tidy` removes them.

        This does nothing while there are rows to tidy, because that already makes room."""
        revisions, rows, size = len(self._revisions), len(self._rows), self._bytes
        if not self._beyond(revisions, rows, size) or self.untidy:
            return
        oldest = 0
        for revision, its_rows, its_bytes in islice(self._revisions, _MAX_STEPS):
            if not self._beyond(revisions, rows, size):
                break
            oldest = revision
            revisions, rows, size = revisions - 1, rows - its_rows, size - its_bytes
        self.compact(oldest)

    def _beyond(self, revisions: int, rows: int, size: int) -> bool:
        """Return whether this much history exceeds the bounds."""
        return (
            revisions > self._max_revisions
            or rows > self._max_rows
            or size + rows * _ROW_BYTES > self._max_bytes
        )

    def compact(self, revision: int) -> None:
        """Make the revisions before `revision` unreadable. `tidy` removes their rows."""
        self._compacted = revision
        if _COMPACTED in self._meta:
            self._meta.replace(_COMPACTED, revision)
        else:
            self._meta.insert(_COMPACTED, revision)

    def tidy(self, max_rows: int) -> int:
        """Remove up to `max_rows` rows that can no longer be read. Return the number removed."""
        left, compacted = max_rows, self.compacted
        while left and self._revisions and self._revisions[0][0] <= compacted:
            left -= self._drop(left)
        return max_rows - left

    def before(self, key: bytes, revision: int) -> tuple[KeyValue | None] | None:
        """Return the value of `key` at `revision`, wrapped in a tuple, or None if it has not
        changed since."""
        for _, changed in self._by_key.between((key, revision + 1), (key + b"\0",)):
            return (self._rows[changed, key],)
        return None

    def changes_of(self, key: bytes, before_revision: int) -> Iterator[tuple[int, KeyValue | None]]:
        """Yield the readable changes of a key before a revision (0: all), newest first, each with
        the value that it replaced."""
        end = (key, before_revision) if before_revision else (key + b"\0",)
        if not 0 < before_revision <= self._compacted:
            for _, changed in self._by_key.between((key, self._compacted + 1), end, reverse=True):
                yield changed, self._rows[changed, key]

    def changed_between(
        self, low: bytes, high: bytes | None, revision: int
    ) -> dict[bytes, KeyValue | None]:
        """Return the keys in low <= key < high that have changed after `revision`, with their
        values at that revision."""
        if high == low + b"\0":
            wrapped = self.before(low, revision)
            return {} if wrapped is None else {low: wrapped[0]}
        found: dict[bytes, KeyValue | None] = {}
        if self._since(revision) < self._about(low, high):
            for at in self._rows.keys_between((revision + 1, b""), None):
                key = at[1]
                if key >= low and (high is None or key < high) and key not in found:
                    found[key] = self._rows[at]
            return found
        for key, changed in self._by_key.between((low,), None if high is None else (high,)):
            if changed > revision and key not in found:
                found[key] = self._rows[changed, key]
        return found

    def rows_from(
        self, low: bytes, high: bytes | None, first: int, last: int, max_rows: int
    ) -> tuple[list[tuple[int, bytes, KeyValue | None]], int]:
        """Return the rows in low <= key < high from revision `first` on, ordered by revision and
        key, and the revision up to which they are complete. That is `last`, unless more than
        `max_rows` rows would have to be examined."""
        found: list[tuple[int, bytes]] = []
        through = last
        if self._about(low, high) <= min(max_rows, self._since(first - 1)):
            of_keys = self._by_key.between((low,), None if high is None else (high,))
            found = sorted([(at, key) for key, at in of_keys if first <= at <= last])
        else:
            previous = 0
            for seen, at in enumerate(self._rows.keys_between((first, b""), (last + 1, b""))):
                if seen >= max_rows and at[0] != previous:
                    through = previous
                    break
                previous = at[0]
                if at[1] >= low and (high is None or at[1] < high):
                    found.append(at)
        return [(at[0], at[1], self._rows[at]) for at in found], through

    def rows_to_walk(self, low: bytes, high: bytes | None, revision: int) -> int:
        """Return the number of rows that `changed_between` examines."""
        if high == low + b"\0":
            return 1
        return min(self._since(revision), self._about(low, high))

    def _since(self, revision: int) -> int:
        """Return the number of rows after a revision."""
        return len(self._rows) - self._rows.rank((revision + 1, b""))

    def _about(self, low: bytes, high: bytes | None) -> int:
        """Return the number of rows for the keys of an interval."""
        end = len(self._rows) if high is None else self._by_key.rank((high,))
        return max(0, end - self._by_key.rank((low,)))

    def rebuild(self) -> None:
        """Rebuild the indexes after rows were loaded."""
        self._by_key = SortedKeys()
        self._revisions.clear()
        self._bytes = 0
        self._compacted = self._meta.get(_COMPACTED) or 0
        for (revision, key), before in self._rows.items():
            self._index(revision, key, before)

    def check(self) -> None:
        """Check the invariants. Raises InvariantViolation."""
        rows = list(self._rows.items())
        invariant(
            list(self._by_key) == sorted((key, revision) for (revision, key), _ in rows),
            "history index holds exactly the rows",
        )
        counted: dict[int, list[int]] = {}
        for (revision, key), before in rows:
            totals = counted.setdefault(revision, [revision, 0, 0])
            totals[1] += 1
            totals[2] += _size(key, before)
        invariant(
            list(self._revisions) == list(counted.values()),
            "history revisions are those of its rows",
        )
        invariant(
            self._bytes == sum(_size(key, before) for (_, key), before in rows),
            "history bytes are those of its rows",
        )
        for (revision, key), before in rows:
            if before is not None:
                invariant(
                    before.key == key and before.mod_revision < revision,
                    "history holds what a key was before",
                    (revision, key),
                )

    def _index(self, revision: int, key: bytes, before: KeyValue | None) -> None:
        self._by_key.add((key, revision))
        size = _size(key, before)
        self._bytes += size
        totals = self._revisions[-1] if self._revisions else None
        if totals is None or totals[0] != revision:
            self._revisions.append([revision, 1, size])
        else:
            totals[1] += 1
            totals[2] += size

    def _drop(self, max_rows: int) -> int:
        """Remove up to `max_rows` rows of the oldest revision. Return the number removed."""
        rows, totals = self._rows, self._revisions[0]
        count = min(max_rows, totals[1])
        for _ in range(count):
            (revision, key), before = rows.pop_first()
            size = _size(key, before)
            self._bytes -= size
            totals[2] -= size
            self._by_key.remove((key, revision))
        totals[1] -= count
        if not totals[1]:
            self._revisions.popleft()
        return count


def _size(key: bytes, before: KeyValue | None) -> int:
    return len(key) if before is None else len(key) + len(before.value)
