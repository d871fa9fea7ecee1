"""The codes that say why a task was returned, parked or ended. Programs decide by these, and the
messages beside them are only for people."""

from __future__ import annotations

from enum import StrEnum
from typing import Final

from coord.common.advice import cited
from coord.common.records import NamedTuple


class ReturnCause(StrEnum):
    """Why a task was taken back from its worker without using an attempt. The values are stored
    and sent; docs/reference/causes.md describes them."""

    OTHER = "OTHER"
    PAYLOAD = "PAYLOAD"
    FOREIGN_JOURNAL = "FOREIGN_JOURNAL"
    RESTARTED = "RESTARTED"
    STAYS_ON_RELEASE = "STAYS_ON_RELEASE"
    RELEASE_UNUSABLE = "RELEASE_UNUSABLE"
    RELEASE_CANNOT_START = "RELEASE_CANNOT_START"
    # ---- the replay cannot continue
    CHANGED_CODE = "CHANGED_CODE"
    NEW_CALL = "NEW_CALL"
    CHANGED_EFFECT = "CHANGED_EFFECT"
    REPEATABLE_EFFECT = "REPEATABLE_EFFECT"
    UNMATCHED_RECORD = "UNMATCHED_RECORD"
    SKIPPED_DECISION = "SKIPPED_DECISION"
    HANDLER_RAISES = "HANDLER_RAISES"
    UNREADABLE_OUTCOME = "UNREADABLE_OUTCOME"
    LOST_LOCK = "LOST_LOCK"
    STALE_OUTCOME = "STALE_OUTCOME"
    UNKNOWN_OUTCOME = "UNKNOWN_OUTCOME"
    DISK_FULL = "DISK_FULL"


_CANNOT_KEEP: Final = frozenset(
    {
        ReturnCause.UNMATCHED_RECORD,
        ReturnCause.SKIPPED_DECISION,
        ReturnCause.HANDLER_RAISES,
        ReturnCause.UNREADABLE_OUTCOME,
        ReturnCause.LOST_LOCK,
    }
)
# When an operator may answer each of these with --keep.
_KEEP_CONDITIONS: Final[dict[str, str]] = {
    ReturnCause.UNKNOWN_OUTCOME: "if the effect may run again",
    ReturnCause.DISK_FULL: "once the worker has disk space",
}
NOT_CAUSED_BY_CODE: Final = frozenset(
    {ReturnCause.LOST_LOCK, ReturnCause.STALE_OUTCOME, *_KEEP_CONDITIONS}
)
"""The causes in `OF_REPLAY` that no deploy brings about, and that no rollback removes."""

OF_REPLAY: Final = frozenset(
    {
        ReturnCause.CHANGED_CODE,
        ReturnCause.NEW_CALL,
        ReturnCause.CHANGED_EFFECT,
        ReturnCause.REPEATABLE_EFFECT,
        *_CANNOT_KEEP,
        *NOT_CAUSED_BY_CODE,
    }
)
"""A run that is parked for one of these waits for any other worker, or for `coord task resolve`."""

RERUN_AFTER_LOST_LOCK: Final = (
    "takes the lock again and repeats the steps of all branches since the block began"
)

_RESTORED: Final = "once any changed setting or library is restored"

REPORTED: Final = "REPORTED"
"""The error cause of a task whose `last_error` is free text, such as a worker's or a user's."""

TIMEOUTS: Final = frozenset({"ATTEMPT_TIMEOUT", "NO_PROGRESS", "TOTAL_TIMEOUT"})
"""The error causes with which the cluster ends an attempt that has run out of time."""


class Lead(NamedTuple):
    """What an explanation points to, for programs. Fields that do not apply are empty.

    `task_id` and `workflow_id` name the run to look at next, such as a child or the holder of a
    key, and `signal` the one that a node waits for. `remedy` is "REDRIVE", "REDRIVE_MAILBOX",
    "RETRY_LATEST" or "PIN_RELEASES". `move` says how newer code reaches a pinned run."""

    task_id: str = ""
    workflow_id: str = ""
    signal: str = ""
    remedy: str = ""
    move: str = ""


NO_LEAD: Final = Lead()


def keeping_helps(cause: str) -> bool:
    """Return False if `coord task resolve --keep` would only park the run again."""
    return cause not in _CANNOT_KEEP


def keep_condition(cause: str) -> str:
    """Return when `--keep` is the right decision, as a clause."""
    return _KEEP_CONDITIONS.get(cause, "if the recorded outcomes are still right")


def remedy_for(task_id: str, cause: str, *, is_pinned: bool) -> str:
    """Return the advice for a cause in `OF_REPLAY`. It proposes a rerun only if a call must run
    again, and no rollback for a pinned run, whose code a deploy does not change."""
    rerun = cited("coord task resolve", task_id, ("--rerun", True))
    if cause == ReturnCause.LOST_LOCK:
        return f"{rerun} {RERUN_AFTER_LOST_LOCK}"
    if cause == ReturnCause.REPEATABLE_EFFECT:
        return f"it resumes with {rerun}"
    if keeping_helps(cause):
        keep = cited("coord task resolve", task_id, ("--keep", True))
        undone = _RESTORED if is_pinned else "after a rollback"
        other = "" if cause in NOT_CAUSED_BY_CODE else f"{undone}, or "
        return f"it resumes {other}with {keep} {keep_condition(cause)}"
    return general_remedy(is_pinned=is_pinned)


def general_remedy(*, is_pinned: bool) -> str:
    """Return the advice for a parked run that no decision of an operator continues."""
    if is_pinned:
        return f"it resumes {_RESTORED}, or on a release with a fix"
    return "it resumes after a rollback or a fix"
