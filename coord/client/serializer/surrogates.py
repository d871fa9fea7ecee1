"""Replaces lone surrogates with U+FFFD. JavaScript and some model APIs produce them by cutting text
within an emoji. JSON can escape them, but neither UTF-8 nor Pydantic accepts them."""

import re
from typing import Final

_ANY: Final = re.compile(rb"\\u[dD][89a-fA-F]")
_HIGH: Final = rb"\\u[dD][89abAB][0-9a-fA-F]{2}"
_LOW: Final = rb"\\u[dD][c-fC-F][0-9a-fA-F]{2}"
_LONE: Final = re.compile(b"%s(?!%s)|%s(?<!%s%s)" % (_HIGH, _LOW, _LOW, _HIGH, _LOW))


def well_formed(text: str) -> str:
    """Return text that UTF-8 can encode."""
    if text.isascii():
        return text
    return text.encode("utf-16", "surrogatepass").decode("utf-16", "replace")


def well_formed_json(data: bytes) -> bytes:
    """Return JSON without lone surrogates. If it has none, its bytes are unchanged."""
    if not _ANY.search(data):
        return data
    # After this replacement, every backslash begins an escape.
    fixed, count = _LONE.subn(rb"\\ufffd", data.replace(b"\\\\", rb"\u005c"))
    return fixed if count else data
