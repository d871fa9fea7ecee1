"""How long a search of the live tasks holds up a node's event loop, and so its writes.

    python -m bench.profiling.search_stall [TASKS]

The node and the client run in this process. A stall is the CPU time of one turn of their loop."""

from __future__ import annotations

import asyncio
import gc
import sys
import time
from collections.abc import Awaitable
from itertools import batched

from coord.client import TaskFilter, TaskSpec, TaskState
from coord.testing import LocalCluster

TASKS = 100_000


async def _measure(name: str, search: Awaitable[object]) -> None:
    running, turns_s = asyncio.ensure_future(search), list[float]()
    while not running.done():
        began = time.thread_time()
        await asyncio.sleep(0)
        turns_s.append(time.thread_time() - began)
    running.result()
    print(f"{name:<28} {sum(turns_s) * 1e3:6.0f} ms, longest stall {max(turns_s) * 1e3:5.1f} ms")


async def main(count: int) -> None:
    """Submit tasks of five tenants, and time one page of each kind of search."""
    async with LocalCluster() as cluster:
        tasks = cluster.client.tasks
        for some in batched(range(count), 500, strict=False):
            specs = [TaskSpec(f"q{n % 3}", labels={"tenant": f"t{n % 5}"}) for n in some]
            await tasks.submit_many(specs)
        gc.freeze()  # as a node does with its state
        absent = {"tenant": "none"}
        for name, where in {
            "a common label": TaskFilter(labels={"tenant": "t1"}),
            "an absent label": TaskFilter(labels=absent),
            "a state and an absent label": TaskFilter(states=[TaskState.READY], labels=absent),
            "an absent error": TaskFilter(error="expired"),
        }.items():
            await _measure(name, tasks.list(where=where, limit=100))
        await _measure("outermost tasks", tasks.list(where=TaskFilter(labels=absent), roots=True))
        await _measure("parked tasks", tasks.search(parked=True))


if __name__ == "__main__":
    asyncio.run(main(int(sys.argv[1]) if sys.argv[1:] else TASKS))
