"""The warning of a worker without `--pin-releases` about pinned runs that no worker serves.

Every such worker of a fleet does this, so it reads only a few tasks, and only of its own queues,
to which its role may be limited. `coord doctor` searches further."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Final

from agentnode.base.logs import get_logger
from coord.client import Client, CoordError, Task, TaskState
from coord.client.deployment_types import PINS_LABEL
from coord.client.diagnosis.unserved import Unserved

_FIRST_PAUSE_S: Final = 1
_MAX_PAUSE_S: Final = 600
_OLDEST: Final = 5  # of each group of states
_STATES: Final = ((TaskState.READY,), (TaskState.SCHEDULED, TaskState.SUSPENDED, TaskState.CLAIMED))


async def warn_of_unserved_runs(client: Client, queues: Sequence[str]) -> None:
    """Warn once for each queue. Keep looking while other workers serve its pinned runs, because
    those may stop later, as they do in a rolling deploy."""
    pause_s = _FIRST_PAUSE_S
    while queues:
        await asyncio.sleep(pause_s)
        queues = [one for one in queues if await _check(client, one)]
        pause_s = min(4 * pause_s, _MAX_PAUSE_S)


async def _check(client: Client, queue: str) -> bool:
    """Return whether the queue must be checked again."""
    try:
        if (task := await _pinned_task(client, queue)) is None:
            return False
        if (await client.tasks.explain(task.task_id)).lead.remedy != "PIN_RELEASES":
            return True
    except CoordError as error:
        return error.retryable or error.reason == "TASK_NOT_FOUND"
    found = Unserved(task.release, queue, task.task_id)
    get_logger("agentnode.worker").warning(f"{found.message}. {found.advice}")
    return False


async def _pinned_task(client: Client, queue: str) -> Task | None:
    for states in _STATES:
        tasks = await client.tasks.list(queue, states, _OLDEST, omit_payload=True, omit_large=True)
        for task in tasks:
            if PINS_LABEL in task.spec.requires and not task.parked:
                return task
    return None
