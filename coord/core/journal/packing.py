"""The packed form of a sealed journal: one `bytes` object for all of its entries.

A header is followed by the references and by the body. The body is a JSON list of the entries, a
zero byte, and the outcomes that are not references. Snapshots and state digests cover the body, so
its encoding must never change."""

from __future__ import annotations

import json
import struct
from typing import Any, Final

from coord.core.base.table import GivenRow, Row, SnapshotFormatError
from coord.core.base.values import Ref, Value
from coord.records import NamedTuple

_FORMAT: Final = 1
_HEADER: Final = struct.Struct(">HIHQ")
_REF: Final = struct.Struct(">32sII")
_REFERENCED: Final = -1  # in place of an outcome's length

# Compared with what the cluster's memory quota counts for ordinary rows.
_SAVED_PER_ENTRY: Final = 470
_SAVED_PER_REF: Final = 110
_ROW_BYTES: Final = 200

Fields = tuple[str, int, Value, int, int, str, int, str, str]
"""The fields of an `Entry`, in order."""


class Header(NamedTuple):
    """The totals of a packed journal. `size` is the sum of its entries' sizes."""

    length: int
    size: int
    refs: int
    referenced_bytes: int

    @property
    def saved_bytes(self) -> int:
        """The memory that packing saves."""
        return self.length * _SAVED_PER_ENTRY + self.refs * _SAVED_PER_REF - _ROW_BYTES


def header_of(packed: bytes) -> Header:
    """Return the totals without decoding any entry."""
    return Header(*_HEADER.unpack_from(packed))


def pack(entries: list[Fields], size: int) -> bytes:
    """Return the packed form. An entry omits its last five fields if they equal those of the
    previous one, and its time is relative to that entry."""
    items: list[tuple[Any, ...]] = []
    refs: list[Ref] = []
    inline: list[bytes] = []
    previous: tuple[Any, ...] = ()
    previous_ms = 0
    for key, state, outcome, token, attempt, worker, wall_ms, signal, detail in entries:
        if isinstance(outcome, Ref):
            refs.append(outcome)
            length = _REFERENCED
        else:
            inline.append(outcome)
            length = len(outcome)
        rest: tuple[Any, ...] = (token, attempt, worker, signal, detail)
        items.append(
            (key, state, length, wall_ms - previous_ms, *(() if rest == previous else rest))
        )
        previous, previous_ms = rest, wall_ms
    text = json.dumps(items, separators=(",", ":"), ensure_ascii=False).encode()
    return _joined(len(entries), size, refs, b"".join([text, b"\0", *inline]))


def unpack(packed: bytes) -> list[Fields]:
    """Return the entries that were packed."""
    refs, body = _split(packed)
    refs.reverse()
    text, _, inline = body.partition(b"\0")
    entries: list[Fields] = []
    token = attempt = wall_ms = at = 0
    worker = signal = detail = ""
    for key, state, length, elapsed_ms, *rest in json.loads(text.decode()):
        if rest:
            token, attempt, worker, signal, detail = rest
        wall_ms += elapsed_ms
        if length == _REFERENCED:
            outcome: Value = refs.pop()
        else:
            outcome, at = inline[at : at + length], at + length
        entries.append((key, state, outcome, token, attempt, worker, wall_ms, signal, detail))
    return entries


def encode_packed(serial: int, packed: bytes) -> Row:
    """Return the row. It lists the references, so that snapshots and backups keep their values."""
    header = header_of(packed)
    refs, body = _split(packed)
    return (serial, _FORMAT, header.length, header.size, body, *refs)


def decode_packed(row: GivenRow) -> tuple[int, bytes]:
    """Return the serial and the packed journal in a row. Raises SnapshotFormatError."""
    serial, version, length, size, body, *refs = row
    if version != _FORMAT:
        raise SnapshotFormatError(f"unsupported format {version!r} of a sealed journal")
    return serial, _joined(length, size, refs, body)


def _joined(length: int, size: int, refs: list[Ref], body: bytes) -> bytes:
    header = _HEADER.pack(length, size, len(refs), sum([ref.size for ref in refs]))
    return b"".join([header, *[_REF.pack(ref.key, ref.size, ref.crc) for ref in refs], body])


def _split(packed: bytes) -> tuple[list[Ref], bytes]:
    end = _HEADER.size + header_of(packed).refs * _REF.size
    return [Ref(*fields) for fields in _REF.iter_unpack(packed[_HEADER.size : end])], packed[end:]
