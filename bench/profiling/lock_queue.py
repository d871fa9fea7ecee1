"""The CPU time to pass `ctx.lock` from one run to the next, behind a long and a short queue.

    python -m bench.profiling.lock_queue [RUNS]

All runs queue for one lock, and then take it in turn on a worker with four slots. The node and the
worker run in this process, so the CPU time includes both, but no replication."""

from __future__ import annotations

import asyncio
import logging
import statistics
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass
from itertools import pairwise
from types import SimpleNamespace

import structlog

from agentnode import Agent, Context
from coord.testing import LocalCluster

RUNS = 1_000
SLOTS = 4
_LOCK = "account"
_PARTS = 10  # the first and the last tenth of the hand-overs are compared


@dataclass(frozen=True, slots=True)
class HandOvers:
    """The median cost of a hand-over while the queue is nearly full, and nearly empty."""

    long_queue: float
    short_queue: float


_watch = SimpleNamespace()  # global, because a step may not change what it captures


async def _stamp() -> None:
    _watch.stamps.append(_watch.clock())


async def measure(runs: int, clock: Callable[[], float] = time.process_time) -> HandOvers:
    """Return the costs in units of `clock`. Each covers all that happens between the steps of two
    holders: the release, the grant, the claim, the replay and the end of the earlier run."""
    agent = Agent()
    _watch.clock, _watch.stamps = clock, (stamps := list[float]())

    @agent.task()
    async def take_turn(ctx: Context) -> None:
        async with ctx.lock(_LOCK):
            await ctx.step(_stamp)

    async with LocalCluster() as cluster:
        cluster.work(agent, slots=SLOTS)
        async with cluster.client.locks.lock(_LOCK):
            handles = [await take_turn.submit() for _ in range(runs)]
            await cluster.settle()
            lock = await cluster.client.locks.get(_LOCK)
            if lock is None or lock.waiter_count != runs:
                raise AssertionError(f"not all {runs} runs wait for the lock: {lock}")
        await handles[-1].result()
    if len(stamps) != runs:
        raise AssertionError(f"{len(stamps)} of {runs} runs had the lock")
    costs, part = [after - before for before, after in pairwise(stamps)], runs // _PARTS
    return HandOvers(statistics.median(costs[:part]), statistics.median(costs[-part:]))


def main() -> None:
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.CRITICAL))
    runs = int(sys.argv[1]) if sys.argv[1:] else RUNS
    found = asyncio.run(measure(runs))
    sys.stdout.write(
        f"CPU time of a hand-over: {found.long_queue * 1e3:.2f} ms with about {runs} waiters, "
        f"{found.short_queue * 1e3:.2f} ms with the last {runs // _PARTS}, "
        f"ratio {found.long_queue / found.short_queue:.2f}\n"
    )


if __name__ == "__main__":
    main()
