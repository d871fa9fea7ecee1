"""Pointers, which stand in for payloads, results and outcomes that are too large for one request.

The bytes of such a value are a blob. The task, journal or workflow holds a pointer to it, and
passes that on like any other value. Equal contents have equal pointers, so idempotency checks work
as usual.

    pointer   MARK, the digest of the content (32 bytes), its size (8 bytes, big-endian)
    pick      MARK, 32 zero bytes, two lengths (4 bytes each), a field name, a JSON text

Workflows compose JSON from several values, so a pointer can also occur within a text. A pick stands
for one field of a text that contains pointers, which only a client can extract; with an empty
name, for `coord.workflow.arguments.input_members`. MARK is not valid UTF-8, so it never occurs in
JSON. Workflows refuse any other value that contains it, because readers would misread that."""

from __future__ import annotations

import struct
from collections.abc import Iterator
from typing import Final, NamedTuple

CHUNK_BYTES: Final = 256 * 1024
"""The size of every chunk of a blob except the last."""

MAX_BLOB_BYTES: Final = 1024 * 1024 * 1024
MAX_VALUE_BYTES: Final = 64 * 1024 * 1024 + 1024
"""The limit behind a pointer: 64 MiB, and a little for quotes and argument names."""

MAX_INLINE_BYTES: Final = 1024 * 1024
"""The largest value that needs no pointer."""

TOO_LARGE_TO_SHOW: Final = b'"(too large to show)"'

MARK: Final = bytes.fromhex("ffc1b70b9e5df8a3d20c6fe4915a87fe")
STRAY_MARK: Final = (
    "is or contains a pointer to a large value where none is allowed: pass the result of"
    " upload_value unchanged, and only as a task's payload or result or to start a workflow;"
    " encode binary data that contains the same marker as base64"
)
"""The error message that follows the name of a field."""

_POINTER: Final = struct.Struct(">16s32sQ")
_PICK: Final = struct.Struct(">16s32sII")
_NO_DIGEST: Final = bytes(32)
POINTER_BYTES: Final = _POINTER.size


class Pointer(NamedTuple):
    """A parsed pointer. `name` is the name of the blob within its owner."""

    name: str
    size: int


class Pick(NamedTuple):
    """A parsed pick."""

    field: str
    text: bytes


def pointer_to(digest: bytes, size: int) -> bytes:
    """Return the pointer to a content."""
    return _POINTER.pack(MARK, digest, size)


def pick_of(field: str, text: bytes) -> bytes:
    """Return the pick of a field from a text that contains pointers."""
    name = field.encode()
    return _PICK.pack(MARK, _NO_DIGEST, len(name), len(text)) + name + text


def is_pointer(value: object) -> bool:
    """Return whether a whole value is a pointer."""
    return type(value) is bytes and len(value) == POINTER_BYTES and value.startswith(MARK)


def parse(pointer: bytes) -> Pointer:
    """Return the name and the size in a pointer."""
    _, digest, size = _POINTER.unpack(pointer)
    return Pointer(digest.hex(), size)


def pieces(data: bytes) -> Iterator[bytes | Pointer | Pick]:
    """Yield the pointers and picks in a value, and the plain bytes around them."""
    at = 0
    while 0 <= (start := data.find(MARK, at)) <= len(data) - POINTER_BYTES:
        if start > at:
            yield data[at:start]
        at = start + POINTER_BYTES
        _, digest, field_bytes, text_bytes = _PICK.unpack(data[start:at])
        if digest != _NO_DIGEST:
            yield parse(data[start:at])
            continue
        middle = at + field_bytes
        yield Pick(data[at:middle].decode(errors="replace"), data[middle : middle + text_bytes])
        at = middle + text_bytes
    if at < len(data):
        yield data[at:]


def size_behind(data: bytes) -> int:
    """Return the bytes that a reader must download to resolve a value."""
    return sum(
        piece.size if isinstance(piece, Pointer) else size_behind(piece.text)
        for piece in pieces(data)
        if not isinstance(piece, bytes)
    )
