"""Finds out whether a turn has done something that replacing it would hide, and might repeat.

The journals of the turn and its descendants say so, or the run history once these are purged. A
step is not an action, because it may run twice anyway. What cannot be checked counts as one."""

from __future__ import annotations

import json
import re
from typing import Any, Final, NamedTuple

from agentnode.replay.execution.output import COMMIT_KEY
from agentnode.replay.journal.history import KEY_READ, Aside
from coord.client import Client, JournalEntry, JournalState, NotFoundError, PermissionDeniedError
from coord.client.journal_types import is_discarded
from coord.client.runs.inputs import bare_name
from coord.client.tasks.approvals import APPROVAL_SIGNAL
from coord.client.tasks.recovery.rewinding import can_retry_from
from coord.common.journal_keys import CHILD_FOLLOW_UP, OUTPUT_KEY, RESTART_HINT
from coord.integrations.chat.parts import TASK_ID, Exchange

TRANSCRIPT_CALL: Final = "chat transcript"  # the key of the send with which a turn ends
KEEPS_STATE: Final = "chat keeps state"  # the key of a step that makes a turn irreplaceable
_MAX_TASKS: Final = 200
_CHILD_START: Final = re.compile(r"child \S+ (start|hedge) \d+$")
UNFINISHED: Final = "started a task that had not finished"
_UNKNOWN: Final = "may have performed an action, and its record is no longer available"


class _Run(NamedTuple):
    entries: list[JournalEntry]  # without outcomes, unless they come from the history
    children: int
    is_finished: bool
    has_begun: bool


async def action_of(client: Client, task_id: str) -> str:
    """Return what a turn has done, as words that follow "the answer", or "" if it has not acted.
    The words are shown to the user, so they name nothing."""
    left, seen, found = [task_id], 0, ""
    try:
        while left:
            name, seen = left.pop(), seen + 1
            if seen + len(left) > _MAX_TASKS:
                return "started too many tasks to check"
            run = await _read(client, name)
            if name != task_id and not run.is_finished:
                found = UNFINISHED
            elif name != task_id and run.has_begun and not any(map(_is_work, run.entries)):
                return "ran a task that does not record what it does"
            children = []
            for entry in run.entries:
                if action := await _action_in(client, name, entry):
                    return action
                if _CHILD_START.match(entry.key):
                    children.append(await _outcome(client, name, entry))
            children = [one for one in children if isinstance(one, str)]
            if run.children > len(children) or not all(map(TASK_ID.fullmatch, children)):
                return "submitted a task or ran a workflow"
            left += children
    except NotFoundError, PermissionDeniedError:
        return _UNKNOWN
    return found


async def known_action(client: Client, turn: Exchange) -> str:
    """Like `action_of`, with the help of what was recorded when the turn ended. That is final only
    if it has completed, because an operator can retry the others."""
    if turn.action or (turn.action is not None and turn.status == "completed"):
        return turn.action
    action = await action_of(client, turn.task_id)
    return "" if action == _UNKNOWN and turn.action == "" else action


def _is_work(entry: JournalEntry) -> bool:
    """Return whether an entry is a call or holds output, and is not the worker's bookkeeping."""
    return is_call(entry) or (entry.stored_key.startswith(OUTPUT_KEY) and entry.outcome_bytes > 0)


def is_call(entry: JournalEntry) -> bool:
    """Return whether an entry shows that a step or a child has run."""
    return can_retry_from(entry) or bool(CHILD_FOLLOW_UP.match(entry.key))


async def _action_in(client: Client, task_id: str, entry: JournalEntry) -> str:
    is_keyed = entry.stored_key == KEY_READ or Aside.KEY_READ.describes(entry)
    if is_keyed or entry.state in (JournalState.EFFECT_BEGUN, JournalState.EFFECT_DONE):
        return "performed an action"
    if entry.key == KEEPS_STATE:
        return "changed state that later answers depend on"
    if entry.hint == RESTART_HINT:  # the restart has emptied its journal
        return _UNKNOWN
    if is_discarded(entry):
        return ""
    if entry.signal.startswith(APPROVAL_SIGNAL):
        is_decision = entry.state is JournalState.WAITED and ":$browser:" not in entry.signal
        if is_decision and (await _outcome(client, task_id, entry))["approved"]:
            return "performed an action that was approved"
    elif entry.stored_key == COMMIT_KEY or (
        entry.detail and bare_name(entry.key) != TRANSCRIPT_CALL
    ):
        return "exchanged a message or changed shared data"
    return ""


async def _read(client: Client, task_id: str) -> _Run:
    try:
        task = await client.tasks.get(task_id, omit_payload=True, omit_large=True)
        entries = await client.journal.read(task_id, omit_outcomes=True)
    except NotFoundError:
        run = await client.history.get(task_id, kind="task", omit_large=True)
        children = await client.history.list(parent_task_id=task_id, limit=_MAX_TASKS + 1)
        return _Run([*run.steps], len({one.id for one in children.runs}), True, bool(run.attempts))
    return _Run(entries, task.relatives.child_count, task.finished, task.attempt > 0)


async def _outcome(client: Client, task_id: str, entry: JournalEntry) -> Any:
    if not entry.outcome:
        (entry,) = await client.journal.read(task_id, after=entry.number - 1, limit=1)
    return json.loads(entry.outcome or b"null")
