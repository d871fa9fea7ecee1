"""The messages whose wording is part of a released protocol, and the only code that reads them.

Up to 0.8.0, nodes, workers and clients recognized these sentences. So the sentences must not
change, and stored data, older peers and clusters below CAUSES_LEVEL offer nothing else. Call a
reader only where the code or field that replaces it is absent. Do not add a sentence: add a code.

A journal also identifies an operator's `--keep` by the reason that it has answered. If you reword
such a reason, runs that were kept park once more.

State-machine rules call some readers, whose answers must therefore never change either."""

from __future__ import annotations

import ast
import re
from typing import Final

from coord.common.causes import NOT_CAUSED_BY_CODE, REPORTED, Lead, ReturnCause

# ---- why a task was returned or parked

CHANGED: Final = "the replay differs from the journal: "  # precedes each cause in `OF_REPLAY`
FOREIGN: Final = "the journal cannot be read: "
STAYS: Final = "it continues on its release: "
UNUSABLE: Final = "its release cannot continue it: "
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

_BEGINNINGS: Final = {
    LOST_LOCK: ReturnCause.LOST_LOCK,
    HANDLER_RAISES: ReturnCause.HANDLER_RAISES,
    UNREADABLE: ReturnCause.UNREADABLE_OUTCOME,
}
_PHRASES: Final = {
    f". {SKIPPED_DECISION}": ReturnCause.SKIPPED_DECISION,
    ". --keep does not ": ReturnCause.UNMATCHED_RECORD,
    f". {REPEATABLE}": ReturnCause.REPEATABLE_EFFECT,
    ". --keep continues with that entry": ReturnCause.CHANGED_EFFECT,
    ". --keep lets the new call run": ReturnCause.NEW_CALL,
    ": --keep lets the new effect run": ReturnCause.UNKNOWN_OUTCOME,
    NOT_REPEATED: ReturnCause.STALE_OUTCOME,
    " steps ran out of space, and ": ReturnCause.DISK_FULL,
}


def return_cause(reason: str) -> ReturnCause:
    """Return the cause that the reason of a returned task stands for."""
    if reason.startswith(CHANGED):
        return replay_cause(reason.removeprefix(CHANGED))
    if reason.startswith(FOREIGN):
        return ReturnCause.FOREIGN_JOURNAL
    if reason.startswith((STAYS, UNUSABLE)):
        stays = reason.startswith(STAYS)
        return ReturnCause.STAYS_ON_RELEASE if stays else ReturnCause.RELEASE_UNUSABLE
    if re.match(r"its release \w+ cannot start: ", reason):
        return ReturnCause.RELEASE_CANNOT_START
    return ReturnCause.RESTARTED if reason == RESTARTED else ReturnCause.OTHER


def replay_cause(reason: str) -> ReturnCause:
    """Do the same for the reason in a parked run's note, which lacks the prefix `CHANGED`."""
    found = [cause for start, cause in _BEGINNINGS.items() if reason.startswith(start)]
    found += [cause for phrase, cause in _PHRASES.items() if phrase in reason]
    return found[0] if found else ReturnCause.CHANGED_CODE


def entry_with_other_data(reason: str) -> int:
    """Return the entry that a note compares with the other data of a call, or 0."""
    found = re.search(r" has (?:other data|another value).*? than in entry (\d+)", reason)
    return int(found[1]) if found else 0


def shown_reason(reason: str, cause: str) -> str:
    """Return why a task is parked, for people: without a prefix that would blame its code."""
    return reason.removeprefix(CHANGED) if cause in NOT_CAUSED_BY_CODE else reason


def release_problem(reason: str) -> str:
    """Return the problem in the reason for RELEASE_UNUSABLE."""
    return reason.removeprefix(UNUSABLE)


def split_advice(reason: str) -> tuple[str, str]:
    """Return what stops a run, and the general advice at the end of its reason, or ""."""
    obstacle, found, rest = reason.partition(f". {ROLL_BACK}")
    return obstacle, found and ROLL_BACK + rest


def has_waited(reason: str) -> bool:
    """Return whether a handover follows a wait. Only journals of 0.2.0 do not show that."""
    return reason == HAS_WAITED


# ---- why a task failed or was cancelled

SUPERSEDED: Final = "its agent has continued without it"
_ERRORS: Final = {
    r"attempt (timed out after \d+ ms|time-out of \d+ ms is over)": "ATTEMPT_TIMEOUT",
    r"no progress for \d+ ms": "NO_PROGRESS",
    r"total (timeout of \d+ ms exceeded|time-out of \d+ ms is over)": "TOTAL_TIMEOUT",
    f"{SUPERSEDED}(, so .*)?": "AGENT_CONTINUED",
}


def error_cause(error: str) -> str:
    """Return the cause of a task's last error, as far as a program ever acted on it."""
    return next((cause for form, cause in _ERRORS.items() if re.fullmatch(form, error)), REPORTED)


# ---- why a schedule is paused

UNDECLARED: Final = "not declared by version "


def retiring_version(pause: str) -> str | None:
    """Return the version whose deploy has paused a schedule, or None if an operator has."""
    return pause.removeprefix(UNDECLARED) if pause.startswith(UNDECLARED) else None


# ---- what an explanation points to

NEEDS_PINS: Final = "it needs a worker with --pin-releases"
RETRY_LATEST: Final = "`coord task retry` with --latest"
_QUOTED: Final = r"""('(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*")"""
_REMEDIES: Final = {
    "Resume it with": "REDRIVE",
    "--repeat-effects": "REDRIVE_MAILBOX",
    RETRY_LATEST: "RETRY_LATEST",
    NEEDS_PINS: "PIN_RELEASES",
}
_UNBLOCKING: Final = {
    "the queue is resumed": "QUEUE_PAUSED",
    "never": "QUEUE_BEING_DELETED",
    f"a worker for queue {_QUOTED} connects": "NO_WORKERS",
    f"a worker for queue {_QUOTED} stops draining": "PLACEMENT",
}


def lead_in(text: str) -> Lead:
    """Return what the explanation of a task, a workflow or a workflow's node points to."""
    task = re.search(r"(?:is held by|\(running:) (t\d+)|(t\d+) holds the concurrency key", text)
    task = re.search(r"its child (t\d+) cannot start", text) or task
    workflow = re.search(f"(?:held by workflow|waiting for workflow|including) {_QUOTED}", text)
    signal = re.match(f"it is waiting for the signal {_QUOTED}", text)
    moves = re.findall(rf"`coord deployment move \w+ NEW [^`]*`|{RETRY_LATEST}", text)
    return Lead(
        (task[1] or task[2]) if task else "",
        _unquoted(workflow),
        _unquoted(signal),
        next((remedy for phrase, remedy in _REMEDIES.items() if phrase in text), ""),
        moves[-1] if moves else "",
    )


def node_lead_in(reason: str) -> Lead:
    """Do the same for a node's reason, which may be the explanation of its task."""
    task = re.match(r"Task (t\d+): ", reason)
    return Lead(task[1]) if task else lead_in(reason)._replace(task_id="")


def blocker_reason(unblocks_when: str) -> str:
    """Return the reason of a blocker, as far as a program ever acted on it."""
    return next((one for form, one in _UNBLOCKING.items() if re.fullmatch(form, unblocks_when)), "")


def _unquoted(found: re.Match[str] | None) -> str:
    try:
        return str(ast.literal_eval(found[1])) if found else ""
    except SyntaxError, ValueError:
        return ""


# ---- messages that are still the only record of a fact
# A handler's error is one text, and so are a heartbeat's `stop_error` and a recorded failure. The
# runs that an error names are only candidates: callers check them against the state.


class _OwnReason(str):
    """The reason with which a worker cancels a run, as opposed to the same words from a user."""

    __slots__ = ()


STILL_RUNNING: Final = "still running: "
ABANDONED: Final[str] = _OwnReason("its parent has cancelled the call")
DELETED: Final = "deleted with its queue"  # in every error that refuses a task a lost result
ITEM_DELETED: Final = f"its item was {DELETED}"


def running_work(stop_error: str) -> str | None:
    """Return the work that delays a stop, or None if a `stop_error` is an error."""
    return stop_error.removeprefix(STILL_RUNNING) if stop_error.startswith(STILL_RUNNING) else None


def is_cancelled_by_parent(error: str, parent_id: str, *, is_workflow: bool) -> bool:
    """Return whether a child was cancelled only because its parent no longer needed it."""
    start = "cancelled: " if is_workflow else ""
    return error in (start + ABANDONED, f"{start}its parent {parent_id} was cancelled")


def as_free_text(reason: str) -> str:
    """Return the reason for a cancellation, in quotes if a worker or a node would otherwise take it
    for one of its own."""
    is_users = isinstance(reason, str) and not isinstance(reason, _OwnReason)
    own = rf"{ABANDONED}|its parent t\d+ was cancelled|{SUPERSEDED}(, so .*)?"
    return f'"{reason}"' if is_users and re.fullmatch(own, reason) else reason


def lost_input(error: str) -> tuple[bool, bool]:
    """Return whether a task may have failed for a deleted input, and whether for its item."""
    return DELETED in error, ITEM_DELETED in error


def failed_runs(error: str) -> list[tuple[str, str]]:
    """Return the kind and the ID of each run whose failure an error reports."""
    return re.findall(r"\b(task|workflow) (\S+) (?:is dead|is cancelled|did not complete)", error)


def failed_receiver(error: str) -> str:
    """Return the mailbox agent whose failure has ended a request, or ""."""
    found = re.search(r"request to mailbox .+? failed, because task (t\d+) is ", error)
    return found[1] if found else ""


def exception_types(error: str) -> list[str]:
    """Return the class of the exception that a Python worker reports, and those of its causes."""
    return re.findall(r"(?m)^(?:Caused by: )?(\w+): ", error) if re.match(r"\w+: ", error) else []


def is_final_failure(error: str, task_id: str) -> bool:
    """Return whether a handler has answered a step's failure, so a plain retry replays it."""
    return task_id in re.findall(r"`coord task retry (t\d+) --from", error)


def used_closed_client(error: str) -> bool:
    """Return whether a handler has failed on a closed client, even if it has wrapped that error."""
    return "the client is closed" in error


def is_unfinished_restore(message: str) -> bool:
    """Return whether NO_LEADER is about a cluster whose members have not all been restored."""
    return "being restored" in message


def is_unknown_user(message: str) -> bool:
    """Return whether a login has failed for want of a user, although its proof was valid."""
    return "does not exist or is disabled" in message


def refused_type(message: str) -> int | None:
    """Return the position of the declaration for which DeclareTaskTypes was refused, if any."""
    found = re.match(r"types\[(\d+)\]", message)
    return int(found[1]) if found else None
