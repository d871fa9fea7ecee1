"""A process that emits the output of many tasks, or one that reads it. Both speak JSON lines.

The first input line is the plan (`Plan`). Without `task_ids`, the process submits and claims tasks,
and writes their ids as `holds`. On the next input line it begins to emit, completes the tasks at
the end, and writes how many chunks it has `emitted`. With `task_ids`, it reads their output, writes
`reads` once a node has answered for all of them, and the figures as `read` at their end.

Each chunk is the time at which it was emitted, on the clock that all processes of a machine share.
"""

from __future__ import annotations

import asyncio
import gc
import json
import sys
import time
from dataclasses import dataclass
from typing import Any

import uvloop

from bench.harness.job import latency_figures
from coord.client import Client, OutputChunk, OutputGap, TaskSpec

TICK_S = 0.005


@dataclass(frozen=True, slots=True)
class Plan:
    """The plan of the process: `per_second` chunks of each of so many tasks. Chunks of the first
    `warmup_s` do not count."""

    endpoints: str
    queue: str
    tasks: int
    per_second: float
    seconds: float
    warmup_s: float
    task_ids: tuple[str, ...] = ()


def say(**message: Any) -> None:
    print(json.dumps(message), flush=True)


async def emit(plan: Plan) -> None:
    async with Client(plan.endpoints, timeout_ms=30_000) as client:
        await client.tasks.submit_many([TaskSpec(plan.queue)] * plan.tasks)
        async with client.tasks.work([plan.queue], slots=plan.tasks) as work:
            tasks = [await anext(work) for _ in range(plan.tasks)]
            say(holds=[task.task_id for task in tasks])
            await asyncio.to_thread(sys.stdin.readline)
            start, emitted = time.monotonic(), 0
            while (passed_s := time.monotonic() - start) < plan.seconds:
                due = int(passed_s * plan.per_second * plan.tasks)
                for number in range(emitted, due):
                    work.emit(tasks[number % plan.tasks], str(time.monotonic()))
                emitted = due
                await asyncio.sleep(TICK_S)
            say(emitted=emitted)
            await asyncio.gather(*(work.complete(task) for task in tasks))


async def read(plan: Plan) -> None:
    latencies_s: list[float] = []
    missing = 0
    count_from_s = time.monotonic() + plan.warmup_s

    async def follow(client: Client, task_id: str) -> None:
        nonlocal missing
        async for event in client.tasks.stream(task_id):
            if isinstance(event, OutputChunk):
                emitted_s = float(event.value)
                if emitted_s >= count_from_s:
                    latencies_s.append(time.monotonic() - emitted_s)
            elif isinstance(event, OutputGap):
                missing += event.missing or 0

    async with Client(plan.endpoints, timeout_ms=30_000) as client:
        await client.cluster.status()
        streams = [asyncio.create_task(follow(client, one)) for one in plan.task_ids]
        say(reads=len(streams))
        await asyncio.gather(*streams)
    say(read={**latency_figures(latencies_s), "chunks": len(latencies_s), "missing": missing})


def main() -> None:
    gc.disable()  # its pauses here would count as those of the store
    plan = Plan(**json.loads(sys.stdin.readline()))
    try:
        uvloop.run(read(plan) if plan.task_ids else emit(plan))
    except Exception as error:
        say(error=f"{type(error).__name__}: {error}")
        raise


if __name__ == "__main__":
    main()
