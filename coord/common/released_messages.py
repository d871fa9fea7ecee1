"""The sentences that their writers must keep, because they are stored and later recognized. Do not
add a sentence: add a code.

A journal identifies an operator's `--keep` by the reason that it has answered. If you reword such a
reason, runs that were kept park once more. State-machine rules read other reasons through
`coord.core.base.legacy_messages`, and workers of the last release read those of a cancellation."""

from __future__ import annotations

import re
from typing import Final

from coord.common.causes import NOT_CAUSED_BY_CODE, ReturnCause

# ---- why a task was returned or parked

CHANGED: Final = "the replay differs from the journal: "  # precedes each cause in `OF_REPLAY`
FOREIGN: Final = "the journal cannot be read: "
STAYS: Final = "it continues on its release: "
UNUSABLE: Final = "its release cannot continue it: "
CANNOT_START: Final = re.compile(r"its release \w+ cannot start: ")
RESTARTED: Final = "the handler has restarted itself"
HAS_WAITED: Final = "the handler has waited"
LOST_LOCK: Final = "the run no longer holds lock"
HANDLER_RAISES: Final = "the handler raises"
UNREADABLE: Final = "the code cannot read a recorded outcome"
REPEATABLE: Final = (
    "The effect is repeatable and has not succeeded: --rerun runs it with the new arguments"
)
SKIPPED_DECISION: Final = "--keep never skips a decision"
NOT_REPEATED: Final = " was not repeated by the rerun, so its outcome"
ROLL_BACK: Final = "Roll back the code, library or setting, or guard the change with ctx.patched"

# The causes that the reason of a replay stands for, if it is stored without a code.
REPLAY_BEGINNINGS: Final = {
    LOST_LOCK: ReturnCause.LOST_LOCK,
    HANDLER_RAISES: ReturnCause.HANDLER_RAISES,
    UNREADABLE: ReturnCause.UNREADABLE_OUTCOME,
}
REPLAY_PHRASES: Final = {
    f". {SKIPPED_DECISION}": ReturnCause.SKIPPED_DECISION,
    ". --keep does not ": ReturnCause.UNMATCHED_RECORD,
    f". {REPEATABLE}": ReturnCause.REPEATABLE_EFFECT,
    ". --keep continues with that entry": ReturnCause.CHANGED_EFFECT,
    ". --keep lets the new call run": ReturnCause.NEW_CALL,
    ": --keep lets the new effect run": ReturnCause.UNKNOWN_OUTCOME,
    NOT_REPEATED: ReturnCause.STALE_OUTCOME,
    " steps ran out of space, and ": ReturnCause.DISK_FULL,
}


def shown_reason(reason: str, cause: str) -> str:
    """Return why a task is parked, for people: without a prefix that would blame its code."""
    return reason.removeprefix(CHANGED) if cause in NOT_CAUSED_BY_CODE else reason


# ---- why a task was cancelled, or has failed


class _OwnReason(str):
    """The reason with which a worker cancels a run, as opposed to the same words from a user."""

    __slots__ = ()


ABANDONED: Final[str] = _OwnReason("its parent has cancelled the call")
SUPERSEDED: Final = "its agent has continued without it"
STILL_RUNNING: Final = "still running: "  # begins a heartbeat's `stop_error` that is no error
DELETED: Final = "deleted with its queue"  # in every error that refuses a task a lost result
ITEM_DELETED: Final = f"its item was {DELETED}"
ERROR_FORMS: Final = {
    "ATTEMPT_TIMEOUT": re.compile(r"attempt (timed out after \d+ ms|time-out of \d+ ms is over)"),
    "NO_PROGRESS": re.compile(r"no progress for \d+ ms"),
    "TOTAL_TIMEOUT": re.compile(r"total (timeout of \d+ ms exceeded|time-out of \d+ ms is over)"),
    "AGENT_CONTINUED": re.compile(f"{SUPERSEDED}(, so .*)?"),
}


def as_free_text(reason: str) -> str:
    """Return the reason for a cancellation, in quotes if a worker or a node would otherwise take it
    for one of its own."""
    is_users = isinstance(reason, str) and not isinstance(reason, _OwnReason)
    own = rf"{ABANDONED}|its parent t\d+ was cancelled|{SUPERSEDED}(, so .*)?"
    return f'"{reason}"' if is_users and re.fullmatch(own, reason) else reason


# ---- why a schedule is paused

UNDECLARED: Final = "not declared by version "
