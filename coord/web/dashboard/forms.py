"""Parsing submitted forms in slices, so that a large one does not delay other requests."""

from __future__ import annotations

import asyncio
import binascii
import re
from typing import Final

MAX_FIELDS: Final = 10_000
_SLICE_BYTES: Final = 16_384
_LONE_PERCENT: Final = re.compile(rb"%(?![0-9A-Fa-f]{2})")
_AS_QUOTED_PRINTABLE: Final = bytes.maketrans(b"%+", b"= ")


async def parse_form(body: bytes) -> list[tuple[str, str]]:
    """Return the fields of a URL-encoded form. Raises UnicodeDecodeError."""
    fields = []
    for field in filter(None, body.split(b"&")):
        name, _, value = field.partition(b"=")
        fields.append((await _unquote(name), await _unquote(value)))
    return fields


async def _unquote(encoded: bytes) -> str:
    decoded, start = bytearray(), 0
    while start < len(encoded):
        end = start + _SLICE_BYTES
        if (escape := encoded.find(b"%", end - 2, end)) >= 0:  # it would be cut in two
            end = escape
        decoded += _unescaped(encoded[start:end])
        start = end
        await asyncio.sleep(0)
    return decoded.decode()


def _unescaped(encoded: bytes) -> bytes:
    """Decode like `unquote_to_bytes`, which takes seconds for megabytes of escapes.
    Quoted-printable has the same escapes with another sign, and a decoder in C."""
    escaped = _LONE_PERCENT.sub(b"%25", encoded).replace(b"=", b"%3D")
    return binascii.a2b_qp(escaped.translate(_AS_QUOTED_PRINTABLE))
