"""A rolling upgrade, and its rollback, with continuous backup and the work of the `in_flight_*`
modules. The last release starts that work, and this build finishes it.

For each module, a generator finishes some of the work after the upgrade, yields, and finishes the
rest after the level has been raised or the nodes have been rolled back."""

# ruff: noqa: E402 - the module is skipped before it imports the extras
from __future__ import annotations

import asyncio
import json
import os
import time
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.support.extras import needs_extra

needs_extra("langgraph", "sql")

from agentnode.sdk.connections import provided
from coord.client import Client
from coord.security.credentials import load_credentials
from coord.storage.backup.listing import list_backups
from coord.storage.backup.locations import open_backup
from tests.compat import in_flight
from tests.compat import test_released_level10_data as level10
from tests.compat import test_released_level11_data as level11
from tests.compat import test_released_level12_data as level12
from tests.compat import test_released_level13_data as level13
from tests.compat import test_released_level14_data as level14
from tests.compat.in_flight import paid, working
from tests.compat.rolling import Start, raised, roll, roll_back, under_load
from tests.compat.test_released_continuous_backup import rebuild, until_stored
from tests.compat.test_released_data import Facts
from tests.support.faults import endpoints
from tests.support.old_build import NEW, Build

pytestmark = [pytest.mark.integration, pytest.mark.long, pytest.mark.timeout(1_200)]

Halves = AsyncIterator[None]

START_WORK = """
import asyncio, json, sys
from pathlib import Path
from agentnode.sdk.connections import provided
from coord.client import Client
from tests.compat import in_flight, in_flight_level10, in_flight_level11
from tests.compat import in_flight_level12, in_flight_level13, in_flight_level14

def connect():
    ttl_ms = in_flight.DAY_MS
    return Client(sys.argv[1], session_ttl_ms=ttl_ms, end_session=False, timeout_ms=60_000)

async def main(folder):
    in_flight.outage.add("provider")
    async with connect() as client:
        with provided(lambda: client):
            facts = await in_flight_level10.start(client, folder)
            facts["unknown_outcome"] = run = (await in_flight_level14.settle.submit()).task_id
            async with in_flight.working(client, in_flight_level14.agent):
                await in_flight.until(lambda: in_flight_level14.is_parked(client, run))
            for module in in_flight_level12, in_flight_level13, in_flight_level11:
                facts |= await module.start(client)
    async with connect() as client:
        for module in in_flight_level10, in_flight_level12, in_flight_level14:
            facts |= await module.start_plain_tasks(client)
        assert await client.kv.get("scratch/note")
    (folder / "facts.json").write_text(json.dumps(facts))

asyncio.run(main(Path(sys.argv[2])))
"""


def start_work(old: Build, addresses: str, folder: Path) -> Facts:
    in_flight.install_in(old)
    old.run("-c", START_WORK, addresses, str(folder), timeout_s=600)
    admin = load_credentials(os.environ["COORD_CREDENTIALS"]).token
    facts = json.loads((folder / "facts.json").read_text())
    return facts | {"admin": admin, "level": old.level}


async def transactions_costs_and_events(client: Client, facts: Facts, folder: Path) -> Halves:
    def connect(token: str) -> Client:
        credentials = replace(load_credentials(os.environ["COORD_CREDENTIALS"]), token=token)
        return Client(client.endpoints, credentials=credentials, timeout_ms=60_000)

    await client.auth.put_user("max", ["admin"])
    await level10.finish_readers_of_deleted_results(client)
    with level10.app.shop_in(folder):
        async with working(client, level10.app.agent):
            await level10.finish_replays(client, facts)
            await level10.finish_retries(client, facts)
            await level10.finish_model_calls(client, facts, "directory")
    yield
    await level10.check_costs(client)
    with level10.app.shop_in(folder) as engine:
        async with working(client, level10.app.agent):
            await level10.finish_transactions(client, connect, facts, engine)
            await level10.finish_chat(client)
    await level10.finish_notifications(client, facts)
    await level10.finish_undeclared_tasks(client, connect, facts)
    await level10.finish_kept_run(client, facts["foreseen"])
    async with asyncio.timeout(180):  # its owner is purged after 100 s
        while await client.kv.get("scratch/note"):  # noqa: ASYNC110 - it is in the cluster
            await asyncio.sleep(0.5)
    assert Counter(paid) == {"good": 2, "model": 1}


async def locks_workspaces_and_budgets(client: Client, facts: Facts) -> Halves:
    async with working(client, level11.app.agent):
        await level11.finish_strict_runs(client, facts)
        await level11.finish_lock(client, facts, "directory", "reader", "writer")
    yield
    async with working(client, level11.app.agent):
        await level11.finish_lock(client, facts, "directory", "holder", "waiter")
        await level11.finish_workspaces(client, facts, "directory")
        await level11.finish_budgets(client, facts)
        await level11.finish_handle(client, facts, "directory")
        await level11.finish_on_kept_release(client, facts)
        assert await client.tasks.result(facts["persist"], 2 * level11.app.BACKOFF_MS) == b'"poll"'
    level11.check_nothing_ran_twice()


async def cleanups_pauses_and_pins(client: Client, facts: Facts) -> Halves:
    await level12.finish_tasks_with_policies(client)
    async with working(client, level12.app.agent):
        await level12.finish_replays(client, facts)
    yield
    async with working(client, level12.app.agent):
        await level12.finish_stopping_attempt(client, facts, "directory")
        await level12.finish_cleanups(client, facts)
        await level12.finish_paused_run(client, facts)
        await level12.finish_pinned_runs(client, facts)


async def waits_and_paused_graphs(client: Client, facts: Facts) -> Halves:
    async with working(client, level13.app.agent):
        await level13.finish_lock(client, facts)
        await level13.finish_key(client, facts)
    yield
    async with working(client, level13.app.agent):
        assert await level10.resumed(client, facts["iterable"]) == "a b"
        await level13.finish_pauses(client, facts)
        cancel = partial(client.tasks.cancel, facts["abandoned"])
        await level13.finish_delayed_cleanup(client, cancel)


async def causes_and_open_blocks(client: Client, facts: Facts) -> Halves:
    async with working(client, level14.app.agent):
        await level14.finish_parked_run(client, facts)
    yield
    await level14.finish_open_blocks(client, facts, "directory")


class Work(NamedTuple):
    client: Client  # its own, because a worker's offer limits what its session can claim
    halves: Halves
    paid: list[str]


async def advance(works: list[Work]) -> None:
    """Run the next half of each generator. All use `paid`, so each gets its own entries back."""
    for work in works:
        paid[:] = work.paid
        with provided(lambda work=work: work.client):
            await anext(work.halves, None)
        work.paid[:] = paid


@pytest.mark.parametrize("ending", ["raise", "rollback"])
async def test_the_features_survive_a_rolling_upgrade(
    start: Start, old: Build, tmp_path: Path, ending: str
) -> None:
    # A new leader continues the backup only if its own log reaches back to the last stored entry.
    nodes = start(old, True, 3, keep_entries=10_000, **in_flight.continuous_backup(tmp_path))
    addresses = endpoints(nodes.cluster)
    facts = await asyncio.to_thread(start_work, old, addresses, tmp_path)
    in_flight.outage.clear()
    async with AsyncExitStack() as stack:
        works = []
        for finish in (
            waits_and_paused_graphs,  # first, because its waits end after five minutes
            cleanups_pauses_and_pins,
            locks_workspaces_and_budgets,
            partial(transactions_costs_and_events, folder=tmp_path),
            causes_and_open_blocks,
        ):
            client = await stack.enter_async_context(Client(addresses, timeout_ms=60_000))
            works.append(Work(client, finish(client, facts), []))
        async with under_load(nodes) as load:
            await roll(nodes, old, load)
            await advance(works)
            if ending == "raise":
                await raised(nodes.cluster, old)
            else:
                await roll_back(nodes, old, load)
            await advance(works)
        revision = await client.kv.put("last", b"")
        await until_stored(client, time.time_ns())
    (periods,) = list_backups(tmp_path / "continuous").periods.values()
    assert len(periods) == 1
    file = await asyncio.to_thread(rebuild, NEW if ending == "raise" else old, tmp_path)
    with open_backup(file, None) as backup:
        assert backup.manifest.revision >= revision
