"""A rolling upgrade, and its rollback, with the kinds of work in flight that release 0.6.0
introduced. The release starts the work of `in_flight_level11.py`, and this build finishes it."""

from __future__ import annotations

import asyncio
import json
import sys
from pathlib import Path
from types import ModuleType

import pytest

from agentnode.sdk.connections import provided
from coord.client import Client
from tests.compat import in_flight
from tests.compat import in_flight_level11 as app
from tests.compat import test_released_level11_data as recorded
from tests.compat.rolling import Start, raised, roll, roll_back, under_load
from tests.support.faults import endpoints
from tests.support.old_build import RELEASES, Build

pytestmark = [pytest.mark.integration, pytest.mark.long, pytest.mark.timeout(900)]

START_WORK = """
import asyncio, importlib, json, sys
from pathlib import Path
from agentnode.sdk.connections import provided
from coord.client import Client
from tests.compat import in_flight

app = importlib.import_module(sys.argv[3])

async def main():
    in_flight.outage.add("provider")
    async with Client(sys.argv[1], timeout_ms=60_000) as client:
        with provided(lambda: client):
            facts = await app.start(client)
    if hasattr(app, "start_plain_tasks"):
        options = {"session_ttl_ms": in_flight.DAY_MS, "end_session": False}
        async with Client(sys.argv[1], timeout_ms=60_000, **options) as client:
            facts |= await app.start_plain_tasks(client)
    return facts

Path(sys.argv[2]).write_text(json.dumps(asyncio.run(main())))
"""


def start_work(old: Build, module: ModuleType, addresses: str, file: Path) -> recorded.Facts:
    """Let a release start the work of an `in_flight_*` module."""
    in_flight.install_in(old)
    old.run("-c", START_WORK, addresses, str(file), module.__name__, timeout_s=300)
    return json.loads(file.read_text()) | {"python": sys.version}


@pytest.mark.parametrize("ending", ["raise", "rollback"])
@pytest.mark.parametrize("release", ["0.6.0", "0.7.0", "0.8.0"])
async def test_locks_workspaces_and_budgets_survive_a_rolling_upgrade(
    start: Start, releases: dict[str, Build], tmp_path: Path, release: str, ending: str
) -> None:
    """Some of the work finishes after the upgrade, and the rest after its ending."""
    old = releases[RELEASES[release]]
    nodes = start(old, True, 3)
    addresses = endpoints(nodes.cluster)
    facts = await asyncio.to_thread(start_work, old, app, addresses, tmp_path / "facts.json")
    in_flight.paid.clear()
    in_flight.outage.clear()
    async with Client(addresses, timeout_ms=60_000) as client, under_load(nodes) as load:
        await roll(nodes, old, load)
        with provided(lambda: client):
            async with in_flight.working(client, app.agent):
                await recorded.finish_strict_runs(client, facts)
                await recorded.finish_lock(client, facts, "directory", "reader", "writer")
                if ending == "raise":
                    await raised(nodes.cluster, old)
                else:
                    await roll_back(nodes, old, load)
                await recorded.finish_lock(client, facts, "directory", "holder", "waiter")
                await recorded.finish_workspaces(client, facts, "directory")
                await recorded.finish_budgets(client, facts)
                await recorded.finish_handle(client, facts, "directory")
                await recorded.finish_on_kept_release(client, facts)
                assert await client.tasks.result(facts["persist"], 2 * app.BACKOFF_MS) == b'"poll"'
    recorded.check_nothing_ran_twice()
