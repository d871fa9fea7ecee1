"""Passwords for commands. They come from a prompt or from standard input, never from the command
line, which others on the machine can see."""

from __future__ import annotations

import getpass
import sys

import typer

from coord.cli.exits import USAGE, CommandError
from coord.common.textfiles import TextFileError, read_lines, standard_input

_LONGEST = 4_096


def ask_password(prompt: str = "Password: ", *, twice: bool = False) -> str:
    """Return the password that somebody types, or the first line of standard input if that is not a
    terminal. With `twice`, it has to be typed twice."""
    if not sys.stdin.isatty():
        password = _first_line()
    else:
        password = _typed(prompt)
        if twice and password != _typed("Repeat the password: "):
            raise CommandError("the passwords do not match; nothing was changed")
    if not password:
        raise CommandError("no password given: type it, or pass it on standard input", USAGE)
    return password


def _typed(prompt: str) -> str:
    try:
        return getpass.getpass(prompt)
    except EOFError:  # Ctrl-D
        raise typer.Abort from None


def _first_line() -> str:
    try:
        return next((line for _, line in read_lines(standard_input(), _LONGEST)), "")
    except TextFileError as error:  # its cause would show a byte of the password
        raise CommandError(
            f"the password on standard input must be UTF-8 or UTF-16 text of at most {_LONGEST}"
            " characters",
            USAGE,
        ) from error
