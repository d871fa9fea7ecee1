"""The cost limits of one key-value request: the rows and bytes that it touches, counted before
anything changes.

The number of operations says little about the work: a single operation can name every key. A row is
a key that a comparison, a read or a deletion examines, or that a step writes. Bytes count where
values are compared, sorted or returned.
"""

from __future__ import annotations

from typing import Final

from coord.core.base.levels import BOUNDS_LEVEL, HIGHEST_LEVEL
from coord.core.base.limits import Limits
from coord.core.base.refusal import Reason, Rejected, refuse
from coord.core.kv.keys import KeyValue

_UNBOUNDED: Final = 1 << 62
_ROW_BYTES: Final = 48
"""The approximate size of a pair in a reply beyond its key and value."""


class OverBudgetError(Exception):
    """The request exceeds its budget. Its evaluation ends, and nothing has been changed."""

    def __init__(self, refusal: Rejected) -> None:
        super().__init__(refusal.reason)
        self.refusal = refusal


class RequestBudget:
    """The budget of one request. Every method raises OverBudgetError if the budget is exceeded.

    `rows` and `bytes_seen` count what has been used. `level` is the feature level whose rules the
    request follows."""

    __slots__ = (
        "_bytes_name",
        "_max_bytes",
        "_max_rows",
        "_rows_name",
        "_weight",
        "answered",
        "bytes_seen",
        "level",
        "rows",
    )

    def __init__(
        self,
        level: int,
        max_rows: int,
        max_bytes: int,
        weight: int,
        rows_name: str,
        bytes_name: str,
    ) -> None:
        self.level = level
        self._max_rows = max_rows
        self._max_bytes = max_bytes
        self._weight = weight
        self._rows_name = rows_name
        self._bytes_name = bytes_name
        self.rows = 0
        self.bytes_seen = 0
        self.answered = 0

    def look_at(self, rows: int) -> None:
        """Count rows that are read, compared or iterated over."""
        self.rows += rows
        self.require(self.rows)

    def require(self, rows: int) -> None:
        """Refuse a request that names too many rows, without using any of the budget."""
        if rows > self._max_rows:
            raise OverBudgetError(_refusal(self._rows_name, "rows", rows, self._max_rows))

    def write(self, rows: int) -> None:
        """Count rows that are put or deleted."""
        self.look_at(rows * self._weight)

    def examine(self, size: int) -> None:
        """Count bytes of values that are compared or sorted."""
        self.bytes_seen += size
        if self.bytes_seen > self._max_bytes:
            raise self._over_bytes(self.bytes_seen)

    def answer(self, kvs: tuple[KeyValue, ...]) -> None:
        """Count pairs that go into the reply."""
        if self._max_bytes == _UNBOUNDED:
            return
        size = sum([len(kv.key) + len(kv.value) for kv in kvs]) + _ROW_BYTES * len(kvs)
        self.answered += size
        if self.answered > self._max_bytes:
            raise self._over_bytes(self.answered)

    def _over_bytes(self, size: int) -> OverBudgetError:
        return OverBudgetError(_refusal(self._bytes_name, "bytes", size, self._max_bytes))


def write_budget(limits: Limits, level: int) -> RequestBudget:
    """Return the budget of a put, a delete or a transaction. Below BOUNDS_LEVEL it has no
    limits."""
    if level < BOUNDS_LEVEL:
        return RequestBudget(level, _UNBOUNDED, _UNBOUNDED, 1, "", "")
    return RequestBudget(
        level,
        limits.max_txn_rows,
        limits.max_reply_bytes,
        limits.row_weight_written,
        "max_txn_rows",
        "max_reply_bytes",
    )


def read_budget(limits: Limits) -> RequestBudget:
    """Return the budget of a range read. A read is not a command, so it follows the newest rules at
    every level."""
    rows, size = limits.max_range_keys, limits.max_answer_bytes
    return RequestBudget(HIGHEST_LEVEL, rows, size, 1, "max_range_keys", "max_answer_bytes")


def _refusal(bound: str, unit: str, size: int, limit: int) -> Rejected:
    return refuse(
        Reason.TOO_LARGE,
        ("bound", bound),
        ("limit", str(limit)),
        ("size", str(size)),
        ("unit", unit),
    )
