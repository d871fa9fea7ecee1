"""`--exit-when-idle`."""

from __future__ import annotations

import asyncio

import structlog

from agentnode.worker.worker import Worker


async def stop_when_idle(worker: Worker, idle_ms: int) -> None:
    """Stop a worker once it has held no task for this long."""
    await worker._ready()
    loop = asyncio.get_running_loop()
    left_s = idle_s = idle_ms / 1_000
    while left_s > 0:
        await asyncio.sleep(left_s)
        await worker._all_settled.wait()
        left_s = idle_s if worker._unsettled else worker._settled_at_s + idle_s - loop.time()
    structlog.get_logger("agentnode").info("exiting because the worker is idle", idle_ms=idle_ms)
    worker._stop.set()  # `stop` would cut short a drain that has already begun
