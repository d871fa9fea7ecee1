"""Measures how much each user adds to the state while the cluster is full.

A record is charged to the user whose request first enlarges it, until it shrinks back or is
removed. The measurement is local to a node and never affects how a command is applied."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from coord.common.records import NamedTuple
from coord.core.base.sizes import weight_of
from coord.core.base.table import Row, Table
from coord.core.base.values import Ref
from coord.core.journal.packing import header_of
from coord.core.journal.queries import journal_of
from coord.core.state import State

_RECORD_BYTES: Final = 400  # indexes, timers and the charge itself
_NOT_CHARGED: Final = ("audit", "cost_totals")  # they are bounded, and users cannot shrink them


class _Charge(NamedTuple):
    user: str
    memory_before: int
    disk_before: int
    memory: int = 0
    disk: int = 0


class Growth:
    """The bytes of `memory` and `disk` that each user has added, as of the last `update`.

    No further records are tracked for a user who has added `max_memory_bytes`."""

    def __init__(self, state: State, max_memory_bytes: int) -> None:
        self.state = state
        self.max_memory_bytes = max_memory_bytes
        self.memory: Counter[str] = Counter()
        self.disk: Counter[str] = Counter()
        journals = journal_of(state)
        rows, sealed = journals.tables()
        excluded = (*_NOT_CHARGED, rows.name, sealed.name)
        self._meters = [
            _Meter(self, one, partial(_row_in, one))
            for one in state.tables()
            if one.name not in excluded
        ]
        self._meters.append(_Meter(self, rows, journals.entries.row))
        self._sealed, self._unsealing = sealed, _Unsealing(self._meters[-1])
        sealed.listen(self._unsealing)
        for meter in self._meters:
            meter.table.listen(meter)

    def update(self) -> None:
        """Measure the records that have changed. Call it after each log entry."""
        for meter in self._meters:
            if meter.changed:
                meter.update()

    def close(self) -> None:
        """Stop measuring. Call it once."""
        for meter in self._meters:
            meter.table.unlisten(meter)
        self._sealed.unlisten(self._unsealing)
        self._meters = []
        del self._unsealing  # it refers back to this object


class _Meter:
    """The charges of one table, and its `ChangeListener`."""

    def __init__(
        self, growth: Growth, table: Table[Any, Any], row_of: Callable[[Any], Row | None]
    ) -> None:
        self._row_of = row_of
        self.table = table
        self.changed: dict[Any, _Charge] = {}
        self._growth = growth
        self._charges: dict[Any, _Charge] = {}

    def keep(self, key: Any, record: Any) -> None:
        self._note(key, is_new=False)

    def keep_absence(self, key: Any) -> None:
        self._note(key, is_new=True)

    def _note(self, key: Any, *, is_new: bool) -> None:
        if key in self.changed:
            return
        growth = self._growth
        caller = growth.state.ctx.caller
        if key in self._charges:
            self.changed[key] = self._charges.pop(key)
        elif caller is not None and growth.memory[caller.user] < growth.max_memory_bytes:
            memory, disk = (0, 0) if is_new else self._measure(key)
            self.changed[key] = _Charge(caller.user, memory, disk)

    def update(self) -> None:
        for key, old in self.changed.items():
            memory, disk = self._measure(key)
            memory, disk = max(0, memory - old.memory_before), max(0, disk - old.disk_before)
            self._growth.memory[old.user] += memory - old.memory
            self._growth.disk[old.user] += disk - old.disk
            if memory or disk:
                self._charges[key] = old._replace(memory=memory, disk=disk)
        self.changed.clear()

    def _measure(self, key: Any) -> tuple[int, int]:
        row = self._row_of(key)
        return (0, 0) if row is None else (_RECORD_BYTES + weight_of(row), _referenced_bytes(row))


class _Unsealing:
    """The `ChangeListener` of sealed journals. Their entries keep their charges until they are
    purged, and are not charged again to the user whose request unseals them."""

    def __init__(self, entries: _Meter) -> None:
        self._entries = entries

    def keep(self, key: Any, record: Any) -> None:
        for number in range(1, header_of(record).length + 1):
            self._entries.keep((key, number), None)

    def keep_absence(self, key: Any) -> None:
        pass


def _row_in(table: Table[Any, Any], key: Any) -> Row | None:
    return table.row(key) if key in table else None


def _referenced_bytes(row: Any) -> int:
    size = 0
    for value in row:
        kind = type(value)
        if kind is Ref:
            size += value.size
        elif kind is tuple or kind is list:
            size += _referenced_bytes(value)
    return size
