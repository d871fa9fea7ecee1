"""Baggage: the request context that travels with a submit, in the form of the W3C header."""

from __future__ import annotations

from collections.abc import Awaitable, Mapping
from contextvars import ContextVar
from typing import Final, TypeVar
from urllib.parse import quote, unquote

BAGGAGE_HEADER: Final = "baggage"
CLEARED: Final = ","  # has no entries, but keeps a child from inheriting its parent's
MAX_BAGGAGE_BYTES: Final = 256  # it must fit into a message header

outgoing_baggage: Final = ContextVar("baggage", default="")

_T = TypeVar("_T")


async def with_baggage(baggage: str, submit: Awaitable[_T]) -> _T:
    """Attach encoded baggage to the tasks and workflows that `submit` creates."""
    before = outgoing_baggage.get()
    outgoing_baggage.set(baggage)
    try:
        return await submit
    finally:
        outgoing_baggage.set(before)


def encode_baggage(entries: Mapping[str, str]) -> str:
    """Return the header for these entries. Raises TypeError or ValueError for invalid ones."""
    for name, value in entries.items():
        if not isinstance(name, str) or not isinstance(value, str):
            raise TypeError(
                f"baggage names and values must be strings, but {name!r} has a value of type"
                f" {type(value).__name__}: convert it with str(), or omit it"
            )
    text = ",".join(f"{quote(name)}={quote(value, '/:@')}" for name, value in entries.items())
    if len(text) > MAX_BAGGAGE_BYTES:
        raise ValueError(
            f"baggage can have at most {MAX_BAGGAGE_BYTES} bytes when URL-encoded, not {len(text)}:"
            " keep only IDs in it, and pass other data as arguments"
        )
    return text


def decode_baggage(text: str) -> dict[str, str]:
    """Return the entries of a header, without their properties. Malformed entries are skipped."""
    entries = (one.partition(";")[0].partition("=") for one in text.split(","))
    return {unquote(name.strip()): unquote(value.strip()) for name, sign, value in entries if sign}
