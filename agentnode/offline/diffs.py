"""Line diffs of inputs and results, in which a prompt appears as its own lines."""

from __future__ import annotations

import difflib
import json
from collections.abc import Iterator
from itertools import islice
from typing import Any, Final

from agentnode.replay.journal.lease_paths import portable

_CONTEXT_LINES: Final = 2
_COMPARED_LINES: Final = 1_000  # from the first difference on, since difflib is quadratic
_SHOWN_LINES: Final = 60
_LINE_CHARS: Final = 200


def value_in(data: bytes) -> Any:
    """Return stored bytes as JSON if they are that."""
    try:
        return json.loads(data or b"null")
    except ValueError, RecursionError:
        return data


def diff_of(recorded: Any, now: Any) -> tuple[str, ...]:
    """Return the lines that differ, or nothing if the values are equal apart from the place
    of their workspaces."""
    old, new = list(_lines(recorded, "")), list(_lines(now, ""))
    unequal = (at for at, (a, b) in enumerate(zip(old, new, strict=False)) if a != b)
    start = max(0, next(unequal, min(len(old), len(new))) - _CONTEXT_LINES)
    window = slice(start, start + _COMPARED_LINES)
    diff = difflib.unified_diff(old[window], new[window], n=_CONTEXT_LINES, lineterm="")
    lines = ["..." if one.startswith("@@") else one for one in islice(diff, 3, None)]
    return (*lines[:_SHOWN_LINES], "...") if len(lines) > _SHOWN_LINES else tuple(lines)


def _lines(value: Any, path: str) -> Iterator[str]:
    if isinstance(value, dict) and value:
        for name in sorted(value):
            yield from _lines(value[name], f"{path}.{name}" if path else name)
    elif isinstance(value, list) and value:
        for at, one in enumerate(value):
            yield from _lines(one, f"{path}[{at}]")
    else:
        is_text = isinstance(value, str) and "\n" in value
        text = portable(f"{path}:\n{value}" if is_text else f"{path}: {value!r}")
        for line in text.split("\n"):
            yield from (line[at : at + _LINE_CHARS] for at in range(0, len(line) or 1, _LINE_CHARS))
