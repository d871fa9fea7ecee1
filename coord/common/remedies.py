"""What can continue a run that is parked because its replay differs from its journal.

These functions read the worker's reason, without the prefix that marks it as such a difference."""

from __future__ import annotations

from typing import Final

from coord.common.advice import cited
from coord.common.lost_locks import LOST_LOCK

HANDLER_RAISES: Final = "the handler raises"
UNREADABLE: Final = "the code cannot read a recorded outcome"
REPEATABLE: Final = (
    "The effect is repeatable and has not succeeded: --rerun runs it with the new arguments"
)
NOT_REPEATED: Final = " was not repeated by the rerun, so its outcome"  # under a lost lock
# Clients look for these two in the explanation of a pinned run.
NEEDS_PINS: Final = "it needs a worker with --pin-releases"
RETRY_LATEST: Final = "`coord task retry` with --latest"
ROLL_BACK: Final = "Roll back the code, library or setting, or guard the change with ctx.patched"


def split_advice(reason: str) -> tuple[str, str]:
    """Return what stops the run, and the general advice at the end of the reason, or ""."""
    obstacle, found, rest = reason.partition(f". {ROLL_BACK}")
    return obstacle, found and ROLL_BACK + rest


def keeping_helps(reason: str) -> bool:
    """Return False if `coord task resolve --keep` would only park the run again."""
    is_ruled_out = ". --keep never " in reason or ". --keep does not " in reason
    return not (is_ruled_out or reason.startswith((LOST_LOCK, HANDLER_RAISES, UNREADABLE)))


def remedy_for(task_id: str, reason: str) -> str:
    """Return the advice for an operator. It proposes a rerun only if a call must run again."""
    rerun = cited("coord task resolve", task_id, ("--rerun", True))
    if reason.startswith(LOST_LOCK):
        return f"{rerun} takes the lock again and repeats the block"
    if f". {REPEATABLE}" in reason:
        return f"it resumes with {rerun}"
    if keeping_helps(reason):
        keep = cited("coord task resolve", task_id, ("--keep", True))
        rollback = "" if NOT_REPEATED in reason else "after a rollback, or "
        return f"it resumes {rollback}with {keep} if the recorded outcomes are still right"
    return "it resumes after a rollback or a fix"
