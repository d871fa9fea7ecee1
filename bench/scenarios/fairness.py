"""The shares of tenants while all of them have tasks waiting, and one of them far too many."""

from __future__ import annotations

import asyncio
import itertools
import time
from collections import Counter
from collections.abc import Mapping, Sequence

from bench.harness.bench import Bench, Metrics
from bench.scenarios.base import Point, Scenario
from bench.systems.base import System
from bench.systems.coord import CoordSystem
from coord.client import Client, TaskSpec

QUEUE = "fairness"
WEIGHTS = {f"tenant{number}": number for number in range(1, 11)}
FLOODS = "tenant1"
ROW = "10 tenants, one floods"
ROUNDS = 100  # tasks handed out for each unit of weight
RESERVE = 1.5  # tasks that a tenant submits, times its share
FLOOD = 10  # the same for the one that floods the queue
WORKERS = 16
AT_ONCE = 10
SUBMIT_BATCH = 500


def _fairness(bench: Bench, system: System) -> Mapping[str, Metrics]:
    assert isinstance(system, CoordSystem)
    with bench.fresh(CoordSystem(system.nodes)) as own:
        return asyncio.run(_shares(own.connect()["endpoints"]))


async def _shares(endpoints: str) -> Mapping[str, Metrics]:
    async with Client(endpoints, name="bench fairness", timeout_ms=30_000) as client:
        await client.queues.configure(QUEUE, weights=WEIGHTS)
        await _submit(client)
        total = ROUNDS * sum(WEIGHTS.values())
        began = time.monotonic()
        given = await _work(client, total)
        per_second = total / (time.monotonic() - began)
    off = {
        tenant: 100 * abs(given[tenant] / (ROUNDS * weight) - 1)
        for tenant, weight in WEIGHTS.items()
    }
    figures = {"floods_off_percent": off[FLOODS], "tasks": total, "per_second": per_second}
    return {ROW: {"off_percent": max(off.values()), **figures}}


async def _submit(client: Client) -> None:
    """Submit the tasks of one tenant after another, beginning with the one that floods the
    queue."""
    for tenant in sorted(WEIGHTS, key=lambda name: name != FLOODS):
        count = int(ROUNDS * WEIGHTS[tenant] * (FLOOD if tenant == FLOODS else RESERVE))
        specs = [TaskSpec(QUEUE, b"p" * 100, fairness_key=tenant, labels={"of": tenant})] * count
        await asyncio.gather(*(client.tasks.submit_many(some) for some in _parts(specs)))


def _parts(specs: Sequence[TaskSpec]) -> list[Sequence[TaskSpec]]:
    return [specs[at : at + SUBMIT_BATCH] for at in range(0, len(specs), SUBMIT_BATCH)]


async def _work(client: Client, total: int) -> Counter[str]:
    """Claim and complete so many tasks. Return how many each tenant had."""
    given: Counter[str] = Counter()
    turns = itertools.repeat(None, total // AT_ONCE)

    async def worker() -> None:
        for _ in turns:
            tasks = await client.tasks.claim([QUEUE], max_tasks=AT_ONCE)
            given.update(task.labels["of"] for task in tasks)
            await client.tasks.complete_many([(task, b"") for task in tasks])

    await asyncio.gather(*(worker() for _ in range(WORKERS)))
    return given


SCENARIO = Scenario(
    "fairness",
    "Fairness: largest deviation from a tenant's weight",
    "off_percent",
    "% off",
    ("floods_off_percent", "tasks", "per_second"),
    (Point("fairness", _fairness, frozenset(), own=True, only=frozenset({"coord"}), once=True),),
    higher_is_better=False,
)
