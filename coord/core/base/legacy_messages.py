"""Reads stored data: the sentences that a state holds in place of a code. A task's errors are
sentences below feature level 2, and the reasons for a return or a pause below level 14. So are the
errors in the run history, and what a worker reports without a code.

The node translates them when it responds, so that clients read only codes. State-machine rules call
some of these readers too, whose answers must therefore never change."""

from __future__ import annotations

from coord.common import released_messages as words
from coord.common.causes import REPORTED, ReturnCause


def return_cause(reason: str) -> ReturnCause:
    """Return the cause that the reason of a returned task stands for."""
    if reason.startswith(words.CHANGED):
        return _replay_cause(reason.removeprefix(words.CHANGED))
    if reason.startswith(words.FOREIGN):
        return ReturnCause.FOREIGN_JOURNAL
    if reason.startswith(words.STAYS):
        return ReturnCause.STAYS_ON_RELEASE
    if reason.startswith(words.UNUSABLE):
        return ReturnCause.RELEASE_UNUSABLE
    if words.CANNOT_START.match(reason):
        return ReturnCause.RELEASE_CANNOT_START
    return ReturnCause.RESTARTED if reason == words.RESTARTED else ReturnCause.OTHER


def _replay_cause(reason: str) -> ReturnCause:
    found = [cause for start, cause in words.REPLAY_BEGINNINGS.items() if reason.startswith(start)]
    found += [cause for phrase, cause in words.REPLAY_PHRASES.items() if phrase in reason]
    return found[0] if found else ReturnCause.CHANGED_CODE


def release_problem(reason: str) -> str:
    """Return the problem in the reason for RELEASE_UNUSABLE."""
    return reason.removeprefix(words.UNUSABLE)


def split_advice(reason: str) -> tuple[str, str]:
    """Return what stops a run, and the general advice at the end of its reason, or ""."""
    obstacle, found, rest = reason.partition(f". {words.ROLL_BACK}")
    return obstacle, found and words.ROLL_BACK + rest


def error_cause(error: str) -> str:
    """Return the cause of a task's last error if it is a timeout or AGENT_CONTINUED, and otherwise
    REPORTED."""
    found = (cause for cause, form in words.ERROR_FORMS.items() if form.fullmatch(error))
    return next(found, REPORTED)


def retiring_version(pause: str) -> str | None:
    """Return the version whose deploy has paused a schedule, or None if an operator has."""
    return pause.removeprefix(words.UNDECLARED) if pause.startswith(words.UNDECLARED) else None


def running_work(stop_error: str) -> str | None:
    """Return the work that delays a stop, or None if a heartbeat's `stop_error` is an error."""
    is_running = stop_error.startswith(words.STILL_RUNNING)
    return stop_error.removeprefix(words.STILL_RUNNING) if is_running else None


def lost_input(error: str) -> tuple[bool, bool]:
    """Return whether a task may have failed for a deleted input, and whether for its item."""
    return words.DELETED in error, words.ITEM_DELETED in error
