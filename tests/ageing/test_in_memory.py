"""A node, a worker and a client return to their size once retention has passed.

They run in this process, on virtual time. Each round repeats the activities under new names."""

from __future__ import annotations

import asyncio
import gc
from collections import Counter

import pytest

from agentnode.base.spending import MAX_METERED_BUDGETS
from coord.client import Client
from coord.integrations.model_calls import clients
from coord.testing import LocalCluster
from tests.ageing import application, heap
from tests.ageing.activities import ACTIVITIES, Activity, finish, repeat
from tests.ageing.growth import BOUNDED, assert_no_growth, grown

pytestmark = pytest.mark.slow

ONLY_IN_MEMORY = (
    "coord.storage.values.",  # large values wait for a disk, and for a snapshot to release them
    "coord.testing.",  # it records what happens, for the test to inspect
)


async def growth_from(activities: list[Activity], rounds: int, days: int) -> dict[str, int]:
    gc.freeze()  # so that a census skips the objects of other tests
    async with LocalCluster(roles=["admin"]) as cluster:
        cluster.work(application.agent, slots=32)

        async def size_after(rounds: int) -> Counter[str]:
            await repeat(activities, cluster.client, rounds)
            await cluster.advance(days=days)
            await finish(application.echo.submit(""))  # some purges wait for a write
            await cluster.advance(hours=2)
            cluster._replays._runs.clear()
            return heap.census()

        found = grown(await size_after(2), await size_after(rounds), rounds, BOUNDED)
    return {one: n for one, n in found.items() if not any(part in one for part in ONLY_IN_MEMORY)}


@pytest.mark.parametrize("rounds", [8, pytest.param(200, marks=pytest.mark.long)])
async def test_nothing_grows(rounds: int) -> None:
    assert_no_growth(await growth_from(list(ACTIVITIES.values()), rounds, days=100))


async def test_planted_leaks_are_found() -> None:
    futures = []

    async def leave_a_row(client: Client, name: str) -> None:
        await client.limits.set(name, slots=1)

    async def leave_an_entry_in_the_client(client: Client, name: str) -> None:
        vars(client).setdefault("planted", {})[name] = None

    async def leave_a_future(client: Client, name: str) -> None:
        futures.append(asyncio.Future())

    leaks = [leave_a_row, leave_an_entry_in_the_client, leave_a_future]
    assert (await growth_from(leaks, rounds=4, days=0)).keys() >= {
        "rows of limits",
        "items in coord.client.client.Client.planted",
        "objects of _asyncio.Future",
    }


def test_the_names_of_metered_budgets_are_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(clients, "metered_budgets", set())
    for number in range(2 * MAX_METERED_BUDGETS):
        with pytest.raises(TypeError, match="metered takes a client"):
            clients.metered(object(), budget=f"user-{number}")
    assert len(clients.metered_budgets) == MAX_METERED_BUDGETS
