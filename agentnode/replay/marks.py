"""Marks: what an entry's key records for the detection of changed code and skipped rounds.

Unlike hints, marks never select an entry, and most entries have none. They follow the last hint,
where a worker of 0.3.0 preserves them without knowing them."""

from __future__ import annotations

import functools
import inspect
import linecache
import zlib
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final, NamedTuple

from agentnode.replay.hints import digest

SEPARATOR: Final = "."


class Marks(NamedTuple):
    """The marks of a call without a key. A wait has only `checkpoint`."""

    order: str = ""  # its number among concurrent calls, which may finish in any order
    scope: str = ""  # stands for the enclosing step
    checkpoint: str = ""  # stands for the checkpoint at its start
    source: str = ""  # stands for the source code; only the first call after a deploy has it

    def __str__(self) -> str:
        return SEPARATOR.join(("", *self)).rstrip(SEPARATOR)


@functools.lru_cache(64)
def marks_in(text: str) -> Marks:
    """Return the marks that `str` has written."""
    return Marks(*text.split(SEPARATOR)[1:5])


def scope_mark(inside: str) -> str:
    """Return the mark for the calls inside a step, or "" for the handler's own calls."""
    return inside and digest(inside)


def checkpoint_mark(checkpoint: bytes) -> str:
    """Return the mark for the calls that follow a checkpoint."""
    return f"{zlib.crc32(checkpoint):x}" if checkpoint else ""


def source_mark(function: Callable[..., Any], version: str) -> str:
    """Return the mark for the file that defines a handler. Call this when the handler is declared,
    because a deploy may replace the file later. Bytecode would miss a module's constants."""
    try:
        path = inspect.getfile(inspect.unwrap(function))
        is_cell = function.__module__ == "__main__" and not Path(path).exists()
        text = "".join(linecache.getlines(path)) if is_cell else Path(path).read_text("latin-1")
    except (OSError, TypeError, ValueError):
        text = ""
    return digest(f"{version}\n{text}")
