"""Hints: facts about a value that its JSON cannot express, written as tabs between the tokens.

A key of their own would reach other languages, workflow fields and earlier workers as data, and
some of those reject unknown keys. Every JSON parser skips whitespace, so they all read the same
value as without hints. A tab cannot occur in a JSON string, and the serializer writes no other.

Two tabs end a payload whose fields were all declared by the task function that has sent it."""

from __future__ import annotations

from typing import Final

_DECLARED: Final = b"\t\t"


def as_declared(payload: bytes) -> bytes:
    """Return a payload with the hint that its reader must know all of its fields."""
    return payload + _DECLARED


def is_declared(payload: bytes) -> bool:
    """Return whether a payload comes from `as_declared`."""
    return payload.endswith(_DECLARED)


def without_hints(data: bytes) -> bytes:
    """Return JSON as it is written without hints. Do not pass other bytes."""
    return data.replace(b"\t", b"")
