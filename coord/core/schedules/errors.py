"""The refusals of schedules, and their messages."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from coord.core.base.refusal import Reason, Rejected, refuse
from coord.core.base.sentences import Case, Sentence, Values

_FOREIGN_RUN: Final = "foreign_run"
_AUTHOR: Final = "schedule_author"


def schedule_not_found(name: str) -> Rejected:
    return refuse(Reason.SCHEDULE_NOT_FOUND, ("schedule", name))


def run_is_open(name: str, run_id: str) -> Rejected:
    """Return the refusal of a start that would overlap a run."""
    return refuse(Reason.SCHEDULE_BUSY, ("run_id", run_id), ("schedule", name))


def backfill_is_open(name: str) -> Rejected:
    """Return the refusal of a second backfill."""
    return refuse(Reason.SCHEDULE_BUSY, ("schedule", name))


def author_is_gone(user: str) -> Rejected:
    """Return the refusal of a start for a user that was deleted or disabled."""
    return refuse(Reason.PERMISSION_DENIED, ("of", _AUTHOR), ("user", user))


def may_not_cancel(user: str, run_id: str) -> Rejected:
    """Return the refusal of a start that would cancel another user's run."""
    return refuse(
        Reason.PERMISSION_DENIED, ("of", _FOREIGN_RUN), ("run_id", run_id), ("user", user)
    )


def _foreign_run(values: Values) -> str:
    return (
        f"its author, user {values['user']!r}, may not cancel the previous run {values['run_id']}: "
        "wait for that run to finish, or ask an operator to cancel it"
    )


def _not_found(values: Values) -> str:
    return f"schedule {values['schedule']!r} does not exist: `coord schedule list` shows all"


def _busy(values: Values) -> str:
    name = values["schedule"]
    if "run_id" not in values:
        return f"schedule {name!r} has a backfill in progress: wait for it, or cancel it first"
    return (
        f"run {values['run_id']} of schedule {name!r} has not finished, and the overlap policy "
        "allows only one: wait for it, cancel it, or use `coord schedule trigger --force`"
    )


def _gone(values: Values) -> str:
    return (
        f"its author, user {values['user']!r}, was deleted or disabled: put the schedule again as "
        "a user who may start its runs"
    )


SENTENCES: Final[Mapping[Case, Sentence]] = {
    Reason.SCHEDULE_NOT_FOUND: _not_found,
    Reason.SCHEDULE_BUSY: _busy,
    (Reason.PERMISSION_DENIED, _AUTHOR): _gone,
    (Reason.PERMISSION_DENIED, _FOREIGN_RUN): _foreign_run,
}
