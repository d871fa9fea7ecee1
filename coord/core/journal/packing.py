"""The packed form of a sealed journal.

Workers write keys as `name:digest`, a separator and a hint about the call site. Only the digest
differs between runs of one handler, so the rest is in a JSON list of *patterns*, which journals
share in memory. The *body* has these fields for each entry, with numbers as varints:

1. The index of its pattern.
2. Its time relative to the previous entry, in zigzag encoding.
3. The length of its digest or other name, of its JSON extras (0: as in the previous entry), and of
   its outcome plus one (0: the next reference).
4. The bytes of these three.

The pattern of an entry with marks has them as a fourth element.

If any entry has an input, the body continues with each entry's duration, the length of its input
plus one (0: the next reference), and the input's bytes.

The row of an `Opaque` journal has the header and the references as they are in memory. Older rows
list the header's fields and each reference, so a snapshot has to decode and encode them.

Snapshots and state digests cover all these parts, so their encoding must never change."""

from __future__ import annotations

import json
import struct
from collections.abc import Mapping, Sequence
from functools import lru_cache
from typing import Any, Final

from coord.common.journal_keys import split_digest
from coord.common.records import NamedTuple
from coord.core.base.table import GivenRow, Row, SnapshotFormatError
from coord.core.base.values import PACKED_REF, Ref, Refs, Value, size_of

_FORMAT: Final = 2
_WITH_INPUTS: Final = 3
_OPAQUE: Final = 4
_HEADER: Final = struct.Struct(">HIHQIH")
_MAX_SHARED_BYTES: Final = 4_096
_JSON: Final = json.JSONEncoder(separators=(",", ":"), ensure_ascii=False)

# Compared with what the cluster's memory quota counts for ordinary rows.
_SAVED_PER_ENTRY: Final = 470
_SAVED_PER_REF: Final = 110
_ROW_BYTES: Final = 200

Fields = tuple[str, int, Value, int, int, str, int, str, str]
"""The fields of an `Entry`, in order."""

Input = tuple[Value, int]
"""Its remaining fields: the input and the duration."""


class Packed:
    """An immutable journal. `data` is a header, the references and the body."""

    __slots__ = ("data", "patterns")

    def __init__(self, patterns: bytes, data: bytes) -> None:
        self.patterns = _shared(patterns) if len(patterns) <= _MAX_SHARED_BYTES else patterns
        self.data = data


class Opaque(Packed):
    """A journal that was sealed at OPAQUE_LEVEL or above. Only its row is different."""

    __slots__ = ()


class Header(NamedTuple):
    """The totals of a packed journal. `size` is the sum of its entries' sizes."""

    length: int
    size: int
    refs: int
    referenced_bytes: int
    input_bytes: int
    input_refs: int  # they come last

    @property
    def saved_bytes(self) -> int:
        """The memory that packing saves."""
        return self.length * _SAVED_PER_ENTRY + self.refs * _SAVED_PER_REF - _ROW_BYTES


def header_of(packed: Packed) -> Header:
    """Return the totals without decoding any entry."""
    return Header(*_HEADER.unpack_from(packed.data))


def input_refs_of(packed: Packed) -> list[Ref]:
    """Return the inputs that are on disk, without decoding the entries."""
    header = header_of(packed)
    end = _HEADER.size + header.refs * PACKED_REF.size
    return list(Refs(packed.data[end - header.input_refs * PACKED_REF.size : end]).unpack())


def pack(
    entries: list[Fields],
    size: int,
    inputs: Sequence[Input] = (),
    marks: Mapping[int, str] | None = None,
) -> Packed:
    """Return the packed form. `marks` has those of the entries that have any, by index."""
    patterns: dict[tuple[Any, ...], int] = {}
    refs: list[Ref] = []
    body = bytearray()
    previous: tuple[Any, ...] = ()
    previous_ms = 0
    for at, fields in enumerate(entries):
        key, state, outcome, token, attempt, worker, wall_ms, signal, detail = fields
        prefix, name, hint = split_digest(key)
        shared = (
            (state, prefix, hint, marks[at]) if marks and at in marks else (state, prefix, hint)
        )
        pattern = patterns.setdefault(shared, len(patterns))
        rest: tuple[Any, ...] = (token, attempt, worker, signal, detail)
        extras = b"" if rest == previous else _JSON.encode(rest).encode()
        if isinstance(outcome, Ref):
            refs.append(outcome)
            inline, length = b"", 0
        else:
            inline, length = outcome, len(outcome) + 1
        doubled = 2 * (wall_ms - previous_ms)
        zigzag = ~doubled if doubled < 0 else doubled
        _write_varints(body, [pattern, zigzag, len(name), len(extras), length])
        body += name + extras + inline
        previous, previous_ms = rest, wall_ms
    input_bytes = sum([size_of(given) for given, _ in inputs if given])
    outcome_refs = len(refs)
    if input_bytes:
        for given, duration_ms in inputs:
            if isinstance(given, Ref):
                refs.append(given)
                _write_varints(body, [duration_ms, 0])
            else:
                _write_varints(body, [duration_ms, len(given) + 1])
                body += given
    text = _JSON.encode(list(patterns)).encode()
    of_inputs = input_bytes, len(refs) - outcome_refs
    return Packed(text, _joined(len(entries), size, refs, bytes(body), of_inputs))


def unpack(packed: Packed) -> list[Fields]:
    """Return the entries that were packed."""
    return unpack_all(packed)[0]


def unpack_all(packed: Packed) -> tuple[list[Fields], list[Input], dict[int, str]]:
    """Return the entries, the input of each unless none has one, and the marks by index."""
    header, refs, body = _split(packed)
    refs.reverse()
    patterns = json.loads(packed.patterns.decode())
    entries: list[Fields] = []
    token = attempt = wall_ms = at = 0
    worker = signal = detail = ""
    marks: dict[int, str] = {}
    for index in range(header.length):
        (pattern, zigzag, name_bytes, extra_bytes, length), at = _read_varints(body, at, 5)
        state, prefix, hint, *more = patterns[pattern]
        if more:
            marks[index] = more[0]
        wall_ms += (~zigzag if zigzag & 1 else zigzag) // 2
        name, at = body[at : at + name_bytes], at + name_bytes
        key = (name.decode() if prefix is None else prefix + name.hex()) + hint
        if extra_bytes:
            extras, at = body[at : at + extra_bytes], at + extra_bytes
            token, attempt, worker, signal, detail = json.loads(extras.decode())
        if length:
            outcome: Value = body[at : at + length - 1]
            at += length - 1
        else:
            outcome = refs.pop()
        entries.append((key, state, outcome, token, attempt, worker, wall_ms, signal, detail))
    inputs: list[Input] = []
    while at < len(body):
        (duration_ms, length), at = _read_varints(body, at, 2)
        inputs.append((body[at : at + length - 1] if length else refs.pop(), duration_ms))
        at += max(0, length - 1)
    return entries, inputs, marks


def encode_packed(serial: int, packed: Packed) -> Row:
    """Return the row. It lists the references, so that snapshots and backups keep their values."""
    if isinstance(packed, Opaque):
        data, start = packed.data, _HEADER.size
        end = start + _HEADER.unpack_from(data)[2] * PACKED_REF.size
        return (serial, _OPAQUE, packed.patterns, data[:start], Refs(data[start:end]), data[end:])
    header, refs, body = _split(packed)
    rest = (header.length, header.size, packed.patterns, body, *refs)
    if header.input_bytes:
        return (serial, _WITH_INPUTS, *rest, header.input_refs, header.input_bytes)
    return (serial, _FORMAT, *rest)


def decode_packed(row: GivenRow) -> tuple[int, Packed]:
    """Return the serial and the packed journal in a row. Raises SnapshotFormatError."""
    if row[1] == _OPAQUE:
        serial, _, patterns, header, listed, body = row
        return serial, Opaque(patterns, header + listed.data + body)
    if row[1] not in (_FORMAT, _WITH_INPUTS):
        raise SnapshotFormatError(f"unsupported format {row[1]!r} of a sealed journal")
    serial, _, length, size, patterns, body, *refs = row
    of_inputs = (refs.pop(), refs.pop()) if row[1] == _WITH_INPUTS else (0, 0)
    return serial, Packed(patterns, _joined(length, size, refs, body, of_inputs))


@lru_cache(1_024)
def _shared(patterns: bytes) -> bytes:
    return patterns


def _write_varints(body: bytearray, numbers: list[int]) -> None:
    for number in numbers:
        rest = number
        while rest > 0x7F:
            body.append(rest & 0x7F | 0x80)
            rest >>= 7
        body.append(rest)


def _read_varints(body: bytes, at: int, count: int) -> tuple[list[int], int]:
    """Return the numbers at an offset, and the offset after them."""
    numbers = []
    for _ in range(count):
        number = shift = 0
        while (byte := body[at]) & 0x80:
            number |= (byte & 0x7F) << shift
            at, shift = at + 1, shift + 7
        numbers.append(number | byte << shift)
        at += 1
    return numbers, at


def _joined(
    length: int, size: int, refs: list[Ref], body: bytes, of_inputs: tuple[int, int]
) -> bytes:
    header = _HEADER.pack(length, size, len(refs), sum([ref.size for ref in refs]), *of_inputs)
    return b"".join([header, *[PACKED_REF.pack(ref.key, ref.size, ref.crc) for ref in refs], body])


def _split(packed: Packed) -> tuple[Header, list[Ref], bytes]:
    header, data = header_of(packed), packed.data
    end = _HEADER.size + header.refs * PACKED_REF.size
    return header, list(Refs(data[_HEADER.size : end]).unpack()), data[end:]
