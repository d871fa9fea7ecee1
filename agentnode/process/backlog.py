"""The hint for a worker whose single default slot keeps tasks waiting."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Sequence
from typing import Final

import structlog

from agentnode.worker.worker import Worker
from coord.client import Client, CoordError

_FIRST_PERIOD_S: Final = 2.0
_MAX_PERIOD_S: Final = 30.0
_NOTICEABLE_WAIT_MS: Final = 1_000


async def suggest_more_slots(client: Client, worker: Worker, queues: Sequence[str]) -> None:
    """Log one warning when tasks wait for a slot, rather than for a limit or a key."""
    period_s = _FIRST_PERIOD_S
    while True:
        await asyncio.sleep(period_s)
        if not worker.running:
            period_s = _FIRST_PERIOD_S
            continue
        period_s = min(period_s + 1, _MAX_PERIOD_S)
        for queue in queues:
            with contextlib.suppress(CoordError):
                load = await client.queues.stats(queue)
                if load.wanted_slots > load.running and load.backlog_age_ms >= _NOTICEABLE_WAIT_MS:
                    structlog.get_logger("agentnode.worker").warning(
                        "tasks are waiting because this worker runs one at a time: pass --slots 20"
                        " to run more concurrently, or --slots 1 to hide this message",
                        queue=queue,
                        waiting=load.ready,
                    )
                    return
