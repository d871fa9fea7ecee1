"""The limit on the number of parts of a request, checked before the parts become objects.

A few bytes can encode a part. Without a limit, a message of 8 MiB would become millions of objects
before any check could say that a thousand are allowed. The limit applies to incoming requests;
those in the log have already passed it.
"""

from __future__ import annotations

from functools import cache
from typing import Any, Final

from google.protobuf.descriptor import Descriptor, FieldDescriptor

from coord.core.base.bounds import too_many
from coord.node.codec.errors import TooManyPartsError
from coord.node.codec.kinds import ROWS

SCANNED_BYTES: Final = 32 * 1024
"""The size up to which a request is not scanned, because its number of parts is harmless."""

_TEXTS: Final = (FieldDescriptor.TYPE_STRING, FieldDescriptor.TYPE_BYTES)
# The first byte of a part has wire type 2. So there are no more parts than such bytes, which are
# far quicker to count than parts, unless these are large.
_NO_PART_BEGINS: Final = bytes(byte for byte in range(256) if byte & 7 != 2)
_SIFTED_BYTES: Final = 256 * 1024
_MAX_DEPTH: Final = 100  # the limit of protobuf itself

_Parts = dict[int, Any]  # number of a field with parts -> the parts' own fields, a _Parts again


def check_bytes(kind: int, raw: bytes) -> None:
    """Refuse a request that would become too many objects when it is parsed. Raises
    TooManyPartsError.

    Bytes that are not a valid message pass: the parser will report the error."""
    if len(raw) <= SCANNED_BYTES:
        return
    descriptor, most = ROWS[kind].request.DESCRIPTOR, ROWS[kind].max_parts
    if len(raw) <= _SIFTED_BYTES and len(raw.translate(None, _NO_PART_BEGINS)) <= most:
        return
    try:
        left = _scan(_parts_of(descriptor), raw, 0, len(raw), most, _MAX_DEPTH)
    except IndexError:
        return
    if left < 0:
        raise TooManyPartsError(too_many("the request", most, "parts"))


def check_counts(kind: int, message: Any) -> None:
    """Refuse lists that are too long, before their items are decoded. Raises TooManyPartsError."""
    for field, limit, refusal in ROWS[kind].counted:
        count = len(getattr(message, field))
        if count > limit:
            raise TooManyPartsError(refusal or too_many(field, limit, "items", count))


@cache
def _parts_of(descriptor: Descriptor) -> _Parts:
    parts: _Parts = {}
    _fill(descriptor, parts, {descriptor.full_name: parts})
    return parts


def _fill(descriptor: Descriptor, parts: _Parts, known: dict[str, _Parts]) -> None:
    """Add the fields of a message type. Types may contain themselves, so known types are linked to
    and not visited again."""
    for field in descriptor.fields:
        inner = field.message_type
        if inner is None:
            if field.is_repeated and field.type in _TEXTS:
                parts[field.number] = {}
        elif inner.full_name in known:
            parts[field.number] = known[inner.full_name]
        else:
            parts[field.number] = known[inner.full_name] = {}
            _fill(inner, known[inner.full_name], known)


def _scan(parts: _Parts, raw: bytes, at: int, end: int, left: int, depth: int) -> int:
    """Return the allowance that is left after the fields of one message. A negative result means
    too many parts."""
    while at < end and left >= 0:
        # Most numbers take one byte, and a function call for each would take most of the time.
        tag, at = (raw[at], at + 1) if raw[at] < 0x80 else _varint(raw, at)
        wire_type = tag & 7
        if wire_type == 2:
            size, at = (raw[at], at + 1) if raw[at] < 0x80 else _varint(raw, at)
            inner = parts.get(tag >> 3)
            if inner is not None:
                left -= 1
                if inner and depth:
                    left = _scan(inner, raw, at, min(at + size, end), left, depth - 1)
            at += size
        elif wire_type == 0:
            at = at + 1 if raw[at] < 0x80 else _varint(raw, at)[1]
        elif wire_type == 1:
            at += 8
        elif wire_type == 5:
            at += 4
        else:
            break
    return left


def _varint(raw: bytes, at: int) -> tuple[int, int]:
    """Return (value, position after it). Raises IndexError if the value is truncated."""
    byte = raw[at]
    if byte < 0x80:
        return byte, at + 1
    value, shift = byte & 0x7F, 7
    while byte >= 0x80 and shift < 70:
        at += 1
        byte = raw[at]
        value |= (byte & 0x7F) << shift
        shift += 7
    return value, at + 1
