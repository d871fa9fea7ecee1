"""Parking a run whose stored data the deployed types cannot read, or would lose a part of.

The data was right for the code that stored it, so a rollback or a corrected type continues the run.
An exception would instead reach the handler's `except` blocks, or make the task dead."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, NoReturn, TypeVar

from agentnode.base.outcome import text_of
from agentnode.base.ports import JournalEntry, JournalState
from agentnode.replay.execution.branches import Origin
from agentnode.replay.execution.run import Run
from agentnode.replay.journal.call import Call, Kind
from agentnode.replay.journal.outcomes import is_mismatch
from agentnode.replay.journal.slots import shortened
from coord.client import WorkflowFailedError
from coord.client.serializer.dropping import would_drop
from coord.common.causes import ReturnCause
from coord.common.released_messages import UNREADABLE

_T = TypeVar("_T")

_MAX_PROBLEM_CHARS: Final = 500
_REMEDY: Final = "Roll back, or deploy a type that reads it"
_IF_PINNED: Final = "Restore any changed library, or move the run to a type that reads it"
_KEEP: Final = "--keep continues without it"


def may_drop(run: Run, fields: list[str], what: str) -> bool:
    """Return whether a run may lose these fields of stored state, because an operator has allowed
    it. Otherwise the run is parked when it ends."""
    reason = f"{would_drop(fields, what)}. {_KEEP}"
    if not run.is_kept(reason):
        run.rules.parking.note_change(reason)
    return run.is_kept(reason)


async def keep_fields(
    run: Run, origin: Origin, what: Call | str, entry: JournalEntry | bytes, returns: Any
) -> None:
    """Park a run that would lose a field of a recorded outcome, unless an operator allows that."""
    fields = run.rules.checks.lost_fields(
        entry if isinstance(entry, bytes) else entry.outcome, returns
    )
    if fields and not may_drop(run, fields, f"the outcome of {what}"):
        await run.park(origin)


async def read_recorded(
    run: Run, origin: Origin, entry: JournalEntry, read: Callable[[JournalEntry], _T]
) -> _T:
    """Return what `read` makes of a recorded outcome. Park the run if that fails."""
    try:
        return read(entry)
    except Exception as error:  # a user's validator may raise anything
        await park_or_raise(run, origin, error, entry)


async def read_or_park(
    run: Run, on_loop: Callable[[Any], Any] | None, read: Callable[[], _T]
) -> _T:
    """Do the same for an outcome that cannot be discarded. `on_loop` is given in threads, where
    this blocks and never yields."""
    try:
        return read()
    except WorkflowFailedError:  # that is the outcome
        raise
    except Exception as error:
        parking = park_or_raise(run, run.origin(), error)
        await parking if on_loop is None else on_loop(parking)
        raise


async def park_or_raise(
    run: Run, origin: Origin, error: Exception, entry: JournalEntry | None = None
) -> NoReturn:
    """Park a run because reading an outcome has raised `error`. With its `entry`, an operator can
    rerun the call. Raise the error if no type has ever read it."""
    if entry is not None and is_mismatch(entry.outcome):
        raise error
    run.check()
    problem = text_of(error)[:_MAX_PROBLEM_CHARS].rstrip(".")
    reason = f"{UNREADABLE}: {problem}. {_IF_PINNED if run.is_pinned else _REMEDY}"
    run.rules.parking.note_change(
        reason,
        entry if entry is not None and _can_run_again(entry) else None,
        ReturnCause.UNREADABLE_OUTCOME,
    )
    await run.park(origin)
    raise error


def _can_run_again(entry: JournalEntry) -> bool:
    """An effect has happened, and the cluster delivers a message or a reply only once."""
    is_signal = entry.state is JournalState.WAITED and not entry.signal.startswith("$")
    return is_signal or entry.state is JournalState.STEP


def was_accepted(run: Run, entry: JournalEntry) -> bool:
    """Return whether an earlier run has read the signal or message that ended a wait. It has if it
    recorded no refusal, and got further than this run. Any other value that does not fit is its
    sender's mistake."""
    history, inherited, left = run.history, run.journal.inherited, run.held.claim.handover
    if entry.state is not JournalState.WAITED or entry.number > inherited:
        return False
    refusal = f"{entry.key}:refused"
    if shortened(refusal) in history.identities or (Kind.STEP, refusal) in history.outcomes:
        return False
    reached = max(entry.number, run.replayed_to)
    later = (*history.outcomes.values(), *[one.failure for one in history.failures.values()])
    if any(one is not None and reached < one.position <= inherited for one in later):
        return True
    taken = {one.key for one in history.slots.values() if one.taken}
    return left is not None and bool(left.wait_key) and left.wait_key not in taken
