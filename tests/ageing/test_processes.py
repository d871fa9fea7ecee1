"""Real nodes, a worker, `coord web` and a client return to their size once retention has passed.

Besides objects and rows, this counts descriptors, threads, files and metric series. It also looks
for the reference cycles that a node's background jobs leave."""

from __future__ import annotations

import asyncio
import gc
import os
import re
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import httpx
import pytest

from agentnode.replay.journal.lease_paths import BASE_VARIABLE
from coord.client import Client, CoordError
from tests.ageing import application, heap
from tests.ageing.activities import ACTIVITIES, Activity, finish, repeat
from tests.ageing.application import DAY_MS
from tests.ageing.growth import BOUNDED_IN_PROCESSES, assert_no_growth, grown
from tests.ageing.processes import Probed, ProbedNode, Processes, assert_none, free_address, until

pytestmark = [pytest.mark.integration, pytest.mark.slow]

# Snapshots release large values and old parts of the log.
SETTINGS = {"snapshot_entries": 100, "keep_entries": 1, "segment_bytes": 65_536}


async def use_a_workspace(client: Client, name: str) -> None:
    await finish(application.run_a_command.submit(name))


@dataclass
class System:
    workspaces: Path
    nodes: list[ProbedNode]
    others: dict[str, Probed]
    worker_metrics_url: str
    client: Client
    web: httpx.AsyncClient

    async def use_the_web(self, client: Client, name: str) -> None:
        """An activity: call the HTTP API, open pages, and leave a stream and a wait."""
        submit = {"tasks": [{"queue": name}]}
        headers = {"Idempotency-Key": name, "Connection": "close"}
        reply = await self.web.post("/coord.v1.Tasks/Submit", json=submit, headers=headers)
        task_id = reply.raise_for_status().json()["tasks"][0]["task_id"]
        for page in (f"/task?id={task_id}", f"/queue?name={name}", f"/scale/{name}"):
            (await self.web.get(page)).raise_for_status()
        assert (await self.web.get(f"/{name}")).is_client_error
        async with self.web.stream("GET", f"/events/tasks/{task_id}") as events:
            events.raise_for_status()
        with suppress(httpx.TimeoutException):
            wait = {"task_ids": [task_id], "wait_ms": 60_000}
            await self.web.post("/coord.v1.Tasks/Wait", json=wait, timeout=0.1)
        await client.queues.delete(name, force=True)

    async def let_retention_pass(self) -> None:
        for node in self.nodes:
            await node.process.ask("skip_time", 100 * DAY_MS)
        await until(self.is_working)  # all sessions have expired

    async def is_working(self) -> bool:
        with suppress(CoordError, httpx.TransportError):
            await finish(application.echo.submit(""))
            return (await self.web.get("/readyz")).is_success
        return False

    async def size(self) -> Counter[str]:
        sizes = {"client": heap.census() + heap.resources()}
        for name, process in self.others.items():
            sizes[name] = Counter(await process.ask("census"))
        sizes["worker"] += await self._series(self.worker_metrics_url)
        sizes["worker"]["files"] = count_files(self.workspaces)
        for node in self.nodes:
            series = await self._series(node.metrics_url)
            assert_none(await node.cycles())
            files = Counter(files=count_files(node.data))
            sizes[node.node_id] = Counter(await node.process.ask("census")) + series + files
        return Counter({f"{what} in {at}": n for at in sizes for what, n in sizes[at].items()})

    async def _series(self, url: str) -> Counter[str]:
        page = (await self.web.get(url)).raise_for_status().text
        return Counter(f"series of {name}" for name in re.findall(r"(?m)^\w+", page))

    async def growth_from(self, activities: list[Activity], rounds: int) -> dict[str, int]:
        """Return what grows in each of three passes. In one pass, a figure can also grow because a
        connection or a snapshot came later than in the one before."""
        await repeat(activities, self.client, 2)
        await self.let_retention_pass()
        for node in self.nodes:
            await node.process.ask("stop_collector")  # only now, because imports leave cycles
        before, found = await self.size(), None
        for _ in range(3):
            await repeat(activities, self.client, rounds)
            await self.let_retention_pass()
            after = await self.size()
            growth = grown(before, after, rounds, BOUNDED_IN_PROCESSES)
            found = {one: n for one, n in growth.items() if found is None or one in found}
            if not found:
                break
            before = after
        return found


def count_files(folder: Path) -> int:
    return sum(1 + len(names) for *_, names in os.walk(folder))


@asynccontextmanager
async def running(folder: Path, nodes: int, patch: pytest.MonkeyPatch) -> AsyncIterator[System]:
    gc.freeze()  # so that a census of this process skips the objects of other tests
    with Processes(folder) as processes:
        started = processes.start_nodes(nodes, **SETTINGS)
        patch.setenv("COORD_ENDPOINTS", ",".join(node.listen for node in started))
        patch.setenv(BASE_VARIABLE, str(workspaces := folder / "workspaces"))
        web, metrics = free_address(), free_address()
        run = ["run", application.__name__, "--slots=32", f"--metrics-listen={metrics}"]
        others = {
            "worker": processes.start("worker", "agentnode.cli", *run),
            "web": processes.start("web", "coord.cli.main", "web", f"--listen={web}"),
        }
        async with (
            Client(timeout_ms=120_000, session_ttl_ms=120_000) as client,
            application.agent.connect(client),
            httpx.AsyncClient(base_url=f"http://{web}", timeout=60, trust_env=False) as http,
        ):
            system = System(workspaces, started, others, f"http://{metrics}/metrics", client, http)
            await until(system.is_working)
            yield system


@pytest.mark.parametrize(("nodes", "rounds"), [(1, 6), pytest.param(3, 50, marks=pytest.mark.long)])
async def test_nothing_grows(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, nodes: int, rounds: int
) -> None:
    async with running(tmp_path, nodes, monkeypatch) as system:
        activities = [*ACTIVITIES.values(), system.use_the_web, use_a_workspace]
        assert_no_growth(await system.growth_from(activities, rounds))


async def test_planted_leaks_are_found(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def leak(client: Client, name: str) -> None:
        await client.locks.release(await client.locks.acquire(name))
        await client.limits.set(name, slots=1)

    async with running(tmp_path, 1, monkeypatch) as system:
        (node,) = system.nodes
        await node.process.ask("plant", "resources for each lock", str(node.data))
        found = await system.growth_from([leak], rounds=4)
    assert found.keys() >= {f"{what} in n1" for what in ("descriptors", "threads", "files")}
    assert any(figure.startswith("series of coord_limit") for figure in found)


@pytest.mark.long
async def test_failovers_leave_no_cycles(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def keep_busy(one: Activity) -> None:
        while True:
            with suppress(Exception, pytest.fail.Exception):
                await asyncio.wait_for(repeat([one], system.client, 1), 10)
            await asyncio.sleep(0.2)

    async with running(tmp_path, 3, monkeypatch) as system:
        activities = [*ACTIVITIES.values(), system.use_the_web]
        await repeat(activities, system.client, 1)
        for node in system.nodes:
            await node.process.ask("stop_collector")
        load = asyncio.gather(*map(keep_busy, activities))
        for node in system.nodes * 2:
            with suppress(CoordError):
                await system.client.cluster.transfer_leader(node.node_id)
            await asyncio.sleep(1)
            with node.process.paused():
                await asyncio.sleep(3)
            await asyncio.sleep(1)
        await system.let_retention_pass()
        cycles = sum([await node.cycles() for node in system.nodes], Counter())
        for lost in system.nodes[1:]:
            lost.process.kill()
            await asyncio.sleep(4)
        load.cancel()
        await asyncio.gather(load, return_exceptions=True)
        assert_none(cycles + await system.nodes[0].cycles())
