"""Model requests with aiohttp. `test_tracers.py` runs this in a process that has the library."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from contextvars import copy_context
from unittest import mock

import pytest
from aiohttp import ClientSession, test_utils, web

from agentnode import Agent, Context
from agentnode.handler.current import checking_requests
from agentnode.interpreter.patches import wrap_all_http_clients

received = []


async def answer(request):
    received.append(request.path)
    if request.path.startswith("/drop/"):
        request.transport.close()
    return web.json_response({})


async def post(path):
    server = test_utils.RawTestServer(answer, host="127.0.0.1")
    async with test_utils.TestClient(server) as client:
        if path.startswith("/refuse/"):
            await next(iter(server.runner.sites)).stop()
        await client.post(path, json={"model": "m", "messages": []})


async def ask(path):
    with ThreadPoolExecutor(1) as pool:  # sockets need a loop with real time
        pool.submit(copy_context().run, asyncio.run, post(path)).result()


@pytest.mark.parametrize(
    ("path", "in_step", "fails", "requests"),
    [
        ("/chat/completions", False, True, 1),
        ("/chat/completions", True, False, 1),
        ("/orders", False, False, 2),
    ],
)
async def test_a_replay_repeats_no_model_request(cluster, path, in_step, fails, requests):
    agent = Agent()

    @agent.task()
    async def work(ctx: Context) -> None:
        await (ctx.step(ask, path) if in_step else ask(path))
        await ctx.sleep(60_000)

    received.clear()
    cluster.work(agent)
    handle = await work.submit()
    await cluster.advance(120)
    error = (await handle.info()).last_error
    assert ("outside a step" in error, len(received)) == (fails, requests)


@pytest.mark.parametrize("fault", ["refuse", "drop"])
@pytest.mark.parametrize(("path", "dies"), [("gemini:generateContent", False), ("orders", True)])
async def test_a_run_outlasts_the_lost_connections_of_a_model(cluster, fault, path, dies):
    agent = Agent()

    @agent.task()
    async def work(ctx: Context) -> None:
        await ctx.step(ask, f"/{fault}/{path}")

    cluster.work(agent)
    handle = await work.submit()
    await cluster.advance(120)
    assert ((await handle.status()).name == "DEAD") is dies


@pytest.mark.parametrize("autospec", [None, True])
async def test_the_mock_of_the_wrapped_method_can_be_awaited(autospec):
    wrap_all_http_clients(checking_requests)
    with mock.patch.object(ClientSession, "_request", autospec=autospec, return_value="mocked"):
        assert await ClientSession._request(None, "GET", "/") == "mocked"
