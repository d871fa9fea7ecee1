"""Reads a task with its whole journal, from the cluster's state or else from the run history."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from coord.client.client import Client
from coord.client.history.types import RunDetails
from coord.client.journal_types import JournalEntry
from coord.client.transport.errors import NotFoundError
from coord.client.types import Task


class WholeRun(NamedTuple):
    """A task and its journal. `task` is None once the cluster has purged it, and `details` is None
    unless the run history has it. `input` is None if neither has kept it."""

    task_id: str
    queue: str
    type: str
    state: str
    labels: Mapping[str, str]
    input: bytes | None
    result: bytes
    error: str
    journal: tuple[JournalEntry, ...]
    task: Task | None
    details: RunDetails | None


async def read_run(client: Client, task_id: str, *, omit_large: bool = False) -> WholeRun:
    """Return a run in any state. With `omit_large`, a note replaces each value above 1 MiB, as it
    always does in the history. Raises NotFoundError."""
    try:
        task = await client.tasks.get(task_id, omit_large=omit_large)
        journal = tuple(await client.journal.read(task_id, omit_large=omit_large))
    except NotFoundError:
        if (details := await _recorded(client, task_id)) is None:
            raise
        run = details.run
        values = details.input, details.result, run.error, details.steps
        return WholeRun(task_id, run.queue, run.type, run.state, run.labels, *values, None, details)
    given = task.input or (None if task.payload_dropped else task.payload)
    details = await _recorded(client, task_id) if task.finished else None
    if details is not None:
        given, journal = details.input if given is None else given, journal or details.steps
    head = task_id, task.queue, task.type, task.state.name.lower(), task.labels
    return WholeRun(*head, given, task.result, task.last_error, journal, task, details)


async def _recorded(client: Client, task_id: str) -> RunDetails | None:
    try:
        return await client.history.get(task_id, kind="task")
    except NotFoundError:
        return None
