"""Generated programs add to counters under `ctx.lock`, through failures and crashes.

The ledger refuses a write whose read is out of date, which is what a lock must prevent."""

import asyncio
import contextlib
import random

import pytest

from agentnode import Agent, Context, Retry
from coord.client import LockNotAcquiredError
from coord.testing import LocalCluster
from tests.support.blobs import checked_state

NAMES = "abc"


class Ledger:
    def __init__(self, seed):
        self.random, self.writers, self.stale = random.Random(seed), {one: [] for one in NAMES}, []


ledger = Ledger(0)


async def flaky() -> None:
    await asyncio.sleep(ledger.random.choice([0, 0, 0.2, 3]))
    if ledger.random.random() < 0.1:
        raise ConnectionError("refused")


async def read(name: str, who: str) -> int:
    await flaky()
    return len(ledger.writers[name])


async def write(name: str, who: str, version: int) -> None:
    await flaky()
    if who not in ledger.writers[name]:
        if version != len(ledger.writers[name]):
            ledger.stale.append(who)
        ledger.writers[name].append(who)


def program(rng, free, depth=0):
    """Return a tree of operations. Nested locks follow the order of their names."""
    kinds = ["lock"] * 4 * bool(free) + ["step", "sleep"]
    kind = rng.choice(kinds + ["gather", "group", "both", "catch", "race"] * (depth < 3))
    if kind == "lock":
        at, wait_ms = rng.randrange(len(free)), rng.choice([None, None, None, 0, 4_000])
        return [kind, free[at], wait_ms, program(rng, free[at + 1 :], depth + 1)]
    count = {"step": 0, "sleep": 0, "catch": 1, "race": 1}.get(kind, 2)
    return [kind, *[program(rng, free, depth + 1) for _ in range(count)]]


async def perform(ctx, node, who, lock):
    kind, parts = node[0], [(one, f"{who}.{at}") for at, one in enumerate(node[1:])]
    match kind:
        case "lock":
            async with lock(ctx, node[1], node[2]):
                version = await ctx.step(read, node[1], who)
                await perform(ctx, *parts[2], lock)
                await ctx.step(write, node[1], who, version)
        case "step":
            await ctx.step(read, "a", who)
        case "sleep":
            await ctx.sleep(3_000, key=who)
        case "both":
            for part in parts:
                await perform(ctx, *part, lock)
        case "gather":
            await asyncio.gather(
                *[perform(ctx, *one, lock) for one in parts], return_exceptions=True
            )
        case "group":
            async with asyncio.TaskGroup() as group:
                for part in parts:
                    group.create_task(perform(ctx, *part, lock))
        case "catch":
            with contextlib.suppress(ConnectionError, LockNotAcquiredError, ExceptionGroup):
                await perform(ctx, *parts[0], lock)
        case "race":
            rivals = [perform(ctx, *parts[0], lock), ctx.sleep(5_000, key=who)]
            tasks = [asyncio.ensure_future(one) for one in rivals]
            await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)


def of_run(ctx, name, wait_ms):
    return ctx.lock(name, wait_ms=wait_ms)


async def trial(seed, *, lock=of_run):
    """Return the stale writes, and the runs that have not ended."""
    ledger.__init__(seed)
    rng, agent = random.Random(seed), Agent()

    @agent.task(retry=Retry(4, max_lost_leases=100), retention_ms=10**9)
    async def work(ctx: Context, node: list, who: str) -> None:
        await perform(ctx, node, who, lock)

    async with LocalCluster(seed=seed) as cluster:
        workers = cluster.work(agent, workers=2, slots=2, lease_ttl_ms=3_000)
        handles = [await work.submit(program(rng, NAMES), f"run {at}") for at in range(4)]
        for _ in range(3):
            await cluster.advance(rng.random() * 6)
            workers.kill()
        for _ in range(60):
            await cluster.advance(10)
            tasks = [await cluster.client.tasks.get(one.task_id) for one in handles]
            if not (left := [one for one in tasks if one.state.name not in ("COMPLETED", "DEAD")]):
                assert not await cluster.client.locks.list()
                break
        checked_state(cluster)
    left += [
        one for one in tasks if "deadlock" in one.last_error or "ReplayError" in one.last_error
    ]
    return ledger.stale, [(one.task_id, one.parked or one.last_error) for one in left]


@pytest.mark.slow
@pytest.mark.parametrize(
    "seeds", [(0, 126, 163), pytest.param(range(500), marks=pytest.mark.long)], ids=str
)
async def test_no_write_is_stale_and_every_run_ends(seeds):
    for seed in seeds:
        assert await trial(seed) == ([], []), seed


@pytest.mark.slow
async def test_the_ledger_notices_a_missing_lock():
    stale, _ = await trial(0, lock=lambda *_: contextlib.nullcontext())
    assert stale
