"""Keeps tasks away from workers that cannot read their journals, and would repeat their work.

    format 0   agents of 0.1.0 record effects in the key-value store, and ignore the journal
    format 1   agents of 0.2.0 read entries under plain keys
    format 2   keys may carry hints: steps without a key, recorded failures, concurrent waits
    format 3   outcomes, payloads and inputs may be pointers to large values

Every agent reads the formats before its own. The leader releases a task that the log has assigned
to a worker which is too old, before that worker hears of it. This is no rule of the state machine,
so it also holds before the feature level is raised, which is when old and new agents mix."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Sequence
from itertools import chain
from typing import Final

from coord.core.attachments.queries import needs_pointers
from coord.core.journal.queries import journal_of
from coord.core.scheduling.state import SchedulingTables
from coord.core.sessions.state import WORKER_KIND
from coord.core.state import State
from coord.core.tasks.commands.claim import HandedOut
from coord.core.tasks.records import Task, serial_of
from coord.pb import task_pb2 as pb

_NO_JOURNAL: Final = 0
_PLAIN_KEYS: Final = 1
_HINTS: Final = 2
_POINTERS: Final = 3
_HINT: Final = re.compile("\x1f[a-z]*;")  # see `agentnode.replay.slots`
_FIRST_READER: Final = {_PLAIN_KEYS: "0.2.0", _HINTS: "0.3.0", _POINTERS: "0.3.0"}

# A released task waits briefly, then goes to the next worker in line. The delays grow with the
# number of such tasks, so that they neither flood the log nor starve the tasks after them.
_MIN_DELAY_S: Final = 0.5
_MAX_DELAY_S: Final = 60.0
_SPACING_S: Final = 0.02


class OldWorkers:
    """Decides which of its claimed tasks a worker must not get."""

    def __init__(self) -> None:
        self._last_return_s = 0.0

    def withheld(
        self, state: State, session_id: int, declared_format: int, tasks: Sequence[HandedOut]
    ) -> dict[str, pb.ReleaseItem]:
        """Return the items that release these tasks, by task id."""
        if declared_format >= _POINTERS:
            return {}
        readable = declared_format or _inferred_format(state, session_id)
        found = {}
        for task_id, token, _, _ in tasks:
            task = state.tasks.get(serial_of(task_id))
            if task is None or task.lease is None or task.token != token:
                continue  # a repeated claim names tasks that it has lost since
            needed = _format_of(state, task)
            if needed > readable:
                found[task_id] = pb.ReleaseItem(
                    task_id=task_id,
                    fencing_token=token,
                    delay_ms=self._next_delay_ms(),
                    reason=_reason(task, needed),
                )
        return found

    def _next_delay_ms(self) -> int:
        now_s = asyncio.get_running_loop().time()
        delay_s = min(max(self._last_return_s + _SPACING_S - now_s, _MIN_DELAY_S), _MAX_DELAY_S)
        self._last_return_s = now_s + delay_s
        return round(delay_s * 1000)


def _reason(task: Task, needed: int) -> str:
    """Return why a task was withheld, for `explain`."""
    release = _FIRST_READER[needed]
    if needed == _POINTERS:
        return (
            "the task has a value of more than 1 MiB, which the worker cannot read, so the task"
            f" waits for a worker of {release} or later"
        )
    if task.needs is not None and task.needs.affinity_key and not task.needs.affinity_over:
        # Each release pins it to the same worker again, so no newer worker ever gets it.
        return (
            "the worker is too old to read the task's journal, but owns its affinity key:"
            f" drain the worker, or upgrade it to {release} or later"
        )
    return (
        "the worker is too old to read the task's journal and would repeat its work, so the task"
        f" waits for a worker of {release} or later"
    )


def _inferred_format(state: State, session_id: int) -> int:
    """Agents open sessions of kind "worker", and since 0.2.0 they also declare an offer. Other
    programs use the journal through the client, if at all."""
    session = state.sessions.get(session_id)
    scheduling: SchedulingTables = state.parts["scheduling"]
    worker = scheduling.workers.get(session_id)
    if session is None or (session.kind == WORKER_KIND and worker is None):
        return _NO_JOURNAL
    return _PLAIN_KEYS


def _format_of(state: State, task: Task) -> int:
    """Return the format that a worker must read to continue a task."""
    if needs_pointers(state, task):
        return _POINTERS
    if task.wait is not None and _HINT.search(task.wait.key):
        return _HINTS
    journal = journal_of(state).journals.get(task.serial)
    if journal is None:
        return _NO_JOURNAL
    if _HINT.search("\n".join(chain(journal.steps, journal.waits))):
        return _HINTS
    return _PLAIN_KEYS if journal.effects else _NO_JOURNAL
