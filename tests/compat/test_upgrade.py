"""Upgrades from the last release, with real processes, under load and with work in flight."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import random
import re
import shutil
import sys
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from importlib.metadata import version
from itertools import pairwise, product
from pathlib import Path

import pytest

from agentnode import RegistryRunner, Worker, WorkerConfig
from coord.client import Client, OutputChunk, PermissionDeniedError, TaskState
from coord.client.schedules.types import due_time_in
from coord.security.credentials import load_credentials
from tests.compat import in_flight, live_work
from tests.compat import test_released_data as released
from tests.compat.agent_tool import registry
from tests.compat.rolling import Start, raised, roll, roll_back, under_load, versions, works
from tests.support.any_agent import agent_of, lines_of, reaches, submit_order
from tests.support.faults import endpoints, lead
from tests.support.mixed_cluster import MixedCluster
from tests.support.old_build import NEW, Build
from tests.support.waiting import eventually

pytestmark = [pytest.mark.integration, pytest.mark.timeout(600)]

IN_CI = ("rolling", True)
HOUR_MS = 3_600_000
TWO_NODES = {"name": "two", "nodes": {"a": {"queue": "two"}, "b": {"queue": "two", "after": ["a"]}}}


async def refused_again(nodes: MixedCluster, node_id: str, old: Build) -> None:
    """A node that is started with the old build after the level was raised says why it cannot take
    part: its log, snapshot or peers tell."""
    await asyncio.to_thread(nodes.cluster.stop, node_id)
    why = re.compile(f"supports (feature )?levels? (up to )?{old.level}")
    with nodes.alone(node_id, old) as log:
        await eventually(lambda: why.search(log.read_text()), 60, f"an explanation in {log}")


@asynccontextmanager
async def tasks_in_flight(client: Client) -> AsyncIterator[None]:
    """A lease, a lock, a delay, an idempotency key and a key's revision outlast the block."""
    await client.tasks.submit("leased", b"in")
    (leased,) = await client.tasks.claim(["leased"], lease_ttl_ms=HOUR_MS)
    delayed = await client.tasks.submit("later", b"x", delay_ms=HOUR_MS, idempotency_key="k")
    grant = await client.locks.acquire("report", ttl_ms=HOUR_MS)
    revision = await client.kv.put("kept", b"1")
    yield
    await client.tasks.complete(leased, b"out")
    assert (await client.tasks.get(leased.task_id)).result == b"out"
    again = await client.tasks.submit("later", b"x", delay_ms=HOUR_MS, idempotency_key="k")
    assert again.task_id == delayed.task_id
    assert (await client.tasks.get(delayed.task_id)).state is TaskState.SCHEDULED
    assert grant is not None
    assert (await client.locks.get("report")).fencing_token == grant.fencing_token
    assert await client.kv.compare_and_set("kept", revision, b"2")


@asynccontextmanager
async def large_values_in_flight(client: Client) -> AsyncIterator[None]:
    """Values on disk stay readable, and their idempotency keys still match."""
    payloads = {f"k{number}": f"{number} ".encode() * 150_000 for number in range(6)}
    ids = [
        (await client.tasks.submit("large", payload, idempotency_key=key)).task_id
        for key, payload in payloads.items()
    ]
    yield
    async with Client(client.endpoints) as compressing:
        for task_id, (key, payload) in zip(ids, payloads.items(), strict=True):
            again = await compressing.tasks.submit("large", payload, idempotency_key=key)
            assert again.task_id == task_id
            assert (await client.tasks.get(task_id)).spec.payload == payload
    (disk,) = [one for one in (await client.cluster.quota()).usage if one.resource == "disk"]
    assert disk.bytes >= sum(map(len, payloads.values()))


@asynccontextmanager
async def handler_in_flight(client: Client, old: Build, file: Path) -> AsyncIterator[None]:
    """An agent of the release runs a handler halfway, and today's agent finishes it."""
    task_id = await submit_order(client, file, wait=True)
    with agent_of(old) as agent:
        async with agent.working(",".join(client.endpoints), "old"):
            await reaches(client, task_id, TaskState.SUSPENDED)
    done = lines_of(file)
    assert done == ["priced", "paid"]
    yield
    await client.tasks.signal(task_id, "approval", "yes")
    worker = Worker(client, RegistryRunner(registry), WorkerConfig(("orders",)))
    async with asyncio.TaskGroup() as group:
        group.create_task(worker.run())
        (task,) = await client.tasks.wait([task_id], timeout_ms=60_000)
        worker.stop()
    assert json.loads(task.result) == [*done, "yes"]
    assert lines_of(file) == done


@asynccontextmanager
async def workflow_in_flight(client: Client) -> AsyncIterator[None]:
    async def work(result: bytes) -> None:
        (task,) = await client.tasks.claim(["two"], wait_ms=60_000)
        await client.tasks.complete(task, result)

    await client.workflows.start(TWO_NODES, workflow_id="halfway")
    await work(b"first")
    yield
    await work(b"second")
    ended = await client.workflows.wait("halfway", wait_ms=60_000)
    assert (ended.state.name, ended.result) == ("COMPLETED", b"second")


@asynccontextmanager
async def user_in_flight(client: Client) -> AsyncIterator[None]:
    """A user's token keeps its rights, and gains none."""
    await client.auth.put_user("ann", ["submitter"])
    token = (await client.auth.create_token("ann")).text
    credentials = replace(load_credentials(os.environ["COORD_CREDENTIALS"]), token=token)
    async with Client(client.endpoints, credentials=credentials) as ann:
        await ann.tasks.submit("anns", b"before")
        yield
        await ann.tasks.submit("anns", b"after")
        with pytest.raises(PermissionDeniedError):
            await ann.tasks.claim(["anns"])


def restart(nodes: MixedCluster, *, killed: bool) -> None:
    if killed:
        for node_id in nodes.cluster.node_ids:
            nodes.cluster.kill(node_id)
    nodes.cluster.down()
    nodes.start_all(NEW)


@pytest.mark.parametrize(
    ("how", "snapshots"),
    [
        pytest.param(*case, marks=pytest.mark.slow if case == IN_CI else pytest.mark.long)
        for case in product(("stopped", "killed", "rolling"), (False, True))
    ],
)
async def test_an_upgrade_loses_nothing(
    start: Start, old: Build, tmp_path: Path, how: str, snapshots: bool
) -> None:
    nodes = start(old, snapshots, 3)
    cluster = nodes.cluster
    async with contextlib.AsyncExitStack() as stack:
        enter = stack.enter_async_context
        client = await enter(Client(endpoints(cluster), session_ttl_ms=300_000, timeout_ms=60_000))
        await enter(tasks_in_flight(client))
        await enter(large_values_in_flight(client))
        await enter(handler_in_flight(client, old, tmp_path / "order"))
        await enter(workflow_in_flight(client))
        await enter(user_in_flight(client))
        async with under_load(nodes) as load:
            await works(*load)
            for address in cluster.endpoints:
                while snapshots and not (await client.cluster.node_status(address)).snapshot_index:
                    await client.kv.put("filler", b"")
            if how == "rolling":
                await roll(nodes, old, load)
            else:
                await asyncio.to_thread(restart, nodes, killed=how == "killed")
            await works(*load)
            for address in cluster.endpoints:
                assert bool((await client.cluster.node_status(address)).snapshot_index) == snapshots
            await raised(cluster, old)
            await works(*load)
        assert await versions(cluster.endpoints[0]) == [version("coord-store")] * 3


@asynccontextmanager
async def live_program(old: Build, nodes: str) -> AsyncIterator[released.Facts]:
    """Run `live_work.py` with the release. It makes its own checks after the block."""
    folder = old.root / "tests/compat"
    folder.mkdir(exist_ok=True)
    for module in (in_flight, live_work):
        shutil.copy(module.__file__, folder)
    process = await asyncio.create_subprocess_exec(
        sys.executable,
        "-c",
        "import sys; sys.stdout = sys.stderr;"  # its workers log to standard output
        f"from tests.compat.live_work import *; asyncio.run(main({nodes!r}))",
        env={**os.environ, **old.variables},
        stdin=asyncio.subprocess.PIPE,
        stdout=asyncio.subprocess.PIPE,
    )
    try:
        facts = await process.stdout.readline()
        assert facts, "the program of the release failed: see its standard error"
        yield json.loads(facts)
        await asyncio.wait_for(process.communicate(b"\n"), 120)
        assert process.returncode == 0
    finally:
        if process.returncode is None:
            process.kill()
            await process.wait()


async def finish_parked_runs(client: Client, speech: str) -> None:
    """Finish what `live_work.py` has left, with today's worker."""
    (deployment,) = await client.deployments.list()
    assert (deployment.version, deployment.share, deployment.tasks) == ("v1", 100, 3)
    for task in await client.tasks.list("live", [TaskState.SUSPENDED]):
        await client.tasks.signal(task.task_id, "continue")
    await client.workflows.signal("invoice", "paid", 12)
    async with live_work.working(client), asyncio.timeout(60):
        output = [one async for one in client.tasks.stream(speech)]
        assert (await client.workflows.wait("loop", wait_ms=60_000)).result == b'"a!!!"'
        assert (await client.workflows.wait("invoice", wait_ms=60_000)).result == b"12"
        await eventually(lambda: "closed" in in_flight.paid, 60, "the exit handler")
    assert [one.value for one in output if isinstance(one, OutputChunk)] == ["before", "after"]
    assert (await client.topics.publish("speeches", "next")).offset == 2


async def check_every_tick_ran_once(client: Client) -> None:
    now_ms = time.time_ns() // 10**6

    async def has_caught_up() -> bool:
        return (await client.schedules.get("ticks")).last_due_unix_ms >= now_ms

    await in_flight.until(has_caught_up)
    ticks = await client.tasks.list("ticks", limit=1_000)
    due = sorted(due_time_in(task.spec.labels) for task in ticks)
    assert {(later - earlier).total_seconds() for earlier, later in pairwise(due)} == {1}


@pytest.mark.long
@pytest.mark.parametrize("ending", ["raise", "rollback"])
async def test_work_of_every_kind_survives_a_rolling_upgrade(
    start: Start, old: Build, ending: str
) -> None:
    nodes = start(old, True, 3)
    addresses = endpoints(nodes.cluster)
    in_flight.paid.clear()
    async with Client(addresses, timeout_ms=60_000) as client, under_load(nodes) as load:
        async with live_program(old, addresses) as facts:
            await roll(nodes, old, load)
            if ending == "raise":
                await raised(nodes.cluster, old)
            else:
                await roll_back(nodes, old, load)
            await released.check_stored_data(client, facts)
            await released.check_holders_continue(client, facts)
        await check_every_tick_ran_once(client)
        async with Client(addresses) as worker:
            await finish_parked_runs(worker, facts["speech"])
        await client.workflows.resume("paused")
        await client.auth.put_user("eve", ["admin"])  # the starter of a workflow cannot approve it
        token = (await client.auth.create_token("eve")).text
        credentials = replace(load_credentials(os.environ["COORD_CREDENTIALS"]), token=token)
        async with Client(addresses, credentials=credentials) as eve:
            for name in ("running", "paused"):
                await eve.workflows.decide(name, "editor", approve=True)
        await released.finish_plain_work(client, facts)
        async with in_flight.working(client):
            await released.finish_handlers(client, facts)
    assert in_flight.paid == ["refunded", "closed"], "no step or effect has run again"


@pytest.mark.long
async def test_builds_come_and_go(start: Start, old: Build) -> None:
    """Until the level is raised, a node can go back to the release. Leaders are killed, too."""
    choose, nodes = random.Random(0), start(old, True, 3)
    shown = NEW.run("-m", "coord.cli", "--endpoints", endpoints(nodes.cluster), "status")
    assert shown.count(f" {old.version} ") == 3
    async with under_load(nodes) as (load, churn):
        churn.start()
        for _ in range(10):
            node_id = choose.choice(nodes.cluster.node_ids)
            step = choose.choice((nodes.kill, nodes.change, nodes.change))
            arguments = () if step == nodes.kill else (choose.choice((old, NEW)),)
            await asyncio.to_thread(step, node_id, *arguments)
            await lead(nodes.cluster, choose.choice(nodes.cluster.node_ids))
            await works(load, churn)
        await asyncio.to_thread(restart, nodes, killed=False)
        await raised(nodes.cluster, old)
        await works(load, churn)
    status = old.run("-m", "coord.cli", "--endpoints", endpoints(nodes.cluster), "status")
    assert all(node_id in status for node_id in nodes.cluster.node_ids), "an older client is served"
    await refused_again(nodes, "n1", old)
