"""The conversion of a batch of requests to the bytes of one log entry, and back.

The layout is msgpack: [version, now_ms, wall_ms, [[kind, principal, session_id, sequence,
acked_below, request_bytes], ...]]. A request in a namespace other than the default one has its name
as a seventh element. `request_bytes` are the bytes that the client sent; they are
never encoded again. The disk and the network have their own checksums to detect damage. An entry
that passed those but cannot be decoded here stops the node.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Sequence
from typing import Any, Final

import msgpack

from coord.common.records import NamedTuple
from coord.core.base.names import DEFAULT_NAMESPACE
from coord.core.batch import Batch, Request
from coord.node.codec.commands import Decode, decode, request_id
from coord.node.codec.errors import DecodeError, UnknownCommandError
from coord.node.codec.principal import principal_in

VERSION: Final = 1
_CACHE_BYTES: Final = 16 * 1024 * 1024  # the decoded requests take about the same again
_KEY_BYTES: Final = 1_024
_MAX_UINT64: Final = (1 << 64) - 1


class EnvelopeItem(NamedTuple):
    """One request in the log. `principal` is its text form (`coord.node.codec.principal`). Without
    a session, `session_id`, `sequence` and `acked_below` are all 0."""

    kind: int
    principal: str
    session_id: int
    sequence: int
    acked_below: int
    raw: bytes


class NamespacedItem(NamedTuple):
    """An `EnvelopeItem` with a namespace."""

    kind: int
    principal: str
    session_id: int
    sequence: int
    acked_below: int
    raw: bytes
    namespace: str


LogItem = EnvelopeItem | NamespacedItem


class Envelope(NamedTuple):
    """One log entry. `version` is the version of the layout."""

    version: int
    now_ms: int
    wall_ms: int
    items: tuple[LogItem, ...]


def encode_envelope(now_ms: int, wall_ms: int, items: Sequence[LogItem]) -> bytes:
    """Return the bytes of one log entry. Times are in milliseconds. An entry without items only
    advances time."""
    data: bytes = msgpack.packb([VERSION, now_ms, wall_ms, items])
    return data


def decode_envelope(data: bytes) -> Envelope:
    """Decode a log entry, but not the requests in it. Raises UnknownCommandError for another
    version, and DecodeError for anything else that is not an envelope."""
    try:
        value = msgpack.unpackb(data, use_list=False)
    except (ValueError, TypeError, RecursionError, msgpack.UnpackException) as error:
        raise DecodeError(
            f"log entry is not an envelope: {error or type(error).__name__}"
        ) from None
    if type(value) is not tuple or not value or type(value[0]) is not int:
        raise DecodeError("log entry is not an envelope: it does not start with a version")
    if value[0] != VERSION:
        raise UnknownCommandError(
            f"log entry has envelope version {value[0]}, but this build supports version "
            f"{VERSION}: upgrade this node"
        )
    if len(value) != 4 or not _is_count(value[1]) or not _is_count(value[2]):
        raise DecodeError("log entry is not an envelope: its times are missing")
    if type(value[3]) is not tuple:
        raise DecodeError("log entry is not an envelope: its requests are missing")
    return Envelope(VERSION, value[1], value[2], tuple([_item(item) for item in value[3]]))


def to_batch(
    data: bytes, cache: BatchCache | None = None, decode_command: Decode = decode
) -> Batch:
    """Return the batch in a log entry. Requests that were decoded when this node made the entry are
    taken (and removed) from the cache, if there is one. Only tests pass their own `decode_command`.

    Raises UnknownCommandError or DecodeError. Both mean that the node cannot continue."""
    if cache is not None:
        batch = cache.take(data)
        if batch is not None:
            return batch
    envelope = decode_envelope(data)
    return Batch(
        envelope.now_ms,
        envelope.wall_ms,
        [
            Request(
                decode_command(kind, raw),
                request_id(session_id, sequence, acked_below),
                principal_in(text),
                namespace[0] if namespace else DEFAULT_NAMESPACE,
            )
            for kind, text, session_id, sequence, acked_below, raw, *namespace in envelope.items
        ],
    )


class BatchCache:
    """The batches that this node proposed and has not applied yet, by the bytes of their entry.

    Equal bytes decode to equal batches, so a cached batch is always right, whatever has happened to
    the entry. A batch that is never requested is dropped once there are `capacity` newer ones, or
    newer ones of `max_bytes` together. A batch must not change after it was put here."""

    __slots__ = ("_batches", "_bytes", "_capacity", "_max_bytes")

    def __init__(self, capacity: int = 256, max_bytes: int = _CACHE_BYTES) -> None:
        self._batches: OrderedDict[bytes, tuple[bytes, Batch]] = OrderedDict()
        self._capacity = capacity
        self._max_bytes = max_bytes
        self._bytes = 0  # of the entries

    def __len__(self) -> int:
        return len(self._batches)

    def put(self, data: bytes, batch: Batch) -> None:
        """Store the batch that `data` decodes to."""
        key = _key_of(data)
        if key in self._batches:
            self._bytes -= len(self._batches.pop(key)[0])
        self._batches[key] = data, batch
        self._bytes += len(data)
        while len(self._batches) > self._capacity or self._bytes > self._max_bytes:
            _, (dropped, _) = self._batches.popitem(last=False)
            self._bytes -= len(dropped)

    def take(self, data: bytes) -> Batch | None:
        """Remove and return the batch of these bytes, or return None if it is unknown."""
        if not self._batches:  # as on followers
            return None
        stored, batch = self._batches.pop(_key_of(data), (b"", None))
        self._bytes -= len(stored)
        return batch if stored == data else None


def _key_of(data: bytes) -> bytes:
    """Return the start of an entry, which has its times and the identity of its first request.
    Hashing megabytes would take longer than comparing them."""
    return data[:_KEY_BYTES]


def _is_count(value: Any) -> bool:
    return type(value) is int and 0 <= value <= _MAX_UINT64


def _item(value: Any) -> LogItem:
    if type(value) is not tuple or not 6 <= len(value) <= 7:
        raise DecodeError("log entry contains a request that is not a list of six or seven fields")
    kind, principal, session_id, sequence, acked_below, raw, *namespace = value
    if (
        type(kind) is not int
        or type(principal) is not str
        or not _is_count(session_id)
        or not _is_count(sequence)
        or not _is_count(acked_below)
        or type(raw) is not bytes
        or (namespace and type(namespace[0]) is not str)
    ):
        raise DecodeError("log entry contains a request with fields of the wrong type")
    return NamespacedItem(*value) if namespace else EnvelopeItem(*value)
