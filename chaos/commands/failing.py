"""The way in which commands refuse their arguments."""

from __future__ import annotations

from typing import NoReturn

import typer

from coord.common.terminal.entry import USAGE, complain


def fail(message: str) -> NoReturn:
    """Print one line to stderr and exit with 2."""
    complain(message)
    raise typer.Exit(USAGE)
