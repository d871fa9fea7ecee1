"""Why an attempt, or a task, ended without a report from its worker.

A task holds the cause, and `last_error` is the user's own text. Below REASONS_LEVEL, `last_error`
holds the stored sentence of the cause, and workflow histories do so at every level. Stored
sentences are digested and must not change; `_SHOWN` rewords them for readers."""

from __future__ import annotations

from enum import IntEnum
from typing import Final

from coord.common.causes import REPORTED
from coord.core.base import legacy_messages
from coord.core.base.context import Context
from coord.core.base.levels import CAUSES_LEVEL, EARLIER_ERROR_LEVEL, REASONS_LEVEL
from coord.core.sessions.state import SessionEnd
from coord.core.tasks.labels import MAILBOX_LABEL
from coord.core.tasks.records import Task
from coord.core.tasks.states import DEAD


class Cause(IntEnum):
    """The numbers are stored, and are never reused."""

    SESSION_EXPIRED = 1
    SESSION_CLOSED = 2
    NO_HEARTBEAT = 3  # within so many milliseconds
    ATTEMPT_TIMEOUT = 4  # of so many milliseconds
    NO_PROGRESS = 5  # for so many milliseconds
    TOTAL_TIMEOUT = 6  # of so many milliseconds
    QUEUE_DELETED = 7
    NOT_STARTED = 8  # within so many milliseconds
    KEY_IN_USE = 9  # its concurrency key, by the task with this serial
    MADE_WAY = 10  # for the newer task of its concurrency key with this serial
    WORKFLOW_STOPPED = 11
    PARENT_CANCELLED = 12  # the task with this serial
    HEDGE_LOST = 13  # to the copy with this serial
    ARGUMENTS_UNREAD = 14  # see `coord.core.tasks.declared.catching_up`
    OPTIONS_REFUSED = 15
    EARLIER_ERROR = 16  # it was cancelled without a reason, and keeps its `last_error`
    AGENT_CONTINUED = 17  # without this instance; its `last_error` says more
    KEY_DEADLOCK = 20  # its exclusive key was held by the task with this serial


_STORED: Final = {
    Cause.SESSION_EXPIRED: "session expired",
    Cause.SESSION_CLOSED: "session closed",
    Cause.NO_HEARTBEAT: "no heartbeat for {} ms",
    Cause.ATTEMPT_TIMEOUT: "attempt time-out of {} ms is over",
    Cause.NO_PROGRESS: "no progress for {} ms",
    Cause.TOTAL_TIMEOUT: "total time-out of {} ms is over",
    Cause.QUEUE_DELETED: "its queue was deleted",
    Cause.NOT_STARTED: "no worker took it within {} ms",
    Cause.KEY_IN_USE: "its concurrency key was in use by task t{}",
    Cause.WORKFLOW_STOPPED: "its workflow does not need it any more",
    Cause.HEDGE_LOST: "its copy t{} finished first",
    Cause.PARENT_CANCELLED: "its parent t{} was cancelled",
    Cause.MADE_WAY: "it made way for task t{}, which has the same concurrency key",
    Cause.KEY_DEADLOCK: (
        "deadlock: its concurrency key is held by task t{}, which cannot continue until this task "
        'has finished. Call tasks with keys in a consistent order, or set strategy="queue" to '
        "release the key during waits"
    ),
    Cause.ARGUMENTS_UNREAD: (
        "it was submitted before its type was declared, and the declared keys or labels cannot be "
        "read from its arguments now: submit it again, or retry it to run without them"
    ),
    Cause.OPTIONS_REFUSED: (
        "it was submitted before its type was declared, and cannot have the declared options: "
        "create any missing limit and retry it, or submit it again to see the reason"
    ),
}
_SHOWN: Final = {
    **_STORED,
    Cause.ATTEMPT_TIMEOUT: "attempt timed out after {} ms",
    Cause.TOTAL_TIMEOUT: "total timeout of {} ms exceeded",
    Cause.NOT_STARTED: "no worker claimed it within {} ms",
    Cause.WORKFLOW_STOPPED: "its workflow no longer needs it",
    Cause.MADE_WAY: "it was superseded by task t{}, which has the same concurrency key",
}
_OF_SESSION_END: Final = {
    SessionEnd.EXPIRED: Cause.SESSION_EXPIRED,
    SessionEnd.CLOSED: Cause.SESSION_CLOSED,
}


def cause_of(end: SessionEnd) -> Cause:
    """Why the tasks of an ended session are without a worker."""
    return _OF_SESSION_END[end]


def note_cause(ctx: Context, task: Task, cause: Cause, value: int = 0) -> None:
    """Record why a task failed or ended. `task` comes from `edit`. `value` is the number in the
    cause's message."""
    if ctx.level < REASONS_LEVEL:
        task.last_error = _STORED[cause].format(value)
        return
    task.cause = (int(cause), value)
    task.last_error = ""


def note_error(task: Task, error: str) -> None:
    """Record the error that a worker reported, or the reason for a cancel. `task` comes from
    `edit`."""
    task.last_error = error
    task.cause = None


def note_cancellation(ctx: Context, task: Task, reason: str) -> None:
    """Record the reason for a cancellation, or that the task's error is not that reason."""
    if reason:
        note_error(task, reason)
    elif task.last_error and ctx.level >= EARLIER_ERROR_LEVEL:
        task.cause = (int(Cause.EARLIER_ERROR), 0)


def note_succession(ctx: Context, task: Task) -> None:
    """Record that the error of a cancelled task is about its agent having continued."""
    if ctx.level >= CAUSES_LEVEL:
        task.cause = (int(Cause.AGENT_CONTINUED), 0)


def is_earlier_error(task: Task) -> bool:
    """Return whether the error of a cancelled task is that of an earlier failure."""
    cause = task.cause[0] if task.cause else 0
    return 0 < cause <= Cause.TOTAL_TIMEOUT or cause in (Cause.NOT_STARTED, Cause.EARLIER_ERROR)


def error_text(task: Task) -> str:
    """Why the last attempt, or the task, failed, as it is shown; empty if it did not."""
    return _in_words(task, _SHOWN)


def stored_error_text(task: Task) -> str:
    """Return `error_text` in the wording that may be written to the replicated state."""
    return _in_words(task, _STORED)


def error_cause(task: Task) -> str:
    """Return the name of the cause of `error_text`, REPORTED for free text, or ""."""
    if task.cause is not None and task.cause[0] != Cause.EARLIER_ERROR:
        return Cause(task.cause[0]).name
    if task.cause is not None or not task.last_error:
        return task.last_error and REPORTED
    # Older levels stored these two only as sentences, which a user may also have written.
    cause = legacy_messages.error_cause(task.last_error)
    if cause == Cause.TOTAL_TIMEOUT.name and task.options.total_timeout_ms and task.state is DEAD:
        return cause
    is_agent = any(name == MAILBOX_LABEL for name, _ in task.labels)
    return cause if cause == Cause.AGENT_CONTINUED.name and is_agent else REPORTED


def last_return_cause(task: Task) -> str:
    """Return the `ReturnCause` with which the previous attempt has ended, or ""."""
    last = task.last_attempt
    if last is None or not last.returned:
        return ""
    return last.cause or legacy_messages.return_cause(last.returned)


def _in_words(task: Task, sentences: dict[Cause, str]) -> str:
    if task.cause is None or task.cause[0] not in sentences:
        return task.last_error
    cause, value = task.cause
    return sentences[Cause(cause)].format(value)
