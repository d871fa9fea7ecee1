"""Parsing submitted forms in slices, so that a large one does not delay other requests."""

from __future__ import annotations

import asyncio
from typing import Final
from urllib.parse import unquote_to_bytes

MAX_FIELDS: Final = 10_000
_SLICE_BYTES: Final = 4_096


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
        decoded += unquote_to_bytes(encoded[start:end].replace(b"+", b" "))
        start = end
        await asyncio.sleep(0)
    return decoded.decode()
