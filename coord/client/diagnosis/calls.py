"""What the journal of a dead task says about the call that it died of.

A retry runs a failed step again, but replays the steps that succeeded. If the handler cannot
process one of their outcomes, such as a malformed reply of a model, every retry fails in the same
way. The journal does not record which outcome a line of code has used, so this module judges by
where the error was raised, and by its type."""

from __future__ import annotations

import json
import re
from collections.abc import Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from coord.client.diagnosis import error_texts
from coord.client.journal_types import (
    ACTED_ON,
    JournalEntry,
    JournalState,
    is_discarded,
    summary_of,
)
from coord.client.runs.entries import is_internal, note_of
from coord.client.tasks.recovery.rewinding import can_retry_from, is_draw
from coord.client.transport.errors import CoordError
from coord.client.types import Task
from coord.common.causes import REPORTED
from coord.common.journal_keys import DROP_HINT

if TYPE_CHECKING:
    from coord.client.client import Client

_MAX_FAILURES_READ: Final = 4
_HISTORY_TIMEOUT_MS: Final = 2_000
_COMPARED_CHARS: Final = 200
_CHILD_CALL: Final = re.compile(r"child (\S+) (start|outcome) \d+")
_OF_BAD_DATA: Final = re.compile(
    r"Decode|Pars(e|er|ing)|Validation|Behavior|Malformed|^(Key|Index|Type|Value|Attribute)Error$"
)
_OF_OUTAGE: Final = re.compile(
    r"Connect|(?<!Wait)Timeout|Unavailable|Unreachable|Overloaded|RateLimit|ServiceFault|Network"
    r"|Operational|HTTP|Status|Server|Deadline|Permission|FileNotFound|^(OS|BrokenPipe|Memory)Error$"
)
_OF_WAITS: Final = ("ApprovalRejectedError", "WaitTimeoutError")
_WAITS: Final = (JournalState.WAITED, JournalState.TIMED_OUT)
_CALLS: Final = (JournalState.STEP, JournalState.EFFECT_DONE, *_WAITS)


def failed_children(entries: Sequence[JournalEntry]) -> list[str]:
    """Return the IDs of the children whose failures the handler saw after its last progress."""
    found: list[str] = []
    for entry in entries:
        call = _CHILD_CALL.match(entry.key)
        if call and call[2] == "outcome" and note_of(entry) == "failed":
            found.append(call[1])
        elif _has_succeeded(entry) or (call and call[2] == "start"):
            found.clear()
    return [*dict.fromkeys(found)]


async def children_acted_on(
    client: Client, task: Task, entries: Sequence[JournalEntry]
) -> Sequence[str]:
    """Return the IDs of the failed children that a retry of the task leaves as they are, because
    its handler has acted on their failures."""
    for entry in [one for one in entries if one.hint.startswith(DROP_HINT)][-1:]:
        found = await client.journal.read(task.task_id, after=entry.number - 1, limit=1)
        with suppress(ValueError, LookupError, TypeError):
            listed = map(str, json.loads(found[0].outcome)["failures"])
            return [one.removeprefix(ACTED_ON) for one in listed if one.startswith(ACTED_ON)]
    return ()


async def failed_call(
    client: Client, task: Task, entries: Sequence[JournalEntry]
) -> JournalEntry | None:
    """Return the step or effect whose exception ended the task, if there is one."""
    failures = [one for one in entries if note_of(one) == "failed" and not is_internal(one)]
    for entry in reversed(failures[-_MAX_FAILURES_READ:]):
        found = await client.journal.read(
            task.task_id, after=entry.number - 1, limit=1, omit_large=True
        )
        with suppress(ValueError, LookupError, TypeError, AttributeError):  # of another SDK
            if summary_of(json.loads(found[0].outcome))[:_COMPARED_CHARS] in task.last_error:
                return entry
    last_success = max((one.number for one in entries if _has_succeeded(one)), default=0)
    return failures[-1] if failures and failures[-1].number > last_success else None


async def fatal_outcome(
    client: Client, task: Task, entries: Sequence[JournalEntry], failed: JournalEntry | None
) -> JournalEntry | None:
    """Return the entry whose replay would probably end the task again. That is the last model call
    since the last wait, or else the last step that succeeded."""
    types = error_texts.exception_types(task.last_error)
    if not types or task.error_cause != REPORTED or any(map(_OF_OUTAGE.search, types)):
        return None  # the cluster has ended it, or something outside the handler has failed
    if failed is not None and not any(map(_OF_BAD_DATA.search, types)):
        return None
    before = entries if failed is None else [one for one in entries if one.number < failed.number]
    calls = [one for one in before if _has_succeeded(one) and can_retry_from(one)]
    calls = [one for one in calls if not is_draw(one)]  # a new value would repeat what it keys
    if types[0] not in _OF_WAITS:  # those recur until the wait is discarded with an earlier step
        last_wait = max((one.number for one in before if one.state in _WAITS), default=0)
        calls = [one for one in calls if one.number > last_wait]
    if len(calls) > 1:
        with suppress(CoordError):
            history = client.history
            for call in await history.model_calls(
                task.task_id, kind="task", limit=1, timeout_ms=_HISTORY_TIMEOUT_MS
            ):
                calls = [one for one in calls if one.key == call.step] or calls
    return calls[-1] if calls else None


def _has_succeeded(entry: JournalEntry) -> bool:
    is_outcome = entry.state in _CALLS and not note_of(entry) and not is_discarded(entry)
    return is_outcome and not is_internal(entry)
