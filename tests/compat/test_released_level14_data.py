"""This build finishes the kinds of work that are new in 0.9.0: see `in_flight_level14.py` and
`in_flight_releases.py`."""

from __future__ import annotations

from functools import partial
from pathlib import Path

import pytest

from coord.client import Client, TaskHandle
from tests.compat import in_flight_level14 as app
from tests.compat.in_flight import paid, until, working
from tests.compat.in_flight_level9 import is_parked
from tests.compat.in_flight_releases import deployed
from tests.compat.test_released_data import (
    Clocks,
    Facts,
    check_rollback,
    unpack,
    upgraded,
    upgrades_from,
)
from tests.compat.test_released_level9_data import Connect, result_of
from tests.compat.test_released_level10_data import resumed
from tests.compat.test_released_level12_data import expect_steps


async def finish_open_blocks(client: Client, facts: Facts, source: str) -> None:
    """The end of the lease charges only the block that has not paid."""
    if source == "directory":  # a restore has ended the lease
        assert (await client.limits.get("itemized")).spent == app.CHARGE
        await client.tasks.release(TaskHandle(*facts["itemized"]))
    assert (await client.limits.get("itemized")).spent == app.CHARGE + app.UNPAID_COST


async def finish_versions(client: Client, connect: Connect, facts: Facts) -> None:
    assert (await client.schedules.get("audit")).retired_by == "2"
    async with connect(facts["admin"]) as own, working(own, app.first):
        assert await resumed(client, facts["on_version"]) == "hello from version 1"
    await client.deployments.set("1")
    assert not (await client.schedules.get("audit")).paused


async def finish_parked_run(client: Client, facts: Facts) -> None:
    await until(partial(is_parked, client, facts["unknown_outcome"]))
    assert (await client.tasks.get(facts["unknown_outcome"])).return_cause == "UNKNOWN_OUTCOME"
    assert paid == []
    await client.tasks.resolve(facts["unknown_outcome"], keep=True)
    assert await result_of(client, facts["unknown_outcome"]) == "wired"
    await expect_steps("wire")


async def finish_sweeps(client: Client, clocks: Clocks) -> None:
    async def spending_is_deleted() -> bool:
        await client.kv.put("filler", b"")
        return not await client.limits.keys("campaign/budget")

    async def idle_queues() -> list[str]:
        await client.kv.put("filler", b"")
        return [one.queue for one in await client.queues.list() if one.queue in app.IDLE_QUEUES]

    async def some_are_dropped() -> bool:
        return len(await idle_queues()) <= 1_000

    assert await idle_queues() == app.IDLE_QUEUES
    assert not await spending_is_deleted()
    await clocks.skip(client, app.IDLE_MINUTES + 1)
    await until(spending_is_deleted)
    await until(some_are_dropped)
    assert app.IDLE_QUEUES[-1] in await idle_queues()


@upgrades_from("0.9.0")
async def test_the_work_finishes(
    request: pytest.FixtureRequest,
    tmp_path: Path,
    release: str,
    source: str,
    raise_level: bool,
    rolls_back: bool,
) -> None:
    facts = unpack(release, tmp_path)
    async with upgraded(facts, tmp_path, source, raise_level) as (client, connect, _, clocks):
        await finish_open_blocks(client, facts, source)
        await finish_versions(client, connect, facts)
        async with working(client, app.agent):
            await finish_parked_run(client, facts)
            assert await resumed(client, facts["after_postponed"]) == "main"
        assert paid == []
        await finish_sweeps(client, clocks)
        async with working(client, app.agent):
            await expect_steps("remind", "close")
    if rolls_back:
        await check_rollback(request, tmp_path)


@pytest.mark.slow
@pytest.mark.parametrize("queue", ["kept-shop", "pinned-shop"])
async def test_releases_from_another_python_finish_their_runs(tmp_path: Path, queue: str) -> None:
    facts = unpack("0.9.0", tmp_path)
    ids = facts[queue]
    async with (
        upgraded(facts, tmp_path, "directory", raise_level=True) as (client, *_),
        deployed(client, queue, "second", "--pin-releases") as ledger,
    ):
        await client.kv.put("shop/repaired", b"")
        await client.tasks.retry(ids["dies"])
        for name in "fits", "quote", "dropped":
            await client.tasks.signal(ids[name], "continue")
        assert {name: await result_of(client, task_id) for name, task_id in ids.items()} == {
            "fits": ["fits by first", "fits again by first"],
            "quote": {"text": "child again by first"},
            "differs": ["first parent by first", "child again by first", "parent again by first"],
            "dropped": ["dropped by first", "dropped again by first"],
            "dies": ["first try by first", "retry by first"],
        }
        later = ["child again", "dropped again", "fits again", "parent again", "retry"]
        assert sorted(ledger.read_text().splitlines()) == later
