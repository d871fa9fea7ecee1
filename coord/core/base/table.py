"""A keyed table of records that can be read as of one moment while it keeps changing.

Theory of operation. Rows are stored in a dict, and their keys also in a sorted list, so everything
that iterates over a table (snapshots, digests, listings) sees the same canonical order on every
node. `freeze` opens a view and costs no more than one object. From then on, every mutation first
gives the view the old version of the row (its pre-image), unless the view has already passed that
key. The view moves a cursor in key order and ends at the key that was last at the time of the
freeze, so two comparisons decide whether the view still needs a row. A view therefore holds only
the rows that changed ahead of its cursor, and no mutation waits for it. A `ViewBudget` bounds the
memory of a view: a view that would need more is given up, and its reader gets an error.

The one rule for callers: change a record in place only after `edit(key)`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from heapq import merge
from itertools import islice
from typing import Any, Final, Generic, Protocol, TypeVar

from sortedcontainers import SortedDict

from coord.core.base.invariants import InvariantViolation, invariant
from coord.core.base.sharded import ShardedDict
from coord.core.base.sizes import weight_of
from coord.core.base.sorted_keys import SortedKeys

K = TypeVar("K")
V = TypeVar("V")
Row = tuple[Any, ...]
GivenRow = Sequence[Any]  # a row that was read back; it may be a list

UNLIMITED: Final = 1 << 62
_SLICE_WEIGHT: Final = 256 * 1024  # of the rows that a view returns at a time
_SAVED_ROW_BYTES: Final = 150  # the overhead of a saved row
_ABSENT_WEIGHT: Final = 1_024  # in a slice: passing a key takes as long as reading a small row


class ViewGivenUpError(Exception):
    """The rows that changed while a view was read took more memory than the view may use."""


class ViewBudget:
    """The memory in bytes that the views of one moment may use for rows that have changed since."""

    __slots__ = ("held_bytes", "max_bytes", "overdrawn")

    def __init__(self, max_bytes: int = UNLIMITED) -> None:
        self.max_bytes = max_bytes
        self.held_bytes = 0
        self.overdrawn = False

    def take(self, count: int) -> None:
        """Record that `count` more bytes are held."""
        self.held_bytes += count
        if self.held_bytes > self.max_bytes:
            self.overdrawn = True

    def give_back(self, count: int) -> None:
        """Record that `count` fewer bytes are held."""
        self.held_bytes -= count


class Observer(Protocol):
    """Is notified after a command or a timer has added or removed a record."""

    def inserted(self, key: Any, record: Any) -> None: ...

    def removed(self, key: Any) -> None: ...


class ChangeListener(Protocol):
    """Is notified before a record changes or is removed, and when one is added."""

    def keep(self, key: Any, record: Any) -> None: ...

    def keep_absence(self, key: Any) -> None: ...


class Table(Generic[K, V]):
    """Records by key. Keys must have a total order that is the same on every node: integers, text,
    bytes, or tuples of these.

    `encode(key, record)` returns the row of a record for snapshots and digests: a flat tuple of
    integers, text, bytes, references, None, booleans, lists and tuples. `decode(row)` returns the
    key and the record. In snapshots and digests, tables are sorted by `place`. A table loads faster
    if it names its `value_columns`, the only places in a row that can hold large bytes."""

    __slots__ = (
        "_decode",
        "_encode",
        "_keys",
        "_rows",
        "_views",
        "get",
        "name",
        "observers",
        "place",
        "size",
        "value_columns",
    )

    get: Callable[[K], V | None]
    """Return the record of a key, for reading only, or None if there is none."""

    def __init__(
        self,
        name: str,
        encode: Callable[[K, V], Row],
        decode: Callable[[GivenRow], tuple[K, V]],
        place: int = 0,
        value_columns: tuple[int, ...] | None = None,
    ) -> None:
        self.name = name
        self.value_columns = value_columns
        self.place = place
        self.observers: tuple[Observer, ...] = ()
        self._encode = encode
        self._decode = decode
        self._rows: ShardedDict[K, V] = ShardedDict()
        self.get = self._rows.get  # bound once: it is called several times for each request
        self._keys: SortedKeys[K] = SortedKeys()
        self._views: tuple[ChangeListener, ...] = ()
        self.size = 0  # the same as `len`, for checks that run for every log entry

    def tables(self) -> list[Table[Any, Any]]:
        """Return the table itself in a list: a single table can serve as the tables of a domain."""
        return [self]

    def __len__(self) -> int:
        return self.size

    def __contains__(self, key: K) -> bool:
        return key in self._rows

    def __iter__(self) -> Iterator[K]:
        """Yield the keys in order. Rows must not be added or removed meanwhile."""
        return iter(self._keys)

    def items(self) -> Iterator[tuple[K, V]]:
        """Yield (key, record) in key order. Rows must not be added or removed meanwhile."""
        return zip(self._keys, self.values(), strict=True)

    def values(self) -> Iterator[V]:
        """Yield the records in key order. Rows must not be added or removed meanwhile."""
        return self.records(self._keys)

    def records(self, keys: Iterable[K]) -> Iterator[V]:
        """Yield the records of these keys, each only when it is asked for."""
        return self._rows.values_of(keys)

    def __getitem__(self, key: K) -> V:
        return self._rows[key]

    def keys_between(
        self,
        low: K | None = None,
        high: K | None = None,
        *,
        inclusive: tuple[bool, bool] = (True, False),
        reverse: bool = False,
    ) -> Iterator[K]:
        """Yield the keys of an interval in order, by default low <= key < high. None leaves a side
        open.

        Rows must not be added or removed meanwhile."""
        return self._keys.between(low, high, inclusive, reverse)

    def absent(self, index: ShardedDict[K, Any]) -> list[K]:
        """Return the keys of an index that are not in the table, in order."""
        return index.without(self._rows)

    def rank(self, key: K) -> int:
        """Return the number of keys smaller than `key`, which need not be in the table."""
        return self._keys.rank(key)

    def sample(self, stride: int) -> list[K]:
        """Return every `stride`th key, in order."""
        return self._keys.sample(stride)

    def insert(self, key: K, record: V) -> None:
        """Add a record under a new key."""
        self._rows.put(key, record)
        if self._rows.size == self.size:
            raise InvariantViolation("inserted key is new", (self.name, key))
        self.size += 1
        if self._views:
            for view in self._views:
                view.keep_absence(key)
        self._keys.add(key)
        if self.observers:
            for observer in self.observers:
                observer.inserted(key, record)

    def edit(self, key: K) -> V:
        """Return a record that the caller may change in place. Raises KeyError if there is none."""
        record = self._rows[key]
        if self._views:  # called several times a request; there is rarely a view
            for view in self._views:
                view.keep(key, record)
        return record

    def replace(self, key: K, record: V) -> None:
        """Replace the record object of an existing key."""
        self.edit(key)
        self._rows.put(key, record)

    def remove(self, key: K) -> V:
        """Remove and return a record. Raises KeyError if there is none."""
        if self._views:
            self.edit(key)
        record = self._rows.pop(key)
        self._keys.remove(key)
        self.size -= 1
        if self.observers:
            for observer in self.observers:
                observer.removed(key)
        return record

    def remove_adjacent(self, keys: list[K]) -> list[V]:
        """Do the same as `remove` for one or more keys in ascending order. This is quicker if no
        other key is between them."""
        if self._views or self.observers:
            return [self.remove(key) for key in keys]
        self._keys.remove_adjacent(keys)
        self.size -= len(keys)
        return [self._rows.pop(key) for key in keys]

    def pop_first(self) -> tuple[K, V]:
        """Remove and return the record with the smallest key. Raises IndexError if there is
        none."""
        key = self._keys.first()
        record = self.edit(key)
        self._rows.pop(key)
        self._keys.pop_first()
        self.size -= 1
        for observer in self.observers:
            observer.removed(key)
        return key, record

    def row(self, key: K) -> Row:
        """Return the record of `key` as a row."""
        return self._encode(key, self._rows[key])

    def freeze(self, budget: ViewBudget | None = None) -> View[K, V]:
        """Open a view of the table as it is now, in constant time. Views do not affect each
        other."""
        view = View(self, budget or ViewBudget())
        self.listen(view)
        return view

    @property
    def has_view(self) -> bool:
        """True while any view of the table is open."""
        return any(isinstance(one, View) for one in self._views)

    def listen(self, listener: ChangeListener) -> None:
        """Report every change to a listener."""
        self._views += (listener,)

    def unlisten(self, listener: ChangeListener) -> None:
        """Undo `listen`. Idempotent."""
        self._views = tuple([one for one in self._views if one is not listener])

    def load(
        self,
        rows: Iterable[GivenRow],
        decode: Callable[[GivenRow], tuple[K, V]] | None = None,
    ) -> None:
        """Insert rows that a view emitted. No view of the table may be open yet. `decode` replaces
        the table's own function."""
        invariant(not self._views, "loaded table is not frozen", self.name)
        records = self._rows
        before = len(records)
        keys = records.update(map(decode or self._decode, rows))
        invariant(len(records) == before + len(keys), "loaded keys are new", self.name)
        # Sorting never compares a single key, and a view would repeat the key None forever.
        first: Any = keys[0] if keys else 0
        invariant(first <= first, "loaded keys have an order", self.name)  # noqa: PLR0124
        self._keys.update(keys)
        self.size = records.size


class View(Generic[K, V]):
    """The rows of a table as of one moment, read in slices in key order.

    `next_rows` returns up to `max_rows` rows, fewer if they are large, and an empty list once there
    are no more. It raises ViewGivenUpError when the budget is exceeded. The caller must `close` the
    view in the end, also after the last row; this makes mutations cheap again."""

    __slots__ = ("_at_start", "_budget", "_cursor", "_done", "_last", "_saved", "_table", "name")

    def __init__(self, table: Table[K, V], budget: ViewBudget) -> None:
        self.name = table.name
        self._table = table
        self._budget = budget
        self._cursor: K | None = None
        self._at_start = True
        self._done = not len(table)
        self._last: K | None = table._keys.last() if len(table) else None
        # Pre-images ahead of the cursor. None means that the key had no record at the freeze.
        self._saved: Any = {} if self._done else SortedDict()

    def keep(self, key: K, record: V) -> None:
        """Save a record before it changes or is removed."""
        if self._is_ahead(key) and key not in self._saved:
            self._save(key, self._table._encode(key, record))

    def keep_absence(self, key: K) -> None:
        """Save the absence of a key before it is inserted."""
        if self._is_ahead(key) and key not in self._saved:
            self._save(key, None)

    @property
    def done(self) -> bool:
        """True if there are no more rows."""
        return self._done

    def next_rows(self, max_rows: int) -> list[Row]:
        rows = self.look_for_rows(max_rows)
        while not rows and not self._done:
            rows = self.look_for_rows(max_rows)
        return rows

    def look_for_rows(self, max_rows: int) -> list[Row]:
        """Return the next slice of rows. It may be empty although there are more rows, if very many
        keys have been added since the freeze."""
        if self._budget.overdrawn:
            self.close()
            raise ViewGivenUpError(
                f"the rows of table {self.name} that changed while it was being read exceed the "
                f"buffer of {self._budget.max_bytes} bytes"
            )
        rows: list[Row] = []
        weight = 0
        while len(rows) < max_rows and weight < _SLICE_WEIGHT and not self._done:
            weight += self._walk(max_rows - len(rows), _SLICE_WEIGHT - weight, rows)
        return rows

    def close(self) -> None:
        """Close the view. It is safe to call this twice."""
        self._done = True
        self._saved.clear()
        self._table.unlisten(self)

    def _is_ahead(self, key: K) -> bool:
        if self._done:
            return False
        return key <= self._last and (self._at_start or key > self._cursor)  # type: ignore[operator]

    def _save(self, key: K, row: Row | None) -> None:
        budget = self._budget
        budget.take(_held_bytes(row))
        if budget.overdrawn:  # the saved rows will never be read
            self.close()
        else:
            self._saved[key] = row

    def _walk(self, max_keys: int, max_weight: int, rows: list[Row]) -> int:
        """Move the cursor over up to `max_keys` keys of the table or of the saved rows. Return the
        weight of the rows found, the last of which may exceed `max_weight`."""
        table, saved = self._table, self._saved
        low = None if self._at_start else self._cursor
        keys: list[Any] = list(
            islice(table._keys.between(low, self._last, (False, True)), max_keys)
        )
        if saved:
            kept = islice(saved.irange(low, self._last, (False, True)), max_keys)
            keys = list(islice(_without_repeats(merge(keys, kept)), max_keys))
        if not keys:
            self._done = True
            return 0
        encode, live = table._encode, table._rows
        weight = 0
        for key in keys:
            row: Row | None
            if saved and key in saved:
                row = saved.pop(key)
                self._budget.give_back(_held_bytes(row))
            else:
                row = encode(key, live[key])
            self._cursor = key
            if row is None:
                weight += _ABSENT_WEIGHT
                continue
            rows.append(row)
            weight += weight_of(row)
            if weight >= max_weight:
                break
        self._at_start = False
        return weight


def _held_bytes(row: Row | None) -> int:
    return _SAVED_ROW_BYTES if row is None else _SAVED_ROW_BYTES + weight_of(row)


def _without_repeats(keys: Iterable[K]) -> Iterator[K]:
    previous: object = None
    for key in keys:
        if key != previous:
            yield key
        previous = key


class SnapshotFormatError(Exception):
    """Rows that this version cannot have written and does not understand."""


class NewerSnapshotError(SnapshotFormatError):
    """The snapshot is of a feature level that this build does not support."""
