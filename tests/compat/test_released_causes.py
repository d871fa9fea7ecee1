"""Workers, clients and nodes of 0.8.0 and of today agree on why a run has stopped."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path

import pytest

from coord.client import Client
from tests.compat.rolling import Start
from tests.support.faults import endpoints
from tests.support.old_build import NEW, RELEASES, Build
from tests.support.rpc import local_node

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

APP = str(Path(__file__).with_name("causes_app.py"))


def check(address: str, worker: Build, *clients: Build) -> None:
    """The worker's program ends only once its middleware has seen a TimeoutError."""
    ids = worker.run(APP, "work", address, f"q{worker.level}", timeout_s=300).splitlines()[-1]
    for client in clients:
        assert json.loads(client.run(APP, "read", address, ids)) == {
            name: {
                "cause": name if client is NEW else None,
                "resolvable": True,
                "keep": name != "SKIPPED_DECISION",
                "skips": name == "SKIPPED_DECISION",
            }
            for name in ("CHANGED_CODE", "SKIPPED_DECISION", "UNKNOWN_OUTCOME")
        }


@pytest.fixture
def last(releases: dict[str, Build]) -> Build:
    return releases[RELEASES["0.8.0"]]


async def test_todays_node_serves_old_workers_and_clients(last: Build) -> None:
    async with local_node() as node:
        await asyncio.to_thread(check, node.address, last, NEW)
        await asyncio.to_thread(check, node.address, NEW, last)


@pytest.mark.long
@pytest.mark.gate
async def test_todays_node_at_the_old_level(last: Build) -> None:
    async with local_node(level=last.level) as node, Client(node.address) as client:
        await client.cluster.raise_level(last.level)
        for worker in last, NEW:
            await asyncio.to_thread(check, node.address, worker, last, NEW)


def test_todays_worker_and_client_use_an_old_node(last: Build, start: Start) -> None:
    check(endpoints(start(last, False, 1).cluster), NEW, NEW)
