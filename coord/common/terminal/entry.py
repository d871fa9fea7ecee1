"""The end of a command: every error becomes one line on standard error, and an exit code."""

from __future__ import annotations

from typing import Any

import typer

from coord.common.terminal.arguments import dash_hint
from coord.common.terminal.stdout import complete_output, print_stderr
from coord.common.terminal.text import printable

USAGE = 2
INTERRUPTED = 130  # as shells report SIGINT

# Typer brings its own copy of the classes for wrong usage. This is their root.
_PARSER_ERROR: type[Exception] = typer.BadParameter.__mro__[2]


class WrongUsageError(Exception):
    """A command line that was not understood. The message is one line."""


def run_app(app: typer.Typer, name: str) -> int:
    """Run the command that the arguments of this process name, and return its exit code.

    Raises WrongUsageError, OSError if the output is incomplete, and what the command raises."""
    try:
        with complete_output():
            code = app(prog_name=name, standalone_mode=False)
    except typer.Abort as abort:
        if isinstance(abort.__cause__, EOFError):  # Typer assumes that a prompt has raised it
            raise abort.__cause__ from None
        return INTERRUPTED
    except _PARSER_ERROR as error:
        if _is_help(error):
            return USAGE
        raise WrongUsageError(_usage_line(error)) from None
    return code if isinstance(code, int) else 0


def complain(message: str) -> None:
    """Print one line on standard error."""
    print_stderr(f"error: {printable(message)}")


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
    if context is None:
        return message
    if type(error).__name__ == "NoSuchOption":
        message += dash_hint(context, error.option_name)
    return f"{message}; see '{context.command_path} --help'"
