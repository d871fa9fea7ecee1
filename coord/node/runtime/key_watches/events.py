"""Changes of keys as etcd's events. A change is encoded once, however many watchers receive it."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import groupby
from operator import attrgetter, itemgetter
from typing import Final

from coord.common.records import NamedTuple
from coord.core.kv.changes import KeyChange
from coord.core.kv.keys import KeyValue
from coord.node.codec import wire
from coord.node.codec.kv import key_value
from coord.pb import etcd_kv_pb2 as kv_pb

MESSAGE_BYTES: Final = 512 * 1024
"""Events are combined into responses of up to this size, and fragments have this size."""
MAX_REVISION_BYTES: Final = 32 * 1024 * 1024
"""The largest revision that is sent in one response, to a watcher that accepts no fragments."""

_EVENTS_FIELD: Final = 11
_EVENT_BYTES: Final = 200  # in memory, beyond its keys and values
_CACHED_BYTES: Final = 65_536  # encoding a larger event costs little more than copying it


class Interest(NamedTuple):
    """The events that a watcher receives: those of low <= key < high that pass its filters."""

    low: bytes
    high: bytes | None
    puts: bool = True
    deletes: bool = True
    prev_kv: bool = False


class Change:
    """The change of one key. `after` is None for a deletion."""

    __slots__ = ("_encoded", "after", "before", "key", "revision")

    def __init__(
        self, revision: int, key: bytes, before: KeyValue | None, after: KeyValue | None
    ) -> None:
        self.revision = revision
        self.key = key
        self.before = before
        self.after = after
        self._encoded = [b"", b""]  # without and with the previous pair

    def is_of(self, interest: Interest) -> bool:
        low, high, puts, deletes, _ = interest
        in_range = low <= self.key and (high is None or self.key < high)
        return in_range and (deletes if self.after is None else puts)

    def size(self, prev_kv: bool) -> int:
        size = _EVENT_BYTES + len(self.key) + (0 if self.after is None else len(self.after.value))
        if prev_kv and self.before is not None:
            size += len(self.key) + len(self.before.value)
        return size

    def encoded(self, prev_kv: bool) -> bytes:
        """Return the event as a field of a WatchResponse."""
        data = self._encoded[prev_kv]
        if not data:
            data = wire.field(_EVENTS_FIELD, self._event(prev_kv).SerializeToString())
            if len(data) <= _CACHED_BYTES:
                self._encoded[prev_kv] = data
        return data

    def _event(self, prev_kv: bool) -> kv_pb.Event:
        previous = key_value(self.before) if prev_kv and self.before is not None else None
        if self.after is not None:
            return kv_pb.Event(kv=key_value(self.after), prev_kv=previous)
        gone = kv_pb.KeyValue(key=self.key, mod_revision=self.revision)
        return kv_pb.Event(type=kv_pb.Event.DELETE, kv=gone, prev_kv=previous)


def changes_in(rows: Iterable[KeyChange]) -> list[Change]:
    """Return the changes by revision and key. A key that a transaction has both created and
    deleted has not changed."""
    ordered = sorted(rows, key=itemgetter(0, 1))
    return [Change(*row) for row in ordered if row[2] is not None or row[3] is not None]


class Batch:
    """The events of whole revisions for one interest, shared by all its watchers. `holders` counts
    the watchers that have it queued. A `fragment` is continued by the next batch."""

    __slots__ = ("_encoded", "changes", "first", "fragment", "holders", "last", "prev_kv", "size")

    def __init__(self, changes: list[Change], prev_kv: bool, *, fragment: bool = False) -> None:
        self.changes = changes
        self.prev_kv = prev_kv
        self.fragment = fragment
        self.first = changes[0].revision
        self.last = changes[-1].revision
        self.size = sum([change.size(prev_kv) for change in changes])
        self.holders = 0
        self._encoded = b""

    def encoded(self) -> bytes:
        """Return the events as fields of a WatchResponse."""
        data = self._encoded or b"".join([one.encoded(self.prev_kv) for one in self.changes])
        if self.size <= MESSAGE_BYTES:
            self._encoded = data
        return data

    def split(self, *, fragments: bool) -> Iterator[Batch]:
        """Yield parts that each fit a response. Without `fragments`, a revision stays whole."""
        taken: list[Change] = []
        size = 0
        for _, of_revision in groupby(self.changes, attrgetter("revision")):
            whole = list(of_revision)
            for unit in [[one] for one in whole] if fragments else [whole]:
                unit_size = sum([one.size(self.prev_kv) for one in unit])
                if taken and size + unit_size > MESSAGE_BYTES:
                    continued = taken[-1].revision == unit[0].revision
                    yield Batch(taken, self.prev_kv, fragment=continued)
                    taken, size = [], 0
                taken += unit
                size += unit_size
        yield Batch(taken, self.prev_kv)
