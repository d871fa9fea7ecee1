"""Deterministic reading of JSON text: values for keys, labels and delays, and slices for maps.

The outcome depends on the text alone. See `coord.core.base.json_values`.
Slices are cut out of the text rather
than encoded again, so they keep their bytes."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from json import JSONDecoder
from json.decoder import WHITESPACE  # type: ignore[attr-defined]
from typing import Any, Final

from coord.common.pointers import MARK
from coord.core.base.context import Context
from coord.core.base.json_values import LARGE, MISSING, is_too_deep, parse_json, value_below
from coord.core.base.values import Value
from coord.core.workflows.data.reading import plain
from coord.core.workflows.state.records import Part, Parts

_DECODER: Final = JSONDecoder(parse_int=float)
_MAX_MEMBERS: Final = 10_000  # of the objects and lists along a path, together
_MAX_CHARACTERS: Final = 8 << 20  # likewise: each step reads its part of the text again
_BYTES_A_STEP: Final = 1_500  # of `Context.steps_left`: to read so many takes as long


class Reader:
    """Parses each JSON text once, and charges the work to the entry."""

    __slots__ = ("_ctx", "_parsed")

    def __init__(self, ctx: Context) -> None:
        self._ctx = ctx
        self._parsed: dict[bytes, Any] = {}

    def value(self, data: Value | Parts | None, path: str = "") -> Any:
        """Return the value at a dotted path, or MISSING. All of `data` must be at hand."""
        if data is None:
            return MISSING
        if isinstance(data, tuple):
            return value_below(self._composed(data), path)
        return value_below(self._parse(plain(self._ctx, data)), path)

    def _parse(self, data: bytes) -> Any:
        if MARK in data:
            return LARGE
        if data not in self._parsed:
            self._ctx.steps_left -= len(data) // _BYTES_A_STEP
            self._parsed[data] = parse_json(data)
        return self._parsed[data]

    def _composed(self, parts: Parts) -> Any:
        """Return what `coord.node.codec.workflows.inputs.composed` gives a worker."""
        found: list[tuple[str, Any]] = []
        lists: dict[str, list[Any]] = {}
        for part in parts:
            if not part.in_list:
                found.append((part.name, self._part(part)))
                continue
            if part.name not in lists:
                found.append((part.name, lists.setdefault(part.name, [])))
            lists[part.name].append(self._part(part))
        if all(name for name, _ in found):
            return dict(found)
        return found[0][1] if len(found) == 1 else [value for _, value in found]

    def _part(self, part: Part) -> Any:
        return self.value(part.value, part.field)


def is_list(data: bytes) -> bool:
    """Return whether JSON text begins as a list does."""
    return data.lstrip()[:1] == b"["


def is_null(data: bytes) -> bool:
    """Return whether JSON text is null or empty."""
    return data.strip() in {b"", b"null"}


def elements_of(data: bytes, limit: int) -> list[bytes] | None:
    """Return the first `limit` elements of a JSON list; None if the text is not a list."""
    if not is_list(data) or is_too_deep(data):
        return None
    try:
        return [value.encode() for _, value in islice(_members(data.decode()), limit)]
    except ValueError:
        return None


def value_at(data: bytes, path: str) -> bytes | None:
    """Return the value at a dotted path; None if there is none, or if it is too expensive to reach.
    A field whose name is the whole path takes precedence, and numbers index lists."""
    if is_too_deep(data):
        return None
    members_left, characters_left = _MAX_MEMBERS, _MAX_CHARACTERS
    try:
        text = data.decode()
        while (characters_left := characters_left - len(text)) >= 0:
            members = list(islice(_members(text), members_left))
            members_left, by_name = members_left - len(members), dict(members)
            if path in by_name:
                return by_name[path].encode()
            step, dot, path = path.partition(".")
            if not dot or step not in by_name:
                break
            text = by_name[step]
    except ValueError:
        return None
    return None


def _members(text: str) -> Iterator[tuple[str, str]]:
    """Yield the names and texts of the members of an object, or the indexes and texts of the
    elements of a list. Raises ValueError for any other text."""
    text = text.strip(" \t\r\n")
    if text[:1] + text[-1:] not in {"[]", "{}"}:
        raise ValueError("neither a list nor an object")
    at, last, index = _after_space(text, 1), len(text) - 1, 0
    while at < last:
        at = _after(",", text, at) if index else at
        name = str(index)
        if text[0] == "{":
            name, at = _DECODER.raw_decode(text, at)
            if not isinstance(name, str):
                raise ValueError("a name is not a string")
            at = _after(":", text, _after_space(text, at))
        end = _DECODER.raw_decode(text, at)[1]
        if end > last:
            raise ValueError("the closing bracket is missing")
        yield name, text[at:end]
        at, index = _after_space(text, end), index + 1


def _after(sign: str, text: str, at: int) -> int:
    if text[at : at + 1] != sign:
        raise ValueError(f"{sign} is missing")
    return _after_space(text, at + 1)


def _after_space(text: str, at: int) -> int:
    end: int = WHITESPACE.match(text, at).end()
    return end
