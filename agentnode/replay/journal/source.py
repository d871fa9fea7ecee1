"""The mark of a handler's source, by which a journal shows that the code has changed."""

from __future__ import annotations

import inspect
import linecache
from collections.abc import Callable
from pathlib import Path
from typing import Any

from agentnode.replay.journal.marks import digest


def source_mark(function: Callable[..., Any], version: str) -> str:
    """Return the mark of the file that defines a handler. Call this when the handler is declared,
    because a deploy may replace the file later. Bytecode would miss a module's constants."""
    try:
        path = inspect.getfile(inspect.unwrap(function))
        is_cell = function.__module__ == "__main__" and not Path(path).exists()
        text = "".join(linecache.getlines(path)) if is_cell else Path(path).read_text("latin-1")
    except OSError, TypeError, ValueError:
        text = ""
    return digest(f"{version}\n{text}")
