"""Unified diffs in recorded values, and the files whose lines a page shows only on request."""

from __future__ import annotations

import re
from collections.abc import Iterator
from itertools import groupby
from typing import Final, NamedTuple

from coord.common.pointers import MAX_INLINE_BYTES
from coord.web.dashboard.diff import Row, bounded
from coord.web.dashboard.story.conversation import as_text, parsed

_MAX_FIELDS: Final = 20
_MAX_ROWS: Final = 10_000
_PRIVATE: Final = re.compile(
    r"(^|/)(\.(git|git-credentials|envrc|netrc|npmrc|pypirc|ssh|aws)|id_(rsa|ecdsa|ed25519))(/|$)"
    r"|(^|/)\.env[./_-]|\.(env|pem|key)$",
    re.IGNORECASE,
)
_START: Final = re.compile(r"^--- .*\n\+\+\+ .*\n@@ -\d", re.MULTILINE)
_HUNK: Final = re.compile(r"@@ -\d+(?:,(\d{1,9}))? \+\d+(?:,(\d{1,9}))? @@")
_KINDS: Final = {"+": "added", "-": "removed", " ": "same", "": "same"}


class Field(NamedTuple):
    """A whole value, or one field of an object. If it is a diff, `blocks` has its rows, and whether
    each group of them belongs to a private file."""

    name: str
    text: str
    blocks: list[tuple[bool, list[Row]]]


def has_private_name(path: str) -> bool:
    """Return whether files with such a path commonly hold credentials."""
    return bool(_PRIVATE.search(path))


def with_diffs(data: bytes | str) -> list[Field]:
    """Return the fields of a value, or none unless it, or one of its fields, is a unified diff."""
    if len(data) > MAX_INLINE_BYTES:
        return []
    value = (
        data if isinstance(data, str) else parsed(data) or data.decode(errors="backslashreplace")
    )
    named = value if isinstance(value, dict) and len(value) <= _MAX_FIELDS else {"": value}
    diffs = {name for name, one in named.items() if isinstance(one, str) and _START.search(one)}
    return [
        Field(name, as_text(one), _blocks(one, _MAX_ROWS // len(diffs)) if name in diffs else [])
        for name, one in (named.items() if diffs else ())
    ]


def _blocks(text: str, max_rows: int) -> list[tuple[bool, list[Row]]]:
    groups = groupby(bounded(_rows(text), max_rows), lambda row: row.is_private)
    return [(is_private, [*rows]) for is_private, rows in groups]


def _rows(text: str) -> Iterator[Row]:
    """Yield a row for every line. Only the counts in a hunk's header distinguish a removed line
    that begins with two dashes from the header of the next file."""
    old, new, is_private = 0, 0, False
    for line in text.removesuffix("\n").split("\n"):
        if (old > 0 or new > 0) and (kind := _KINDS.get(line[:1])):
            old, new = old - (kind != "added"), new - (kind != "removed")
            yield Row(kind, line[1:], is_private)
        elif hunk := _HUNK.match(line):
            old, new = int(hunk[1] or 1), int(hunk[2] or 1)
            yield Row("hunk", line, is_private)  # git quotes a line of the file in it
        elif line.startswith(("--- ", "+++ ")):
            path = line[4:].partition("\t")[0].strip('"\r')
            is_private = has_private_name(path) or (is_private and line[0] == "+")
            yield Row("path", line)
        elif line.startswith("\\ "):  # No newline at end of file
            yield Row("hunk", line, is_private)
        else:
            old = new = 0
            yield Row("text", line)
