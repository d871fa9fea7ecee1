"""A rolling upgrade, and its rollback, with the kinds of work in flight that release 0.7.0
introduced. The release starts the work of `in_flight_level12.py`, and this build finishes it."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from agentnode.sdk.connections import provided
from coord.client import Client
from tests.compat import in_flight
from tests.compat import in_flight_level12 as app
from tests.compat import test_released_level12_data as recorded
from tests.compat.rolling import Start, raised, roll, roll_back, under_load
from tests.compat.test_upgrade_level11 import start_work
from tests.support.faults import endpoints
from tests.support.old_build import RELEASES, Build

pytestmark = [pytest.mark.integration, pytest.mark.long, pytest.mark.timeout(900)]


@pytest.mark.parametrize("ending", ["raise", "rollback"])
@pytest.mark.parametrize("release", ["0.7.0", "0.8.0"])
async def test_cleanups_pauses_and_pins_survive_a_rolling_upgrade(
    start: Start, releases: dict[str, Build], tmp_path: Path, release: str, ending: str
) -> None:
    """Some of the work finishes after the upgrade, and the rest after its ending."""
    old = releases[RELEASES[release]]
    nodes = start(old, True, 3)
    addresses = endpoints(nodes.cluster)
    facts = await asyncio.to_thread(start_work, old, app, addresses, tmp_path / "facts.json")
    in_flight.paid.clear()
    async with Client(addresses, timeout_ms=60_000) as client, under_load(nodes) as load:
        await roll(nodes, old, load)
        await recorded.finish_tasks_with_policies(client)
        with provided(lambda: client):
            async with in_flight.working(client, app.agent):
                await recorded.finish_replays(client, facts)
                if ending == "raise":
                    await raised(nodes.cluster, old)
                else:
                    await roll_back(nodes, old, load)
                await recorded.finish_stopping_attempt(client, facts, "directory")
                await recorded.finish_cleanups(client, facts)
                await recorded.finish_paused_run(client, facts)
                await recorded.finish_pinned_runs(client, facts)
