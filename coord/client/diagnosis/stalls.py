"""Strict replays that cannot reach a recorded call. To the cluster, such a task is only running or
waiting for a worker."""

from __future__ import annotations

import json
import re
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from coord.client.transport.errors import CoordError
from coord.client.types import TaskExplanation, TaskState
from coord.common.journal_keys import ASIDE_KEY

if TYPE_CHECKING:
    from coord.client.client import Client

# A replay that gets past a stall writes another entry, so only the last entry counts.
_KEY: Final = re.compile(rf"{ASIDE_KEY}the replay \d+: stalled \d+")
_UNFINISHED: Final = (TaskState.CLAIMED, TaskState.READY, TaskState.SCHEDULED)


async def with_stall(client: Client, task_id: str, why: TaskExplanation) -> TaskExplanation:
    """Return an explanation that reports a stalled replay. It is unchanged if there is none, or if
    the caller may not read the journal."""
    if why.state not in _UNFINISHED:
        return why
    try:
        last = (await client.journal.read(task_id, omit_outcomes=True))[-1:]
        if not last or not _KEY.fullmatch(last[0].key):
            return why
        [entry] = await client.journal.read(task_id, after=last[0].number - 1, limit=1)
        _, _, reason = json.loads(entry.outcome)
    except ValueError, TypeError:
        return why
    except CoordError as error:
        if error.retryable:
            raise
        return why
    summary = f"{why.summary} Its replay is stalled: {reason}."
    return replace(why, summary=summary, reasons=(*why.reasons, "REPLAY_STALLED"))
