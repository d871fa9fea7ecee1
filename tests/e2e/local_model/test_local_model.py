"""What coord charges for calls of a real model server equals that server's own counters.

The model is too small to call tools, and nothing here depends on its text."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import signal
import uuid
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from coord.client import Client, LimitBudget
from tests.e2e.local_model.server import INSTALLED, TIMEOUT_S, Server, running_server
from tests.support.agent_processes import AgentProcess, agent
from tests.support.extras import needs_extra
from tests.support.pages import Page
from tests.support.rpc import local_node
from tests.support.waiting import eventually

needs_extra("model-tests", "langgraph", "openai-agents", "pydantic-ai")

pytestmark = [pytest.mark.integration, pytest.mark.long, pytest.mark.timeout(1_800)]

APIS = {
    "client": ("chat", "responses", "messages"),
    "blocking": ("chat", "responses", "messages"),
    "pydantic": ("chat", "responses", "messages"),
    "openai_agents": ("chat", "responses"),
    "langgraph": ("chat", "messages"),
}
WAYS = [
    f"{caller}-{api}-{form}"
    for caller, apis in APIS.items()
    for api in apis
    for form in ("whole", "streamed")
]
SHORT, ENDLESS = 4, 2_000  # the tokens of a reply
TIMEOUT_MS = TIMEOUT_S * 1_000
APP = "tests.e2e.local_model.app:agent"


@pytest.fixture(autouse=True)
def _installed() -> None:
    if not (INSTALLED / "complete").exists():
        pytest.skip("the model has not been downloaded: run scripts/setup-local-model")


async def until(
    read: Callable[[], Awaitable[Any]], is_ready: Callable[[Any], object], pause_s: float = 0.1
) -> Any:
    async with asyncio.timeout(TIMEOUT_S):
        while not is_ready(value := await read()):  # noqa: ASYNC110
            await asyncio.sleep(pause_s)
    return value


@dataclass
class World:
    folder: Path
    server: Server
    client: Client
    worker: AgentProcess

    async def submit(self, task: str, way: str, tokens: int) -> tuple[str, str]:
        """Return the ID of a new task, and the name of a budget that only it charges."""
        await self.client.limits.set(budget := uuid.uuid4().hex, budget=LimitBudget(10**6))
        payload = json.dumps({"way": way, "budget": budget, "tokens": tokens}).encode()
        return (await self.client.tasks.submit("default", payload, type=task)).task_id, budget

    async def spent(self, budget: str) -> int:
        return (await self.client.limits.get(budget)).spent

    async def call_of(self, task_id: str) -> Any:
        [call] = await until(lambda: self.client.history.model_calls(task_id), bool)
        return call

    async def check_reply(self, way: str) -> Any:
        before = self.server.counters()
        task_id, budget = await self.submit("ask", way, SHORT)
        await self.client.tasks.result(task_id, TIMEOUT_MS)
        served, call = await self.server.since(before), await self.call_of(task_id)
        uncached = call.input_tokens - call.cache_read_tokens
        charged = uncached, call.output_tokens, await self.spent(budget) - call.cache_read_tokens
        assert served.read > 0 < served.written
        wanted = served.read, served.written, served.read + served.written
        assert charged == wanted, f"{way} is charged wrongly"
        return call

    async def check_interruption(self, way: str, *, kills: bool = False) -> None:
        before = self.server.counters()
        task_id, budget = await self.submit("ask_and_confirm", way, ENDLESS)
        await until(lambda: self.server.since(before), lambda now: now.steps >= SHORT)
        (self.folder / f"{budget}.seen").touch()
        await eventually((self.folder / f"{budget}.confirmed").exists, TIMEOUT_S)
        if kills:
            self.worker.signal(signal.SIGKILL)
            await until(lambda: self.spent(budget), bool)  # when the lease has ended
        await self.client.tasks.cancel(task_id)
        # The server checks the connection of a reply that it does not stream only after a second in
        # which it has answered no other request, including one for its counters.
        served = await until(lambda: self.server.since(before), lambda now: not now.running, 2)
        assert served.steps < ENDLESS, f"{way} has generated its whole reply"
        assert await self.spent(budget) >= served.read + served.steps, f"{way} is undercharged"
        cost = await until(
            lambda: self.client.history.cost(run_id=task_id), lambda one: one.total.calls
        )
        assert (cost.total.calls, cost.total.unknown_calls) == (1, 1)


@contextlib.asynccontextmanager
async def world(
    folder: Path, *options: str, app: str | Callable[[Server], str] = APP, **variables: str
) -> AsyncIterator[World]:
    async with (
        running_server(folder, *options) as server,
        local_node() as node,
        Client(node.address, timeout_ms=TIMEOUT_MS, session_ttl_ms=TIMEOUT_MS) as client,
    ):
        env = {name: one for name, one in os.environ.items() if name.startswith(("PATH", "PYTHON"))}
        env |= {"HOME": str(folder), "PYTHONPATH": str(Path(__file__).parents[3])}
        env |= {"LANGSMITH_TRACING": "false", "OPENAI_AGENTS_DISABLE_TRACING": "1"}
        env |= {"MODEL_URL": server.url, **variables}
        arguments = app if isinstance(app, str) else app(server), "--endpoints", node.address
        # The first call of a client blocks the worker's event loop for seconds.
        async with agent(folder, "run", *arguments, "--lease-ttl-ms=120000", env=env) as worker:
            yield World(folder, server, client, worker)


async def test_every_way_is_charged_what_the_server_counts(tmp_path: Path) -> None:
    async with world(tmp_path, "--no-cache-prompt") as running:
        for way in WAYS:
            assert (await running.check_reply(way)).cache_read_tokens == 0
        assert "[warning" not in running.worker.log


async def test_a_cached_prompt_is_charged_in_full(tmp_path: Path) -> None:
    async with world(tmp_path) as running:
        first = await running.check_reply("client-chat-whole")
        assert first.cache_read_tokens == 0
        for way in WAYS[:6]:
            call = await running.check_reply(way)
            assert (call.input_tokens, call.cache_read_tokens > 0) == (first.input_tokens, True)


async def test_an_interrupted_reply_ends_and_is_charged(tmp_path: Path) -> None:
    ways = "client-chat-whole", "client-messages-streamed", "pydantic-responses-streamed"
    async with world(tmp_path, "--no-cache-prompt") as running:
        for way in *ways, "openai_agents-chat-streamed", "langgraph-chat-streamed":
            await running.check_interruption(way)
        await running.check_interruption("client-chat-streamed", kills=True)


async def test_a_stream_without_usage_is_caught(tmp_path: Path) -> None:
    async with world(tmp_path, PLANTED_BUG="no usage") as running:
        with pytest.raises(AssertionError, match="is charged wrongly"):
            await running.check_reply("langgraph-chat-streamed")


async def test_a_lost_estimate_is_caught(tmp_path: Path) -> None:
    async with world(tmp_path, PLANTED_BUG="no estimates") as running:
        with pytest.raises(AssertionError, match="is undercharged"):
            await running.check_interruption("client-chat-streamed")


async def test_the_guide(tmp_path: Path) -> None:
    def guide(server: Server) -> str:
        code = "\n".join(Page("guides/costs.md").blocks("python"))
        (tmp_path / "guide.py").write_text(code.replace("8080", str(server.port)))
        return "guide:agent"

    async with world(tmp_path, app=guide, OPENAI_API_KEY="unused") as running:
        await running.client.limits.set("tokens", budget=LimitBudget(10**6))
        payload = json.dumps("What is the capital of France?").encode()
        task = await running.client.tasks.submit("llm", payload, type="ask_local")
        await running.client.tasks.result(task.task_id, TIMEOUT_MS)
        served, call = running.server.counters(), await running.call_of(task.task_id)
        assert await running.spent("tokens") == served.read + served.written > 0
        assert (call.model, call.usd) == ("local", 0)
