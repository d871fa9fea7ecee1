"""Prints what a model has written."""

from __future__ import annotations

from typing import TextIO

from coord.common.escapes import escape_line


def show(text: str, file: TextIO | None = None) -> None:
    """Escape control characters, with which a diff could hide its own lines."""
    for line in text.removesuffix("\n").split("\n"):
        print(escape_line(line.expandtabs()), file=file, flush=True)
