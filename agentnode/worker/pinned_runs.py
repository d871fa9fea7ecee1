"""The warning of a worker that does not pin releases about pinned runs that no worker serves.

Every such worker of a fleet does this, so it reads only a few tasks, and only of its own queues,
to which its role may be limited. `coord doctor` searches further."""

from __future__ import annotations

import asyncio
from typing import Final

from agentnode.base.logs import get_logger
from agentnode.config import WorkerConfig
from coord.client import Client, CoordError, TaskState
from coord.client.deployment_types import DEFAULT_PINS_LABEL, PINS_LABEL
from coord.client.diagnosis.unserved import Unserved
from coord.client.transport.stand_in import stand_in

_FIRST_PAUSE_S: Final = 1
_MAX_PAUSE_S: Final = 600
_OLDEST: Final = 5  # of each group of states
_STATES: Final = ((TaskState.READY,), (TaskState.SCHEDULED, TaskState.SUSPENDED, TaskState.CLAIMED))


async def warn_of_unserved_runs(client: Client, config: WorkerConfig) -> None:
    """Warn once for each queue and release. Keep looking, because other workers may pin runs and
    stop later, as they do in a rolling deploy. A worker that pins by default needs that only for
    the runs that it finds, and so does one in a test, where months may pass."""
    queues = list(config.queues)
    is_lasting = DEFAULT_PINS_LABEL not in config.labels and stand_in() is None
    pause_s, reported = _FIRST_PAUSE_S, set[tuple[str, str]]()
    while queues:
        await asyncio.sleep(pause_s)
        queues = [one for one in queues if await _check(client, one, reported, is_lasting)]
        pause_s = min(4 * pause_s, _MAX_PAUSE_S)


async def _check(
    client: Client, queue: str, reported: set[tuple[str, str]], is_lasting: bool
) -> bool:
    """Return whether the queue must be checked again."""
    try:
        tasks = await _pinned_tasks(client, queue)
        for release, task_id in tasks.items():
            if (queue, release) in reported:
                continue
            if (await client.tasks.explain(task_id)).lead.remedy != "PIN_RELEASES":
                break
            reported.add((queue, release))
            found = Unserved(release, queue, task_id)
            get_logger("agentnode.worker").warning(f"{found.message}. {found.advice}")
    except CoordError as error:
        return error.retryable or error.reason == "TASK_NOT_FOUND"
    return is_lasting or bool(tasks)


async def _pinned_tasks(client: Client, queue: str) -> dict[str, str]:
    """Return a task ID for each release that has one of the oldest tasks."""
    found: dict[str, str] = {}
    for states in _STATES:
        tasks = await client.tasks.list(queue, states, _OLDEST, omit_payload=True, omit_large=True)
        for task in tasks:
            if PINS_LABEL in task.spec.requires and not task.parked:
                found.setdefault(task.release, task.task_id)
    return found
