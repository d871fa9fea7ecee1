"""One-line forms of arguments. All results are plain text, which templates escape."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import Final

from coord.common.pointers import is_pointer
from coord.web.dashboard.formats import gist

_READ_BYTES: Final = 512
_HUNK: Final = "@@ -"  # the lines of a diff may be those of a private file
_DIFF_HEADER: Final = re.compile(r"(?:diff --git a/|--- .*\n\+\+\+ b/)(\S+)")
_JSON_START: Final = re.compile(
    r'\s*(\{\s*["}]|\[\s*([]["{]|[-\d.]+\s*[],])|"(?:[^"\\]|\\.)*["\\]?$)'
)
_TOKEN: Final = re.compile(
    r'"((?:[^"\\]+|\\u[0-9a-fA-F]{4}|\\["\\/bfnrt])*)("|.*)|[][{},:]|[^][{},:"\s]+', re.DOTALL
)


def brief(value: bytes | str, width: int = 160, field_width: int = 60) -> str:
    """Return a value, or its beginning, without JSON's quotes: "repo: shop, issue: 12"."""
    if isinstance(value, str):
        text = value[:_READ_BYTES]
    elif is_pointer(value):
        return ""
    else:
        text = value[:_READ_BYTES].decode(errors="replace").removesuffix("\ufffd")
        if "\ufffd" in text or "\0" in text:
            return "binary data"
    if not _JSON_START.match(text):
        return gist(text.partition(_HUNK)[0], width)
    return gist("".join(_unquoted(text, field_width)), width)


def _unquoted(text: str, field_width: int) -> Iterator[str]:
    """This works on tokens, because the JSON may end anywhere."""
    depth = 0
    for found in _TOKEN.finditer(text):
        token, inner = found[0], found[1]
        if inner is not None:
            if "\\" in inner:
                inner = json.loads(f'"{inner}"', strict=False).encode(errors="replace").decode()
            shown, hunk, _ = inner.partition(_HUNK)
            if header := _DIFF_HEADER.match(shown):
                shown = f"changes to {header[1]}"
            shown = shown[: field_width if depth else None]
            is_whole = shown == inner and found[2] == '"'
            yield (shown or '""') if is_whole else f"{shown.rstrip().removesuffix('…')}…"
            if hunk and not inner.partition(_HUNK)[2].strip().count("\n"):
                return  # the diff's lines may be the next items of a list
        elif token in ",:":
            yield f"{token} "
        else:
            depth -= token in "]}"
            yield token if depth else ""
            depth += token in "[{"
