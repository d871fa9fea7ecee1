"""A progress bar on a terminal."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Protocol

lazy from rich.console import Console
lazy from rich.progress import BarColumn, Progress, TextColumn, TimeRemainingColumn

from coord.common.escapes import escape_line


class Show(Protocol):
    """What moves a bar. A `total` replaces the one that it has."""

    def __call__(self, completed: int, text: str, total: int | None = None) -> None: ...


@contextmanager
def progress_bar(text: str, total: int | None) -> Iterator[Show]:
    """Show a bar on standard error while the block runs, if that is a terminal. Yields a function
    that takes how much is done, and a new text. Nothing stays on the terminal afterwards."""
    if not sys.stderr.isatty():
        yield lambda completed, text, total=None: None
        return
    columns = (TextColumn("{task.description}", markup=False), BarColumn(), TimeRemainingColumn())
    console = Console(stderr=True)
    with Progress(*columns, console=console, transient=True, redirect_stdout=False) as shown:
        bar = shown.add_task(escape_line(text), total=total)

        def show(completed: int, text: str, total: int | None = None) -> None:
            shown.update(bar, completed=completed, description=escape_line(text), total=total)

        yield show
