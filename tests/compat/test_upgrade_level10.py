"""A rolling upgrade, and its rollback, with the kinds of work in flight that release 0.5.0
introduced. The release starts the work of `in_flight_level10.py`, and this build finishes it."""

from __future__ import annotations

import asyncio
import json
import os
import sys
from collections import Counter
from functools import partial
from pathlib import Path

import pytest

from agentnode.sdk.connections import provided
from coord.security.credentials import load_credentials
from tests.compat import in_flight
from tests.compat import in_flight_level10 as app
from tests.compat import test_released_level10_data as recorded
from tests.compat.rolling import Start, raised, roll, roll_back, under_load
from tests.compat.test_upgrade_level9 import connect
from tests.support.faults import endpoints
from tests.support.old_build import RELEASES, Build

pytestmark = [pytest.mark.integration, pytest.mark.long, pytest.mark.timeout(900)]

START_WORK = """
import asyncio, json, sys
from pathlib import Path
from agentnode.sdk.connections import provided
from coord.client import Client
from tests.compat import in_flight, in_flight_level10 as app

def connect():
    ttl_ms = in_flight.DAY_MS
    return Client(sys.argv[1], session_ttl_ms=ttl_ms, end_session=False, timeout_ms=60_000)

async def main(folder):
    in_flight.outage.add("provider")
    async with connect() as client:
        with provided(lambda: client):
            facts = await app.start(client, folder)
    async with connect() as client:
        facts |= await app.start_plain_tasks(client)
        assert await client.kv.get("scratch/note")
    (folder / "facts.json").write_text(json.dumps(facts))

asyncio.run(main(Path(sys.argv[2])))
"""


def start_work(old: Build, addresses: str, folder: Path) -> recorded.Facts:
    in_flight.install_in(old)
    old.run("-c", START_WORK, addresses, str(folder), timeout_s=300)
    admin = load_credentials(os.environ["COORD_CREDENTIALS"]).token
    return json.loads((folder / "facts.json").read_text()) | {"admin": admin, "python": sys.version}


@pytest.mark.parametrize("ending", ["raise", "rollback"])
@pytest.mark.parametrize("release", ["0.5.0", "0.6.0", "0.7.0", "0.8.0"])
async def test_transactions_costs_and_events_survive_a_rolling_upgrade(
    start: Start, releases: dict[str, Build], tmp_path: Path, release: str, ending: str
) -> None:
    """Half of the work finishes after the upgrade, and the rest after its ending."""
    old = releases[RELEASES[release]]
    nodes = start(old, True, 3)
    addresses = endpoints(nodes.cluster)
    facts = await asyncio.to_thread(start_work, old, addresses, tmp_path)
    as_user = partial(connect, addresses)
    in_flight.paid.clear()
    in_flight.outage.clear()
    async with as_user(facts["admin"]) as client, under_load(nodes) as load:
        await client.auth.put_user("max", ["admin"])
        await roll(nodes, old, load)
        with provided(lambda: client), app.shop_in(tmp_path) as engine:
            await recorded.finish_readers_of_deleted_results(client)  # 0.5.0 would run them
            async with in_flight.working(client, app.agent):
                await recorded.finish_replays(client, facts)
                await recorded.finish_retries(client, facts)
                await recorded.finish_model_calls(client, facts, "directory")
                if ending == "raise":
                    await raised(nodes.cluster, old)
                else:
                    await roll_back(nodes, old, load)
                await recorded.check_costs(client)
                await recorded.finish_transactions(client, as_user, facts, engine)
                await recorded.finish_chat(client)
            await recorded.finish_notifications(client, facts)
            await recorded.finish_undeclared_tasks(client, as_user, facts)
            async with in_flight.working(client, app.edited):
                assert await recorded.resumed(client, facts["foreseen"]) == "brief"
        async with asyncio.timeout(180):  # its owner is purged after 100 s
            while await client.kv.get("scratch/note"):  # noqa: ASYNC110 - it is in the cluster
                await asyncio.sleep(0.5)
    assert Counter(in_flight.paid) == {"page 2": 1, "good": 2, "model": 1}
