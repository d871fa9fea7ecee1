"""Bytes inside JSON. Bytes that are valid UTF-8 are a string, and others are `{"$base64": "..."}`.

No string is ever read as base64, so text can contain anything."""

from __future__ import annotations

import base64
from typing import Any, Final

from coord.client.serializer.shapes import Shape

BASE64: Final = "$base64"


class Binary(Shape):
    """The shape of bytes that need not be text."""

    def _exact(self, value: Any) -> Any:
        return bytes_form(value) if isinstance(value, bytes | bytearray) else super()._exact(value)


def bytes_form(value: bytes | bytearray) -> str | dict[str, str]:
    """Return the JSON data for bytes."""
    try:
        return value.decode()
    except UnicodeDecodeError:
        return {BASE64: base64.b64encode(value).decode()}


def is_base64(data: object) -> bool:
    """Return whether JSON data stands for bytes that are not text."""
    return type(data) is dict and len(data) == 1 and type(data.get(BASE64)) is str


def with_bytes(data: Any) -> Any:
    """Return JSON data with bytes in place of their base64. Raises ValueError if that is
    invalid."""
    if is_base64(data):
        return base64.b64decode(data[BASE64], validate=True)
    if type(data) is dict:
        return {key: with_bytes(one) for key, one in data.items()}
    return [with_bytes(one) for one in data] if type(data) is list else data
