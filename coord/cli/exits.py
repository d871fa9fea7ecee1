"""The exit codes of `coord`, and the errors that lead to them."""

from __future__ import annotations

from coord.common.terminal import entry
from coord.common.terminal.systems import is_posix, needs_posix

# `coord --help` does not load the client.
lazy from coord.client.transport.errors import (
    CoordError,
    DefiniteError,
    NoLeaderError,
    UnavailableError,
)

OK = 0
REFUSED = 1  # refused, failed or not found
USAGE = entry.USAGE
UNREACHABLE = 3
NOTHING_TO_DO = 4
LOST = 5  # a handle or a detached lock is no longer held
INTERRUPTED = entry.INTERRUPTED


class CommandError(Exception):
    """An error that ends a command with one line on standard error."""

    def __init__(self, message: str, code: int = REFUSED) -> None:
        super().__init__(message)
        self.code = code


def require_posix(command: str) -> None:
    """Refuse a command that cannot run on Windows."""
    if not is_posix():
        raise CommandError(needs_posix(command))


def explain(error: CoordError) -> CommandError:
    """Return the line and the exit code for an error of the client."""
    message = str(error) or type(error).__name__
    task_id = error.metadata.get("task_id") if error.reason == "TASK_NOT_FOUND" else None
    if task_id and not (task_id[0] == "t" and task_id[1:].isdigit()):
        message = (
            f"task {task_id!r} was not found: pass a task ID such as t5, which `coord task list`"
            " shows. For a workflow, use `coord workflow`"
        )
    if error.reason and error.reason not in message:
        message = f"{message} ({error.reason})"
    if isinstance(error, NoLeaderError | UnavailableError):
        return CommandError(message, UNREACHABLE)
    if isinstance(error, DefiniteError):
        return CommandError(message, REFUSED)
    if error.definite:  # a read, which has no outcome besides its answer
        return CommandError(message, UNREACHABLE)
    return CommandError(f"{message}; the request may still have taken effect", UNREACHABLE)
