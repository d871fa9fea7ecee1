"""Hints: facts about a value that its JSON cannot express, written as tabs between the tokens.

A key of their own would reach other languages, workflow fields and earlier workers as data, and
some of those reject unknown keys. Every JSON parser skips whitespace, so they all read the same
value as without hints. A tab cannot occur in a JSON string, and the serializer writes no other.

- Two tabs end a payload whose fields were all declared by the task function that has sent it.
- A tab between a key and its colon says that this field of a pydantic model is unset."""

from __future__ import annotations

import os
from typing import Final

UNSET: Final = os.urandom(16).hex()
"""Ends the key of an unset field in parsed JSON, which has no whitespace. It is never stored."""

_DECLARED: Final = b"\t\t"
_UNSET_HINT: Final = b'"\t:'
_UNSET_KEY: Final = f'{UNSET}":'.encode()


def as_declared(payload: bytes) -> bytes:
    """Return a payload with the hint that its reader must know all of its fields."""
    return payload + _DECLARED


def is_declared(payload: bytes) -> bool:
    """Return whether a payload comes from `as_declared`."""
    return payload.endswith(_DECLARED)


def has_unset(data: bytes) -> bool:
    """Return whether JSON has an unset field. In indented JSON, tabs only align the text."""
    return _UNSET_HINT in data and b"\n" not in data


def hints_to_keys(data: bytes) -> bytes:
    """Return JSON in which the keys of unset fields end with `UNSET`."""
    return data.replace(_UNSET_HINT, _UNSET_KEY) if has_unset(data) else data


def keys_to_hints(data: bytes) -> bytes:
    """Reverse `hints_to_keys`."""
    return data.replace(_UNSET_KEY, _UNSET_HINT)


def without_hints(data: bytes) -> bytes:
    """Return JSON as it is written without hints. Do not pass other bytes."""
    return data.replace(b"\t", b"")
