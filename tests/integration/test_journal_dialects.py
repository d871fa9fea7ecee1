"""A run is continued only by workers that read its journal, whatever their language."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from agentnode import Agent, Context
from coord.client import Client
from coord.core.tasks.records import decode_task, encode_task
from coord.security.channels import aio_channel
from coord.testing import LocalCluster
from tests.support.plain_workers import PlainWorker
from tests.support.rpc import local_node, refused
from tests.support.strict import claiming_as_last_release
from tests.support.virtual_time import on_virtual_time
from tests.support.web import call, web_client


@asynccontextmanager
async def cluster_and_channel() -> AsyncIterator[tuple[LocalCluster, object]]:
    async with LocalCluster() as cluster:
        channel = aio_channel(cluster.client.endpoints[0])
        try:
            yield cluster, channel
        finally:
            await channel.close()


def paying_agent(paid: list[str], **options: str) -> Agent:
    agent = Agent(**options)

    @agent.task()
    async def order(ctx: Context) -> str:
        await ctx.once(paid.append, ctx.task_id, key="pay")
        await ctx.wait("ship", key="ship")
        return "python"

    return agent


@pytest.mark.slow
@pytest.mark.parametrize("offers", [False, True])
@pytest.mark.parametrize(
    "declared", [{}, {"journal_dialect": "go"}, {"journal_dialect": "go", "journal_format": 3}]
)
@pytest.mark.parametrize("left", ["STEP", "EFFECT_BEGUN", "wait"])
async def test_python_leaves_a_run_to_the_worker_that_began_it(left, declared, offers) -> None:
    async with cluster_and_channel() as (cluster, channel):
        tasks, paid, offer = cluster.client.tasks, [], {"types": ["order"]} if offers else {}
        task_id = (await tasks.submit("default", type="order")).task_id
        first = await PlainWorker(channel, **declared).open(**offer)
        (held,) = await first.claim()
        if left == "wait":
            await first.suspend(held, key="nap", timeout_ms=1_000)
        else:
            await first.write(held, left, "pay\x1fmine;")
            await first.release(held)
        await first.close()
        cluster.work(paying_agent(paid, version="7"))  # its claim must not pin the run
        await cluster.advance(600)
        why = await tasks.explain(task_id)
        dialect = declared.get("journal_dialect", "plain")
        assert f"the worker that wrote it has journal_dialect '{dialect}'" in why.summary
        assert "no eligible worker for queue 'default' can read its journal" in why.summary
        assert "resolve" not in why.summary
        assert "payload" not in why.summary
        revision = (await tasks.get(task_id)).mod_revision
        await cluster.advance(600)
        assert (await tasks.get(task_id)).mod_revision == revision  # nothing polls
        (again,) = await (await PlainWorker(channel, **declared).open(**offer)).claim()
        assert (again.task_id, again.attempt, paid) == (task_id, 1, [])


@pytest.mark.parametrize("declared", [{}, {"journal_dialect": "go"}])
async def test_another_worker_leaves_a_run_to_python(declared) -> None:
    async with cluster_and_channel() as (cluster, channel):
        tasks, paid = cluster.client.tasks, []
        task_id = (await tasks.submit("default", type="order")).task_id
        workers = cluster.work(paying_agent(paid))
        await cluster.advance(1)
        await workers.stop()
        await tasks.signal(task_id, "ship")
        other = await PlainWorker(channel, **declared).open()
        assert await other.claim() == []
        assert "wrote it has no journal_dialect" in (await tasks.explain(task_id)).summary
        why = await cluster.client.workers.explain(other.session_id)
        assert "it cannot read their journals" in str(why)
        cluster.work(paying_agent(paid))
        assert (await tasks.result(task_id), paid) == (b'"python"', [task_id])


@on_virtual_time
async def test_forks_keep_the_dialect_and_signals_have_none() -> None:
    async with local_node() as node, Client(node.address) as client:
        go, rust = [
            await PlainWorker(node.stubs.channel, journal_dialect=name).open()
            for name in ("go", "rust")
        ]
        task_id = (await client.tasks.submit("default")).task_id
        await client.tasks.signal(task_id, "early")
        await rust.release(*await rust.claim())
        (held,) = await go.claim()
        await go.write(held, "STEP")
        forks = [(await client.tasks.fork(task_id, after=n)).task_id for n in (0, 1, 2)]
        assert [one.task_id for one in await rust.claim(max_tasks=9)] == forks[:2]
        assert [one.task_id for one in await go.claim(max_tasks=9)] == forks[2:]


@pytest.mark.parametrize(
    "count",
    [pytest.param(120, marks=pytest.mark.slow), pytest.param(1_000, marks=pytest.mark.long)],
)
async def test_a_migration_finishes_every_run_in_its_own_language(count: int) -> None:
    async with cluster_and_channel() as (cluster, channel):
        tasks, paid = cluster.client.tasks, []
        go = await PlainWorker(channel, journal_dialect="go", lease_ttl_ms=600_000).open()
        ids = [(await tasks.submit("default", type="order")).task_id for _ in range(count)]
        for held in await go.claim(max_tasks=count // 2):
            await go.write(held, "EFFECT_BEGUN")
            await go.suspend(held, key="ship", signals=["ship"])
        cluster.work(paying_agent(paid), workers=3)
        await cluster.advance(5)
        began = cluster.now
        await asyncio.gather(*[tasks.signal(one, "ship") for one in ids])
        done = 0
        while done < count // 2 and (cluster.now - began).total_seconds() < 5:
            for held in await go.claim(max_tasks=50, wait_ms=1_000):
                await go.complete(held, b'"go"')
                done += 1
        results = [await tasks.result(one) for one in ids]
        assert results == [b'"go"'] * (count // 2) + [b'"python"'] * (count // 2)
        assert sorted(paid) == sorted(ids[count // 2 :])
        assert (cluster.now - began).total_seconds() < 5


@pytest.mark.parametrize("offer", [{}, {"types": [""]}])
@on_virtual_time
async def test_a_worker_that_declares_nothing_keeps_its_own_runs(offer) -> None:
    async with local_node() as node, Client(node.address) as client:
        task_id = (await client.tasks.submit("default")).task_id
        worker = await PlainWorker(node.stubs.channel).open(**offer)
        (held,) = await worker.claim()
        await worker.write(held, "EFFECT_BEGUN")
        await worker.release(held)
        assert not await client.tasks.claim(["default"])
        again = await (await PlainWorker(node.stubs.channel).open(**offer)).claim()
        assert [one.task_id for one in again] == [task_id]


@pytest.mark.parametrize("successor", ["plain", "python"])
@on_virtual_time
async def test_a_stored_run_of_an_unnamed_worker_is_continued(successor) -> None:
    async with local_node() as node, Client(node.address) as client:
        task_id = (await client.tasks.submit("default")).task_id
        unnamed = await PlainWorker(node.stubs.channel, journal_dialect="unnamed").open()
        (held,) = await unnamed.claim()
        await unnamed.write(held, "EFFECT_BEGUN")
        await unnamed.release(held)
        assert [one.dialect for one in node.server.state_machine.state.tasks.values()] == [
            "unnamed"
        ]
        plain = await PlainWorker(node.stubs.channel).open()
        (task,) = await (plain.claim() if successor == "plain" else client.tasks.claim(["default"]))
        assert task.task_id == task_id
        if successor == "python":
            await client.journal.record(task, "price\x1f;", b"1")
            await client.tasks.release(task)
            assert await plain.claim() == []


@on_virtual_time
async def test_a_plain_worker_continues_a_journal_from_before_dialects() -> None:
    async with local_node() as node, Client(node.address) as client:
        task_id = (await client.tasks.submit("default")).task_id
        (task,) = await client.tasks.claim(["default"])  # it leaves plain keys, and no dialect
        await client.journal.begin(task, "pay")
        await client.tasks.release(task)
        named = await PlainWorker(node.stubs.channel, journal_dialect="go").open()
        assert await named.claim() == []
        (held,) = await (await PlainWorker(node.stubs.channel).open()).claim()
        assert held.task_id == task_id


@on_virtual_time
async def test_an_http_worker_is_a_plain_one() -> None:
    async with (
        local_node() as node,
        Client(node.address) as client,
        web_client(node.address) as http,
    ):
        await client.tasks.submit("default")
        header = {"session_id": (await call(http, "Sessions/Open", {}))["session_id"]}
        claim = {"header": header, "queues": ["default"]}
        (held,) = (await call(http, "Tasks/Claim", claim))["tasks"]
        lease = {name: held[name] for name in ("task_id", "fencing_token")}
        step = {**lease, "state": "JOURNAL_STATE_STEP", "key": "price"}
        await call(http, "Journal/Write", {"items": [step]})
        await call(http, "Tasks/Release", {"items": [lease]})
        assert not await client.tasks.claim(["default"])
        assert len((await call(http, "Tasks/Claim", claim))["tasks"]) == 1


async def test_a_recorded_workspace_path_needs_a_new_worker(tmp_path, monkeypatch) -> None:
    monkeypatch.setenv("AGENTNODE_WORKSPACE_DIR", str(tmp_path))
    agent = Agent()

    @agent.task()
    async def edit(ctx: Context) -> None:
        async with ctx.workspace() as root:
            await ctx.step(Path.touch, root / "a")
            await ctx.wait("go")

    async with cluster_and_channel() as (cluster, channel):
        with claiming_as_last_release():
            workers, handle = cluster.work(agent), await edit.submit()
            await cluster.advance(10)
            await workers.stop()
        await handle.signal("go")
        worker = await PlainWorker(channel).open()
        assert await worker.claim(journal_format=4) == []
        assert "journal_format 5" in (await cluster.client.tasks.explain(handle.task_id)).summary
        assert len(await worker.claim(journal_format=5, wait_ms=5_000)) == 1


@on_virtual_time
async def test_a_large_value_needs_a_worker_that_resolves_pointers() -> None:
    async with local_node() as node, Client(node.address) as client:
        pointer = await client.blobs.upload_value(bytes(2 << 20), queue="default")
        task_id = (await client.tasks.submit("default", pointer)).task_id
        worker = await PlainWorker(node.stubs.channel, journal_dialect="go").open()
        assert await worker.claim() == []
        assert "sets journal_format 3" in (await client.tasks.explain(task_id)).summary
        assert len(await worker.claim(journal_format=3, wait_ms=5_000)) == 1


@pytest.mark.parametrize("dialect", ["G o", "g" * 65])
@on_virtual_time
async def test_a_dialect_that_cannot_be_recorded_is_refused(dialect) -> None:
    async with local_node() as node:
        worker = await PlainWorker(node.stubs.channel, journal_dialect=dialect).open()
        _, found, _, message = await refused(worker.claim())
        assert (found, "journal_dialect" in message) == ("INVALID_ARGUMENT", True)


@on_virtual_time
async def test_dialects_are_part_of_a_snapshot() -> None:
    async with local_node() as node, Client(node.address) as client:
        await client.tasks.submit("default")
        worker = await PlainWorker(node.stubs.channel, journal_dialect="go").open()
        await worker.write(*await worker.claim(), "STEP")
        ((serial, task),) = node.server.state_machine.state.tasks.items()
        _, restored = decode_task(encode_task(serial, task))
        assert restored.lease is not None
        assert (restored.dialect, restored.lease.dialect) == ("go", "go")
