"""Workers on a real Dask scheduler with worker processes.

Dask finds its own address through a socket to a public host, unless it has an explicit host and
uses TCP. Keep both in every cluster here."""

from __future__ import annotations

import asyncio
import os
import signal
import subprocess
import sys
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest

from tests.support.extras import needs_extra

needs_extra("dask")

import dask.config
import distributed

from agentnode import Agent
from coord.client import Client, ResourceInfo, WorkerInfo, WorkerLoad
from coord.integrations.dask import DeployError, deploy
from coord.integrations.dask.bundle import pack
from coord.integrations.dask.scaling import Demand, QueueDemand, SlotAdaptive
from coord.localcluster import LocalCluster
from coord.localcluster.ports import free_base_port
from coord.security.credentials import Credentials
from tests.support.rpc import local_node
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow

APP = """
import asyncio, os
from agentnode import Registry
from settings import FOLDER

registry = Registry()

@registry.task()
async def hold(payload: int, ctx) -> int:
    (FOLDER / f"started-{payload}-{os.getpid()}-{os.getppid()}").touch()
    while not (FOLDER / f"go-{payload}").exists():
        await asyncio.sleep(0.05)
        if ctx.draining:
            (FOLDER / "draining").touch()
    return payload
"""
SETTINGS = "import os, pathlib\nFOLDER = pathlib.Path(os.environ['FOLDER'])"


class Site:
    def __init__(self, folder: Path, dask: distributed.Client, client: Client) -> None:
        self.folder, self.dask, self.client = folder, dask, client
        self.deployments: list[Any] = []
        self.tasks: dict[int, str] = {}
        (folder / "app.py").write_text(APP)
        (folder / "settings.py").write_text(SETTINGS)

    async def deploy(self, **changes: Any) -> Any:
        options = {"include": ["settings.py"], "queues": ["q"], "drain_timeout_ms": 0}
        options |= {"env": {"FOLDER": str(self.folder)}, "endpoints": self.client.endpoints}
        found = await asyncio.to_thread(
            deploy, self.dask, self.folder / "app.py", **options | changes
        )
        self.deployments.append(found)
        return found

    def starts(self, number: int) -> list[list[int]]:
        """The IDs of the agent's and Dask's processes, for each start of a task."""
        found = self.folder.glob(f"started-{number}-*")
        return [[int(pid) for pid in one.name.split("-")[2:]] for one in found]

    async def start(self, number: int) -> None:
        task = await self.client.tasks.submit("q", b"%d" % number, type="hold")
        self.tasks[number] = task.task_id
        await eventually(lambda: self.starts(number), 120)

    async def finish(self, number: int) -> None:
        (self.folder / f"go-{number}").touch()
        assert (await self.client.tasks.wait([self.tasks[number]], timeout_ms=120_000))[
            0
        ].result == b"%d" % number


@asynccontextmanager
async def on_dask(folder: Path, client: Client, **options: Any) -> AsyncIterator[Site]:
    cluster = await asyncio.to_thread(
        distributed.LocalCluster,
        host="127.0.0.1",
        protocol="tcp",
        dashboard_address="127.0.0.1:0",
        scheduler_kwargs={"dashboard": False},
        threads_per_worker=2,
        local_directory=str(folder / "dask"),
        **options,
    )
    site = Site(folder, await asyncio.to_thread(distributed.Client, cluster), client)
    try:
        # By default, Dask gives up on a worker whose restart takes 15 seconds.
        with dask.config.set({"distributed.deploy.lost-worker-timeout": "5m"}):
            yield site
    finally:
        for one in *site.deployments, site.dask, cluster:
            await asyncio.to_thread(one.close)


async def test_a_deployment_ships_its_files_and_offers_dasks_resources(tmp_path: Path) -> None:
    options = {"processes": False, "resources": {"GPU": 1.5}, "memory_limit": "2GiB"}
    async with (
        local_node() as node,
        Client(node.address) as client,
        on_dask(tmp_path, client, n_workers=1, **options) as site,
    ):
        for wrong in {"slots": 0}, {"slots": "8"}, {"include": "a.py"}, {"env": {"A": 1}}:
            with pytest.raises((ValueError, TypeError), match=next(iter(wrong))):
                await site.deploy(**wrong)
        deployment = await site.deploy()
        (worker,) = await client.workers.list()
        offered = {name: one.total for name, one in worker.resources.items()}
        assert (worker.slots, offered) == (2, {"cpu": 2, "gpu": 1, "memory_mb": 2_048})
        await site.start(1)
        await site.finish(1)
        # Another process has another folder, and must still have the same release.
        other = await site.deploy(name="other")
        (release,) = await client.deployments.releases()
        assert release.workers == 2
        assert (await client.tasks.get(site.tasks[1])).release == release.name
        await asyncio.to_thread(other.close)
        await asyncio.to_thread(deployment.close)
        assert not await client.workers.list()
        assert not list((tmp_path / "dask").rglob("coord-*"))


@pytest.mark.long
@pytest.mark.parametrize("victim", [0, 1], ids=["agent", "dask"])
async def test_a_task_survives_a_killed_process(tmp_path: Path, victim: int) -> None:
    async with (
        local_node() as node,
        Client(node.address) as client,
        on_dask(tmp_path, client, n_workers=1) as site,
    ):
        await site.deploy()
        await site.start(1)
        os.kill(site.starts(1)[0][victim], signal.SIGKILL)
        await eventually(lambda: len(site.starts(1)) == 2, 120)
        await site.finish(1)
        assert len(await client.workers.list()) == 1


@pytest.mark.long
async def test_a_task_counts_as_activity_and_survives_a_restart(
    tmp_path: Path, monkeypatch
) -> None:
    monkeypatch.setattr("coord.integrations.dask.deployment._ACTIVITY_PERIOD_S", 0.3)
    async with (
        local_node() as node,
        Client(node.address) as client,
        on_dask(tmp_path, client, n_workers=1) as site,
    ):
        scheduler = site.dask.cluster.scheduler
        await site.deploy()
        await site.start(1)
        started_s = time.time()
        await eventually(lambda: (scheduler.idle_since or 0) > started_s, 120)
        await asyncio.to_thread(site.dask.restart)
        await eventually(lambda: len(site.starts(1)) == 2, 120)
        await site.finish(1)


@pytest.mark.long
async def test_it_scales_from_zero_and_drains_before_it_scales_down(tmp_path: Path) -> None:
    async with (
        local_node() as node,
        Client(node.address) as client,
        on_dask(tmp_path, client, n_workers=0) as site,
    ):
        cluster, deployment = site.dask.cluster, await site.deploy()
        await asyncio.to_thread(deployment.adapt, maximum=3, idle_ms=2_000)
        for number in 1, 2, 3:
            await site.start(number)
        assert len(cluster.workers) == 2
        await site.finish(1)  # each worker has one task, and one worker would be enough
        await eventually((tmp_path / "draining").exists)
        for number in 4, 5:  # the drain must not delay a replacement
            await site.start(number)
        assert len(cluster.workers) == 3
        for number in 2, 3, 4, 5:
            await site.finish(number)
            assert len(site.starts(number)) == 1
        await eventually(lambda: not cluster.workers)
        await site.start(6)


@pytest.mark.long
async def test_a_parked_run_keeps_no_worker_and_the_next_deploy_continues_it(
    tmp_path: Path,
) -> None:
    agent, app = Agent(queue="q"), tmp_path / "app.py"
    source = "from agentnode import Agent\nagent = Agent(queue='q')\n@agent.task()\n"

    @agent.task()
    def echo(text: str) -> str:
        return text

    async with (
        local_node() as node,
        Client(node.address) as client,
        agent.connect(client),
        on_dask(tmp_path, client, n_workers=1) as site,
    ):
        handle = await echo.submit("hi")
        app.write_text(source + "def echo(text: int): return text")
        await asyncio.to_thread((await site.deploy()).adapt, maximum=3, idle_ms=0)
        await eventually(lambda: not site.dask.cluster.workers, 120)
        assert (await handle.info()).parked
        app.write_text(source + "def echo(text: str): return text")
        await site.deploy()
        assert await handle.result(timeout_ms=120_000) == "hi"


def test_parked_runs_want_a_slot_until_an_idle_worker_has_left_them() -> None:
    demand = QueueDemand()

    def settled(workers: list[WorkerInfo], only_parked: bool = True) -> int:
        stats = SimpleNamespace(wanted_slots=1, only_parked=only_parked)
        return [demand.update(stats, workers) for _ in range(10)][-1]

    assert [settled(one) for one in ([], [FULL], [IDLE], [])] == [1, 1, 0, 0]
    assert settled([IDLE], only_parked=False) == settled([]) == 1


@pytest.mark.long
async def test_credentials_errors_and_a_second_deploy(tmp_path: Path) -> None:
    nodes = LocalCluster(tmp_path / "coord", 1, free_base_port(1), secure=True)
    try:
        await asyncio.to_thread(nodes.up)
        async with (
            Client(nodes.endpoints, credentials=nodes.credentials_file) as client,
            on_dask(tmp_path, client, n_workers=1, processes=False) as site,
        ):
            await client.auth.put_user("dask", ["worker"])
            own = Credentials((await client.auth.create_token("dask")).text)
            with pytest.raises(DeployError, match=r"No module named 'settings'.*include="):
                await site.deploy(include=[], queues=[], credentials=own)
            with pytest.raises(DeployError, match=r"could not start.*No module named 'settings'"):
                await site.deploy(include=[], credentials=own)
            with pytest.raises(DeployError, match=r"could not start.*COORD_RELEASE_KEY"):
                await site.deploy(credentials=own)
            await site.deploy(credentials=own, pin_releases=False)
            assert not await client.deployments.releases()
            os.environ["COORD_RELEASE_KEY"] = "a key for tests only"
            first = await site.deploy(credentials=own)
            await site.start(1)
            await site.deploy(credentials=own, slots="auto")
            await asyncio.to_thread(first.close)
            await site.finish(1)
            assert len(site.starts(1)) == 2
            (file,) = (tmp_path / "dask").rglob("credentials.toml")
            assert file.stat().st_mode & 0o077 == 0
    finally:
        await asyncio.to_thread(nodes.down)


@pytest.mark.long
def test_the_example_runs(tmp_path: Path) -> None:
    command, root = [sys.executable, "-m", "examples", "on_dask"], Path(__file__).parents[3]
    env = {**os.environ, "TMPDIR": str(tmp_path)}
    output = subprocess.check_output(command, cwd=root, env=env, text=True)
    assert "1000 reviews with a mean score of 3.0\nscaled back to zero" in output


async def test_the_workers_of_one_job_are_chosen_together() -> None:
    tasks = {"a-0": 0, "a-1": 3, "b-0": 1, "b-1": 1, "c-0": 0, "c-1": 0}
    scheduler = AsyncMock()
    scheduler.adaptive_target.return_value = 1
    scheduler.processing.return_value = {"c-1": ["a task of Dask"]}
    cluster = SimpleNamespace(
        **dict.fromkeys(("plan", "requested", "observed"), frozenset(tasks)),
        worker_spec={job: {"group": ["-0", "-1"]} for job in "abc"},
        scheduler_info={"workers": {name: {"name": name} for name in tasks}},
        scheduler_comm=scheduler,
    )
    workers = [WorkerInfo(0, "", (), labels={"dask/worker": at}, busy=n) for at, n in tasks.items()]
    adaptive = SlotAdaptive(
        None, lambda: [Demand(9, workers, 3)], cluster, interval=0, wait_count=2
    )
    assert await adaptive.recommendations(await adaptive.safe_target()) == {"status": "same"}
    del workers[1]  # a change of load must not restart the wait
    found = await adaptive.recommendations(await adaptive.safe_target())
    assert sorted(found["workers"]) == ["b-0", "b-1"]


def test_only_the_named_files_are_shipped(tmp_path: Path) -> None:
    (tmp_path / "lib").mkdir()
    for name in "app.py", "other.py", "lib/a.txt", "lib/.env":
        (tmp_path / name).touch()
    bundle = pack(f"{tmp_path}/app.py:agent", ["lib", "app.py"])
    bundle.unpack(str(tmp_path / "out"))
    assert bundle.reference == "app.py:agent"
    assert {one.name for one in (tmp_path / "out").rglob("*")} == {"app.py", "lib", "a.txt"}
    os.truncate(tmp_path / "other.py", 65 << 20)
    for name, why in ("..", "must be inside"), ("gone", "not exist"), ("other.py", "exceed 64"):
        with pytest.raises(DeployError, match=why):
            pack(f"{tmp_path}/app.py", [name])


FULL = WorkerInfo(1, "", (), slots=10, busy=10, load=WorkerLoad(limited_by="cpu"))
IDLE = WorkerInfo(2, "", (), slots=2)
ON_GPU = WorkerInfo(3, "", (), slots=2, busy=1, resources={"gpu": ResourceInfo(1, 1)})


@pytest.mark.parametrize(
    ("demand", "workers"),
    [
        (Demand(0, [IDLE], 8), 0),
        (Demand(17, [], 8), 3),
        (Demand(17, [], None), 1),
        (Demand(17, [IDLE], None), 9),
        (Demand(99, [], "auto"), 1),
        (Demand(99, [FULL, FULL], "auto"), 4),
        (Demand(99, [FULL, IDLE], "auto"), 2),
        (Demand(10, [FULL, IDLE], "auto"), 1),
        (Demand(9, [ON_GPU], "auto"), 2),
        (Demand(9, [ON_GPU] * 2, 100), 4),
        (Demand(3, [ON_GPU] * 3 + [IDLE], 100), 3),
    ],
)
def test_wanted_workers(demand: Demand, workers: int) -> None:
    assert demand.wanted_workers() == workers
