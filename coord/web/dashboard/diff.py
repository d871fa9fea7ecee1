"""The difference between two values, line by line, with bounded work and output."""

from __future__ import annotations

import re
from collections.abc import Iterator
from difflib import SequenceMatcher
from typing import Final, NamedTuple

_CONTEXT: Final = 3
_MAX_COMPARED: Final = 1_000  # lines; a larger change is shown as one replacement
_MAX_ROWS: Final = 2_000
_MAX_CHARS: Final = 200_000
_MAX_INDENTED_BYTES: Final = 100_000
_MAX_INDENT: Final = 20
_HEX_BYTES: Final = 16
_JSON_TOKEN: Final = re.compile(
    r'"(?>[^"\\]|\\.)*+"?|\{\}|\[\]|[{}\[\],:]|[^"{}\[\],:\s]+', re.DOTALL
)


class Row(NamedTuple):
    """A line that is the `same`, was `removed` or `added`, or a `gap` that stands for others. A
    unified diff also has the kinds `path`, `hunk` and `text`."""

    kind: str
    text: str
    is_private: bool = False


def diff(old: bytes | None, new: bytes | None) -> list[Row]:
    """Return the rows that turn `old` into `new`, where None is a missing key. Equal values have
    none. One-line JSON is indented first, and binary values are compared in hexadecimal."""
    if old == new:
        return []
    values = [one for one in (old, new) if one is not None]
    split = _hex_lines if not all(map(_is_text, values)) else _text_lines
    if split is _text_lines and all(map(_is_json_line, values)):
        indented = [_json_lines(one) for one in values]
        if len(indented) == 1 or indented[0] != indented[1]:
            split = _json_lines
    return bounded(_rows([] if old is None else split(old), [] if new is None else split(new)))


def text_diff(old: bytes, new: bytes) -> list[Row] | None:
    """Return the rows that turn one file into another, or None unless both are text."""
    if not (_is_text(old) and _is_text(new)):
        return None
    before, after = (_text_lines(one.removesuffix(b"\n")) if one else [] for one in (old, new))
    rows = bounded(_rows(before, after))
    if old and new and old.endswith(b"\n") != (has_end := new.endswith(b"\n")):
        rows.append(Row("gap", f"The final line break was {'added' if has_end else 'removed'}."))
    return rows


def bounded(every_row: Iterator[Row], max_rows: int = _MAX_ROWS) -> list[Row]:
    """Return as many rows as a page can show, and a gap in place of the rest."""
    rows, left = list[Row](), _MAX_CHARS
    for row in every_row:
        rows.append(row._replace(text=row.text[:left]))
        left -= len(row.text)
        if left <= 0 or len(rows) == max_rows:
            return [*rows, Row("gap", "The rest is too long to show.")]
    return rows


def _rows(old: list[str], new: list[str]) -> Iterator[Row]:
    head = _common(old, new)
    tail = _common(old[head:][::-1], new[head:][::-1])
    yield from _unchanged(old[:head], 0, _CONTEXT)
    before, after = old[head : len(old) - tail], new[head : len(new) - tail]
    if max(len(before), len(after)) > _MAX_COMPARED:
        blocks = [("replace", 0, len(before), 0, len(after))]
    else:
        blocks = list(SequenceMatcher(None, before, after).get_opcodes())
    for kind, first, end, new_first, new_end in blocks:
        if kind == "equal":
            yield from _unchanged(before[first:end], _CONTEXT, _CONTEXT)
        else:
            yield from (Row("removed", line) for line in before[first:end])
            yield from (Row("added", line) for line in after[new_first:new_end])
    yield from _unchanged(old[len(old) - tail :], _CONTEXT, 0)


def _common(one: list[str], other: list[str]) -> int:
    pairs = enumerate(zip(one, other, strict=False))
    return next((at for at, (a, b) in pairs if a != b), min(len(one), len(other)))


def _unchanged(lines: list[str], first: int, last: int) -> list[Row]:
    hidden = len(lines) - first - last
    if hidden <= _CONTEXT:
        return [Row("same", line) for line in lines]
    kept = [Row("same", line) for line in lines[:first] + lines[len(lines) - last :]]
    return [*kept[:first], Row("gap", f"{hidden:,} unchanged lines"), *kept[first:]]


def _is_text(value: bytes) -> bool:
    try:
        return "\0" not in value.decode()
    except UnicodeDecodeError:
        return False


def _is_json_line(value: bytes) -> bool:
    ends = value[:1] + value[-1:]
    return ends in (b"{}", b"[]") and len(value) <= _MAX_INDENTED_BYTES and b"\n" not in value


def _text_lines(value: bytes) -> list[str]:
    return value.decode().split("\n")


def _hex_lines(value: bytes) -> list[str]:
    return [value[at : at + _HEX_BYTES].hex(" ") for at in range(0, len(value) or 1, _HEX_BYTES)]


def _json_lines(value: bytes) -> list[str]:
    """Indent JSON without parsing it, which would round numbers and drop duplicate keys."""
    lines, line, depth = list[str](), "", 0
    for token in _JSON_TOKEN.findall(value.decode()):
        if token in ("}", "]"):
            lines.append(line)
            line, depth = "", depth - 1
        line = (line or "  " * min(depth, _MAX_INDENT)) + (": " if token == ":" else token)
        if token in ("{", "[", ","):
            lines.append(line)
            line, depth = "", depth + (token != ",")
    return [one for one in (*lines, line) if one]
