"""The end of a command: every error becomes one line on standard error, and an exit code."""

from __future__ import annotations

import os
import sys
from typing import Any

import typer

from coord.common.terminal.text import printable

USAGE = 2
INTERRUPTED = 130  # as shells report SIGINT

# Typer brings its own copy of the classes for wrong usage. This is their root.
_PARSER_ERROR: type[Exception] = typer.BadParameter.__mro__[2]


class WrongUsageError(Exception):
    """A command line that was not understood. The message is one line."""


def run_app(app: typer.Typer, name: str) -> int:
    """Run the command that the arguments of this process name, and return its exit code.

    Raises WrongUsageError, and everything that the command raises."""
    try:
        code = app(prog_name=name, standalone_mode=False)
    except typer.Abort:
        return INTERRUPTED
    except _PARSER_ERROR as error:
        if _is_help(error):
            return USAGE
        raise WrongUsageError(_usage_line(error)) from None
    return code if isinstance(code, int) else 0


def complain(message: str) -> None:
    """Print one line on standard error."""
    sys.stderr.write(f"error: {printable(message)}\n")


def leave_a_broken_pipe() -> None:
    """Replace standard output when its reader has left, so that Python does not complain at the
    end."""
    os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())


def _is_help(error: Any) -> bool:
    """Return whether the error shows help. A group without a command does so, which is no
    complaint."""
    if type(error).__name__ != "NoArgsIsHelpError":
        return False
    error.show()
    return True


def _usage_line(error: Any) -> str:
    message = " ".join(str(error.format_message()).split()).rstrip(".")
    message = message.replace(": Value error, ", ": ")  # what Pydantic puts before the reason
    message = message[:1].lower() + message[1:]
    context = getattr(error, "ctx", None)
    return message if context is None else f"{message}; see '{context.command_path} --help'"
