"""A rolling upgrade, and its rollback, with continuous backup and the kinds of work in flight that
release 0.8.0 introduced. The release starts the work of `in_flight_level13.py`, and this build
finishes it."""

# ruff: noqa: E402 - the module is skipped before it imports LangGraph
from __future__ import annotations

import asyncio
import time
from functools import partial
from pathlib import Path

import pytest

from tests.support.extras import needs_extra

needs_extra("langgraph")

from agentnode.sdk.connections import provided
from coord.client import Client
from coord.storage.backup.listing import list_backups
from coord.storage.backup.locations import open_backup
from tests.compat import in_flight
from tests.compat import in_flight_level13 as app
from tests.compat import test_released_level13_data as recorded
from tests.compat.rolling import Start, raised, roll, roll_back, under_load
from tests.compat.test_released_continuous_backup import rebuild, until_stored
from tests.compat.test_released_level10_data import resumed
from tests.compat.test_upgrade_level11 import start_work
from tests.support.faults import endpoints
from tests.support.old_build import NEW, RELEASES, Build

pytestmark = [pytest.mark.integration, pytest.mark.long, pytest.mark.timeout(900)]


@pytest.mark.parametrize("ending", ["raise", "rollback"])
@pytest.mark.parametrize("release", ["0.8.0"])
async def test_waits_pauses_and_continuous_backup_survive_a_rolling_upgrade(
    start: Start, releases: dict[str, Build], tmp_path: Path, release: str, ending: str
) -> None:
    """The lock and the key finish before the ending, because they wait for five minutes at most."""
    old = releases[RELEASES[release]]
    # A new leader continues the backup only if its own log reaches back to the last stored entry.
    nodes = start(old, True, 3, keep_entries=10_000, **in_flight.continuous_backup(tmp_path))
    addresses = endpoints(nodes.cluster)
    facts = await asyncio.to_thread(start_work, old, app, addresses, tmp_path / "facts.json")
    in_flight.paid.clear()
    async with Client(addresses, timeout_ms=60_000) as client:
        async with under_load(nodes) as load:
            await roll(nodes, old, load)
            with provided(lambda: client):
                async with in_flight.working(client, app.agent):
                    await recorded.finish_lock(client, facts)
                    await recorded.finish_key(client, facts)
                    if ending == "raise":
                        await raised(nodes.cluster, old)
                    else:
                        await roll_back(nodes, old, load)
                    assert await resumed(client, facts["iterable"]) == "a b"
                    await recorded.finish_pauses(client, facts)
                    cancel = partial(client.tasks.cancel, facts["abandoned"])
                    await recorded.finish_delayed_cleanup(client, cancel)
        revision = await client.kv.put("last", b"")
        await until_stored(client, time.time_ns())
    (periods,) = list_backups(tmp_path / "continuous").periods.values()
    assert len(periods) == 1
    file = await asyncio.to_thread(rebuild, NEW if ending == "raise" else old, tmp_path)
    with open_backup(file, None) as backup:
        assert backup.manifest.revision >= revision
