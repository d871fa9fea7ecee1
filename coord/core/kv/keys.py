"""Key-value pairs, intervals of keys, and drafts of changes to them.

A draft is an overlay on the live keys. It holds what the steps of a transaction have put and
deleted so far, and it answers reads from both. A transaction first runs on a draft, so that any
step can still exceed the budget and refuse it. Committing the draft cannot fail."""

from __future__ import annotations

from collections.abc import Iterator
from heapq import merge
from typing import Final

from coord.common.records import NamedTuple
from coord.core.base.access import Span
from coord.core.base.bounds import check_bytes
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Reason, Rejected
from coord.core.base.sorted_keys import SortedKeys
from coord.core.base.table import Table

_FROM_KEY_ON: Final = b"\0"
"""As a range_end: every key from `key` on."""


class KeyValue(NamedTuple):
    """A key-value pair: mvccpb.KeyValue of etcd v3."""

    key: bytes
    value: bytes
    create_revision: int
    mod_revision: int
    version: int
    lease: int


def interval(key: bytes, range_end: bytes) -> tuple[bytes, bytes | None]:
    """Return the interval low <= key < high that `key` and `range_end` mean. If high is None, it
    has no end."""
    if not range_end:
        return key, key + b"\0"
    return key, None if range_end == _FROM_KEY_ON else range_end


def keys_in(key: bytes, range_end: bytes) -> Span:
    """Return the same interval in the form that access rules use."""
    return Span(*interval(key, range_end))


_EMPTY_KEY: Final = Rejected(
    Reason.INVALID_ARGUMENT, "etcdserver: key is not provided", (("field", "key"),)
)


def validate_keys(key: bytes, range_end: bytes = b"") -> Rejected | None:
    """Return why a key or the end of its range is refused, or None."""
    if not key:
        return _EMPTY_KEY
    # The end may be one byte longer than a key: a range may end just after the longest key.
    limit = LIMITS.max_key_bytes
    return check_bytes("key", key, limit) or check_bytes("range_end", range_end, limit + 1)


Live = Table[bytes, KeyValue]

_NONE: Final[SortedKeys[bytes]] = SortedKeys()  # shared; never modified


class Draft:
    """The overlay. `changed` holds keys in the order of their first change; None means deleted."""

    __slots__ = ("_deleted", "_new", "changed", "live")

    def __init__(self, live: Live) -> None:
        self.live = live
        self.changed: dict[bytes, KeyValue | None] = {}
        # `_new`: keys that exist now but not among the live keys. `_deleted`: live keys that are
        # gone. Most drafts need neither.
        self._new: SortedKeys[bytes] = _NONE
        self._deleted: SortedKeys[bytes] = _NONE

    def get(self, key: bytes) -> KeyValue | None:
        """Return the pair of a key, or None."""
        if key in self.changed:
            return self.changed[key]
        return self.live.get(key)

    def put(self, kv: KeyValue) -> None:
        key = kv.key
        if key not in self.live:
            if self.changed.get(key) is None:
                if self._new is _NONE:
                    self._new = SortedKeys()
                self._new.add(key)
        elif key in self.changed and self.changed[key] is None:
            self._deleted.remove(key)
        self.changed[key] = kv

    def delete(self, key: bytes) -> None:
        """Delete a key that exists."""
        if key in self.live:
            if self._deleted is _NONE:
                self._deleted = SortedKeys()
            self._deleted.add(key)
        else:
            self._new.remove(key)
        self.changed[key] = None

    def count(self, low: bytes, high: bytes | None) -> int:
        """Return the number of keys in low <= key < high, without iterating over them."""
        live = self.live
        end = len(live) if high is None else live.rank(high)
        found = max(0, end - live.rank(low))
        if self.changed:
            found += _count(self._new, low, high) - _count(self._deleted, low, high)
        return found

    def between(self, low: bytes, high: bytes | None, reverse: bool = False) -> Iterator[KeyValue]:
        """Yield the pairs in low <= key < high in key order. The draft must not change
        meanwhile."""
        live, changed = self.live, self.changed
        if high is not None and high <= low:
            return iter(())
        keys = live.keys_between(low, high, reverse=reverse)
        if not changed:
            return live.records(keys)
        if len(self._new):
            keys = merge(keys, self._new.between(low, high, reverse=reverse), reverse=reverse)
        return self._present(keys)

    def _present(self, keys: Iterator[bytes]) -> Iterator[KeyValue]:
        for key in keys:
            kv = self.get(key)
            if kv is not None:
                yield kv


def _count(keys: SortedKeys[bytes], low: bytes, high: bytes | None) -> int:
    if not len(keys):
        return 0
    end = len(keys) if high is None else keys.rank(high)
    return max(0, end - keys.rank(low))


def rows_in(draft: Draft, key: bytes, range_end: bytes) -> int:
    """Return the number of keys that `key` and `range_end` name. A single key counts 1 even if it
    does not exist."""
    return draft.count(*interval(key, range_end)) if range_end else 1
