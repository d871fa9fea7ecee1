"""Finding and describing parked tasks, for the command line and the dashboard."""

from __future__ import annotations

import asyncio
import json
import re
from collections import Counter
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable, Sequence
from dataclasses import replace
from typing import Any, Final, NamedTuple, TypeVar

from coord.client.journal_types import LOCK_SIGNAL, is_aside
from coord.client.mailboxes.types import MAILBOX_LABEL
from coord.client.runs.entries import call_name
from coord.client.tasks.approvals import APPROVAL_SIGNAL
from coord.client.tasks.needs import is_exclusive
from coord.client.tasks.paid_steps import Payments, paid_text, paid_total
from coord.common.causes import OF_REPLAY, ReturnCause, keeping_helps
from coord.common.released_messages import shown_reason
lazy from coord.client import (
    Client,
    ConcurrencyStrategy,
    CoordError,
    FailedPreconditionError,
    JournalEntry,
    JournalState,
    RunChange,
    Task,
    TaskFilter,
    TaskState,
)

T = TypeVar("T")

_CONCURRENT_CALLS: Final = 32
_SHOWN_IDS: Final = 5
_ARGUMENTS_HASH: Final = re.compile(r":[\w-]{8,}")
_OF_ONE_TASK: Final = frozenset({"TASK_NOT_RESOLVABLE", "TASK_NOT_FOUND"})
_ORDERED: Final = (ConcurrencyStrategy.ORDERED, ConcurrencyStrategy.ORDERED_BLOCKING)
_OLD_VALUES: Final = (
    "the run parks again at each child, and at each value from before the lock was lost, and"
    " holds the lock until you accept that outcome with --keep"
)
_UNCLAIMED: Final = (TaskState.READY, TaskState.SCHEDULED, TaskState.SUSPENDED)
_MAX_COUNTED_PAGES: Final = 4


async def parked_tasks(
    client: Client, where: TaskFilter, *, tried: bool = False
) -> AsyncGenerator[Task]:
    """Yield the parked tasks that match a filter, newest first. With `tried`, include those that a
    worker has claimed since, and may be about to park again."""
    where = replace(where, states=where.states or (*_UNCLAIMED, *[TaskState.CLAIMED] * tried))
    before = ""
    while True:
        page = await client.tasks.search(where=where, parked=True, limit=500, before=before)
        for task in page.tasks:
            yield task
        if not (before := page.next_before):
            return


class ParkedCounts(NamedTuple):
    """The parked tasks of each queue. Unless `is_complete`, there may be more in any queue."""

    by_queue: Counter[str]
    is_complete: bool


async def count_parked(client: Client) -> ParkedCounts:
    """Count the parked tasks among the newest ones, with a bounded number of requests. Most are
    ready, so those are searched separately from the runs that sleep or wait."""
    by_queue, is_complete = Counter[str](), True
    for states in _UNCLAIMED[:1], _UNCLAIMED[1:]:
        before = ""
        for _ in range(_MAX_COUNTED_PAGES):
            page = await client.tasks.search(states=states, parked=True, limit=500, before=before)
            by_queue.update([one.queue for one in page.tasks])
            if not (before := page.next_before):
                break
        is_complete &= not before
    return ParkedCounts(by_queue, is_complete)


def reason_text(task: Task) -> str:
    """Return why a task is parked, for people, or ""."""
    return shown_reason(task.parked, task.return_cause)


def is_resolvable(task: Task) -> bool:
    """Return whether a task is parked for a reason that an operator's decision may remove."""
    return task.return_cause in OF_REPLAY and task.return_cause != ReturnCause.HANDLER_RAISES


def blocked_by(task: Task) -> str:
    """Return the mailbox or concurrency key that a parked task holds, or ""."""
    if mailbox := task.labels.get(MAILBOX_LABEL):
        return f"mailbox {mailbox}"
    holds = task.spec.concurrency_strategy in _ORDERED or is_exclusive(task.spec)
    return f"key {task.spec.concurrency_key}" if holds else ""


async def for_each(
    task_ids: Sequence[str], call: Callable[[str], Awaitable[T]]
) -> tuple[list[T], dict[str, CoordError]]:
    """Preview or resolve several tasks at a time. Return the results, and the errors of the tasks
    that are gone or cannot be resolved. Any other error is raised."""
    distinct, results, errors = list(dict.fromkeys(task_ids)), list[T](), dict[str, CoordError]()
    for start in range(0, len(distinct), _CONCURRENT_CALLS):
        batch = distinct[start : start + _CONCURRENT_CALLS]
        outcomes = await asyncio.gather(*map(call, batch), return_exceptions=True)
        for task_id, outcome in zip(batch, outcomes, strict=True):
            if isinstance(outcome, CoordError) and _is_of_one_task(outcome):
                errors[task_id] = outcome
            elif isinstance(outcome, BaseException):
                raise outcome
            else:
                results.append(outcome)
    return results, errors


def _is_of_one_task(error: CoordError) -> bool:
    return error.reason in _OF_ONE_TASK or "one_journal" in error.metadata.get("of", "")


def consequences(change: RunChange, *, rerun: bool) -> list[str]:
    """Return what a decision does to a run, in one line for each entry or signal."""
    if rerun:
        lines = [_discarding(one) for one in change.discards]
        lines += [
            f"discard the rejection by {json.loads(one.detail)['by'] or 'an unnamed user'}"
            f" in entry {one.number}"
            for one in change.rejections
        ]
        lines += [f"discard unread signals named {name}" for name in change.signals]
        lines += [_not_undone(one) for one in change.passes]
        if change.passes and change.cause == ReturnCause.LOST_LOCK:
            lines.append(_OLD_VALUES)
        return lines or ["run the new calls"]
    if change.cause == ReturnCause.LOST_LOCK:
        return ["the run parks again, because it no longer holds its lock"]
    if change.cause == ReturnCause.SKIPPED_DECISION:
        return ["the run parks again, because its code skips a recorded decision"]
    if not keeping_helps(change.cause):
        return ["the run parks again, unless its code is fixed"]
    lines = [_paired(call, entry) for call, entry in change.pairs]
    is_corrected = not lines and change.cause == ReturnCause.REPEATABLE_EFFECT
    if is_corrected or change.cause == ReturnCause.CHANGED_EFFECT:
        lines = [_not_undone(one) for one in change.passes if _is_unfinished(one)]
    if change.cause in (ReturnCause.NEW_CALL, ReturnCause.UNKNOWN_OUTCOME):
        lines.append("run the new call, and continue with the recorded outcomes")
    lines += [
        f"if the later call in {_named(one)} has changed too, it keeps that entry's outcome"
        for one in change.later
    ]
    return lines or ["continue with the recorded outcomes"]


def objection(change: RunChange, *, rerun: bool, is_named: bool) -> CoordError | None:
    """Return why a decision must not be sent for a run whose code skips a recorded decision.
    Keeping would achieve nothing. A rerun would go past a rejection, so a filter cannot ask for it.
    A run that has lost its lock may have stopped before it could notice a skipped decision."""
    may_skip = change.cause == ReturnCause.SKIPPED_DECISION
    may_skip |= rerun and change.cause == ReturnCause.LOST_LOCK
    if not may_skip or (rerun and (is_named or not change.rejections)):
        return None
    why = "--keep would park it again, because its code skips a recorded decision. Roll back, or"
    why += " guard the change with ctx.patched"
    if rerun:
        why = "--rerun could let it continue although it was rejected. To allow that, name the task"
    text, facts = f"task {change.task_id} cannot be resolved: {why}", {"task_id": change.task_id}
    return FailedPreconditionError(text, "TASK_NOT_RESOLVABLE", metadata=facts)


def can_help(change: RunChange, *, rerun: bool, is_named: bool) -> bool:
    """Return whether a decision is allowed, and may get the deployed code past the obstacle."""
    if not rerun:
        return keeping_helps(change.cause)
    stays_unreadable = change.cause == ReturnCause.UNREADABLE_OUTCOME and not change.discards
    is_futile = stays_unreadable or change.cause == ReturnCause.HANDLER_RAISES
    is_futile |= changes_unfinished_effect(change)
    return not is_futile and objection(change, rerun=True, is_named=is_named) is None


def changes_unfinished_effect(change: RunChange) -> bool:
    """Return whether the code has other data for an effect that may have acted, and that neither
    decision runs again."""
    return change.cause != ReturnCause.REPEATABLE_EFFECT and any(
        _is_unfinished(one) and one.number == change.differs_from for one in change.passes
    )


def alike(changes: Iterable[RunChange]) -> list[list[RunChange]]:
    """Group the changes that differ only in the hashes of arguments."""
    groups: dict[str, list[RunChange]] = {}
    for one in changes:
        lines = [one.reason, *consequences(one, rerun=False), *consequences(one, rerun=True)]
        groups.setdefault(_ARGUMENTS_HASH.sub("", "\n".join(lines)), []).append(one)
    return list(groups.values())


def preview_lines(
    changes: Iterable[RunChange], *, rerun: bool, paid: Payments | None = None
) -> list[str]:
    """Return what a decision does to these runs, once for each group of alike changes."""
    lines, groups = [], alike(changes)
    for group in groups:
        ids = ", ".join(one.task_id for one in group[:_SHOWN_IDS])
        more = f" and {len(group) - _SHOWN_IDS:,} more" if len(group) > _SHOWN_IDS else ""
        lines.append(f"{ids}{more}: {group[0].reason}")
        lines += [f"  {line}" for line in consequences(group[0], rerun=rerun)]
        if paid is not None and (text := paid_text(group, paid)):
            lines.append(f"  {text}")
    if paid is not None and (text := paid_total(groups, paid)):
        lines.append(text)
    return lines


def change_json(change: RunChange) -> dict[str, Any]:
    """Return a change as the commands print it for programs."""

    def brief(entry: JournalEntry) -> dict[str, object]:
        return {"number": entry.number, "key": entry.key}

    return {
        "task_id": change.task_id,
        "note": change.note,
        "reason": change.reason,
        "cause": change.cause,
        "pairs": [{"call": call, "recorded": brief(entry)} for call, entry in change.pairs],
        "later": [brief(one) for one in change.later],
        "discards": [brief(one) for one in change.discards],
        "signals": list(change.signals),
        "passes": [brief(one) for one in change.passes],
        "rejections": [brief(one) for one in change.rejections],
    }


def errors_json(errors: dict[str, CoordError]) -> list[dict[str, str]]:
    """Return the errors of `for_each` in the same way."""
    return [{"id": at, "reason": one.reason, "message": str(one)} for at, one in errors.items()]


def _is_unfinished(entry: JournalEntry) -> bool:
    return entry.state is JournalState.EFFECT_BEGUN


def _paired(call: str, entry: JournalEntry) -> str:
    if _is_unfinished(entry):
        return _not_undone(entry)
    if is_aside(entry):  # it only shows that a step had begun
        return f"{call} had not finished, and runs again with the current arguments"
    return f"{call} gets the outcome of {_named(entry)}"


def _not_undone(entry: JournalEntry) -> str:
    if _is_unfinished(entry):
        return (
            f"{_named(entry)} failed or was interrupted, and may have acted. It runs again with"
            " the current arguments only if it has repeatable=True and its failure was not handled"
        )
    if entry.state is JournalState.EFFECT_DONE:
        return f"{_named(entry)} is not undone, and runs again only if its key has changed"
    return f"{_named(entry)} is not undone, and can run a second time if the call has changed"


def _discarding(entry: JournalEntry) -> str:
    if entry.signal.startswith(APPROVAL_SIGNAL):
        return (
            f"discard {_named(entry)}: the approval needs a new decision if the code still asks"
            " for it. Otherwise the run continues without one, even after a rejection"
        )
    return f"discard {_named(entry)}"


def _named(entry: JournalEntry) -> str:
    is_grant = entry.key.startswith(LOCK_SIGNAL)  # the wait of a block that was queued
    return f"entry {entry.number} ({'wait for a lock' if is_grant else call_name(entry)})"
