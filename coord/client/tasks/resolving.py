"""Previews and decisions for runs that are parked because their code has changed."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Final, NamedTuple, TypeVar

from coord.client.context import ClientContext
from coord.client.durations import Duration
from coord.client.journal import Journal
from coord.client.journal_types import (
    CodedChange,
    JournalEntry,
    JournalState,
    RunChange,
    is_discarded,
)
from coord.client.tasks.approvals import APPROVAL_SIGNAL
from coord.client.transport.channel import ClientMethod
from coord.client.transport.errors import FailedPreconditionError, InvalidArgumentError
from coord.client.transport.retry import Deadline
from coord.client.types import Task, TaskState
from coord.common.advice import cited
from coord.common.causes import OF_REPLAY
from coord.common.journal_keys import PARKED_KEY, RESOLVED_KEY, RESTART_HINT
from coord.pb import common_pb2
from coord.pb import journal_pb2 as pb

_T = TypeVar("_T")
_GetTask = Callable[..., Awaitable[Task]]

RESOLVE = ClientMethod("/coord.v1.Journal/Resolve", pb.ResolveTaskRequest, pb.ResolveTaskResponse)

_ATTEMPT_MS: Final = 5_000  # how long a worker gets to park a run again
_POLL_S: Final = 0.1
# The cluster delivers these once, so a rerun keeps them.
_DELIVERED_ONCE: Final = ("$task:", "$workflow:", "$mailbox:", "$reply:", "$board:")
_TEXTS: Final = {
    "state": "it is not parked; {explain} shows its state",
    "payload": "it is parked because its payload does not fit the handler; roll back, or deploy a"
    " handler that accepts the payload",
    "no_note": "its worker could not record what has changed; roll back, or cancel the task",
}


async def _between_attempts(
    action: Callable[[], Awaitable[_T]], read_task: _GetTask, timeout_ms: int
) -> _T:
    """Run a preview or a decision. Each new worker tries a parked run once, during which it does
    not count as parked, so wait briefly for that attempt to end."""
    deadline = Deadline(min(timeout_ms, _ATTEMPT_MS))
    while True:
        try:
            return await action()
        except FailedPreconditionError as error:
            if error.metadata.get("why") != "state" or not deadline.remaining_s:
                raise
            while (task := await read_task()).state is TaskState.CLAIMED:
                if not deadline.remaining_s:
                    raise
                await asyncio.sleep(_POLL_S)
            if not task.parked:
                raise


async def preview(
    core: ClientContext, get: _GetTask, task_id: str, timeout_ms: Duration | None
) -> RunChange:
    """Return what the latest note in the journal of a parked task says."""
    read = partial(get, task_id, omit_payload=True, omit_large=True, timeout_ms=timeout_ms)
    action = partial(_read_change, core, read, timeout_ms)
    return await _between_attempts(action, read, core.timeout_or_default(timeout_ms))


async def _read_change(
    core: ClientContext, read_task: _GetTask, timeout_ms: Duration | None
) -> RunChange:
    task = await read_task()
    task_id, journal = task.task_id, Journal(core)
    if task.return_cause not in OF_REPLAY:
        raise _unresolvable(task_id, "payload" if task.parked else "state")
    entries = await journal.read(task_id, omit_outcomes=True, timeout_ms=timeout_ms)
    steps = {one.stored_key: one.number for one in entries if one.state is JournalState.STEP}
    number = max((at for key, at in steps.items() if key.startswith(PARKED_KEY)), default=0)
    if not number or f"{RESOLVED_KEY}{number}" in steps:
        raise _unresolvable(task_id, "no_note")
    found = await journal.read(task_id, after=number - 1, limit=1, timeout_ms=timeout_ms)
    try:
        return change_in(task_id, number, found[0].outcome, entries)
    except ValueError, LookupError, TypeError, AttributeError:
        raise _unresolvable(task_id, "no_note") from None


def change_in(
    task_id: str, position: int, note: str | bytes, entries: Sequence[JournalEntry]
) -> RunChange:
    """Return what a note says. Its `position` is 0 if it is not in the journal yet."""
    fields, at = json.loads(note), {one.number: one for one in entries}
    # An approval takes one decision, so it must be requested again if that is discarded.
    names = {*fields["signals"], *(at[number].signal for number in fields["drop"])} - {""}
    requests = [one for one in entries if one.state is JournalState.STEP and one.signal in names]
    numbers = sorted({*fields["drop"], *(one.number for one in requests)})
    dropped = [at[number] for number in numbers if not is_discarded(at[number])]
    kept = {one.number for one in dropped if one.signal.startswith(_DELIVERED_ONCE)}
    change = RunChange(
        task_id=task_id,
        note=position,
        reason=str(fields["reason"]),
        pairs=tuple((str(one["call"]), at[one["recorded"]]) for one in fields["pairs"]),
        later=tuple(at[number] for number in fields["later"]),
        discards=tuple(one for one in dropped if one.number not in kept),
        signals=tuple(name for name in fields["signals"] if not name.startswith(_DELIVERED_ONCE)),
        passes=tuple(at[number] for number in sorted({*fields["passes"], *kept})),
        rejections=tuple(one for one in entries if one.signal in names and _is_rejection(one)),
    )
    if "cause" not in fields:
        return change
    return CodedChange.of(change, str(fields["cause"]), int(fields.get("differs_from", 0)))


def _is_rejection(entry: JournalEntry) -> bool:
    is_signal = entry.state in {JournalState.SIGNAL, JournalState.SIGNAL_TAKEN}
    is_decision = is_signal and entry.signal.startswith(APPROVAL_SIGNAL)
    return is_decision and json.loads(entry.detail or "{}").get("approved") is False


def _unresolvable(task_id: str, why: str) -> FailedPreconditionError:
    cause = _TEXTS[why].format(explain=cited("coord task explain", task_id))
    text = f"task {task_id} cannot be resolved: {cause}"
    return FailedPreconditionError(
        text, "TASK_NOT_RESOLVABLE", metadata={"task_id": task_id, "why": why}
    )


def check_decision(keep: bool, rerun: bool) -> None:
    """Raise InvalidArgumentError unless the caller has chosen exactly one way to continue."""
    if bool(keep) == bool(rerun):
        raise InvalidArgumentError("pass either keep=True or rerun=True", "INVALID_ARGUMENT")


async def send_decision(
    core: ClientContext, get: _GetTask, change: RunChange, rerun: bool, timeout_ms: Duration | None
) -> None:
    """Resolve a task, unless its note is no longer that of `change`."""

    def build(header: common_pb2.RequestHeader) -> pb.ResolveTaskRequest:
        return pb.ResolveTaskRequest(
            header=header,
            task_id=change.task_id,
            note=change.note,
            rerun=bool(rerun),
            discard=[one.number for one in change.discards] if rerun else (),
            signals=change.signals if rerun else (),
        )

    read = partial(get, change.task_id, omit_payload=True, omit_large=True, timeout_ms=timeout_ms)
    await _between_attempts(
        lambda: core.write(RESOLVE, build, timeout_ms), read, core.timeout_or_default(timeout_ms)
    )


class Foreseen(NamedTuple):
    """The note with which new code would park a run, and which journal it describes."""

    task_id: str
    note: str
    journal_length: int
    restart_token: int


def foreseen(task_id: str, note: str, entries: Sequence[JournalEntry]) -> Foreseen:
    """Return a note about a run whose whole journal is `entries`."""
    token = next((one.fencing_token for one in entries[:1] if one.hint == RESTART_HINT), 0)
    return Foreseen(task_id, note, len(entries), token)


async def keep_in_advance(core: ClientContext, change: Foreseen) -> None:
    """Let the code that would write a note continue with the recorded outcomes. Raises
    FailedPreconditionError if the note no longer describes the run."""

    def build(header: common_pb2.RequestHeader) -> pb.ResolveTaskRequest:
        return pb.ResolveTaskRequest(
            header=header,
            task_id=change.task_id,
            foreseen=change.note,
            journal_length=change.journal_length,
            restart_token=change.restart_token,
        )

    await core.write(RESOLVE, build, None)
