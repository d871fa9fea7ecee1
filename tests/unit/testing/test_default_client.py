"""Clients in tests and in handlers: all of them reach the in-memory cluster, and no other."""

import asyncio

import pytest

from agentnode import Agent, Context, NotConnectedError, Retry, TaskContext, current_context
from coord.client import Client, PermissionDeniedError, sync
from coord.testing import LocalCluster


@pytest.fixture(autouse=True)
def another_cluster(monkeypatch, tmp_path):
    monkeypatch.setenv("COORD_ENDPOINTS", "not an endpoint")  # using it raises ValueError
    monkeypatch.setenv("COORD_CREDENTIALS", str(tmp_path / "missing.toml"))


agent = Agent()


@agent.task()
async def nap(ctx: Context) -> str:
    await ctx.sleep(3_600_000)
    return "rested"


@agent.task()
async def echo(text: str) -> str:
    return text


async def use_async_clients(key):
    async with Client() as client:
        await client.kv.put(f"{key}/client", "1")
    async with agent.connect(credentials="missing.toml") as client:
        await client.kv.put(f"{key}/connect", "1")
    assert (
        await (await echo.options(idempotency_key=current_context().task_id).submit(key)).result()
        == key
    )


@agent.task(retry=Retry(1))
async def coroutine(ctx: Context) -> str | None:
    await use_async_clients("key")
    async with ctx.client as client:  # must not close the worker's
        await client.kv.put("key/ctx", "1")
    return ctx.workflow_id


@agent.task(retry=Retry(1))
def plain(ctx: TaskContext) -> str | None:
    asyncio.run(use_async_clients("key"))
    with sync.Client() as client:
        task = client.tasks.submit("default", b"{}", type="nap")
        assert client.tasks.result(task.task_id, 7_200_000) == b'"rested"'
    with ctx.client as client:
        client.kv.put("key/ctx", "1")
    return ctx.workflow_id


@pytest.mark.slow
@pytest.mark.parametrize("task", [coroutine, plain], ids=["coroutine", "plain"])
async def test_every_client_of_a_handler_reaches_the_cluster(cluster, task):
    cluster.work(agent)
    assert await (await task.submit()).result() is None
    for name in ("client", "connect", "ctx"):
        assert await cluster.client.kv.get(f"key/{name}") is not None


async def test_a_handler_knows_its_workflow(cluster):
    @agent.workflow()
    def flow():
        return coroutine.node()

    cluster.work(agent)
    assert await (await flow.start(id="order-7")).result() == "order-7"


async def test_the_blocking_client_needs_a_thread(cluster):
    def put():
        with sync.Client() as client:
            client.kv.put("key", "1")

    with pytest.raises(RuntimeError, match="to_thread"):
        put()
    await asyncio.to_thread(put)
    assert await cluster.client.kv.get("key") is not None


async def test_a_client_in_a_handler_has_the_rights_of_the_worker():
    app = Agent()

    @app.task(retry=Retry(1))
    def submit() -> None:
        with sync.Client() as client, pytest.raises(PermissionDeniedError):
            client.tasks.submit("other", b"1")

    async with LocalCluster(roles=["worker"]) as cluster, Client() as admin:
        cluster.work(app)
        await (await submit.submit()).result()
        await admin.tasks.submit("other", b"1")
    with pytest.raises(ValueError, match="COORD_ENDPOINTS"):
        Client()


async def test_a_direct_call_uses_the_connection_of_its_agent(monkeypatch):
    @agent.task()
    async def remember(ctx: Context) -> None:
        await ctx.client.kv.put("key", "1")

    monkeypatch.delenv("COORD_ENDPOINTS")
    with pytest.raises(NotConnectedError):
        await remember()
    async with LocalCluster() as cluster:
        await remember()
        assert await cluster.client.kv.get("key") is not None
