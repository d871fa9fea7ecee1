"""A graph's `ChatOpenAI` at an address of its own is asked for the usage of its streams."""

from __future__ import annotations

import json
from typing import Any

import pytest

from tests.support.extras import needs_extra

needs_extra("langgraph", "model-tests")

import httpx2
from langchain_openai import ChatOpenAI
from langgraph.graph import START, MessagesState, StateGraph
from structlog.testing import capture_logs

from agentnode import Agent, Context, LimitBudget, Retry, TaskFailedError
from coord.client import TaskState
from coord.integrations.langgraph import run_graph
from coord.integrations.model_calls import stream_options
from coord.integrations.usage import metered
from coord.testing import LocalCluster
from tests.support.model_api import BASE_URL, ChatApi, openai_client

pytestmark = pytest.mark.slow

NAMED = "Unrecognized request argument: stream_options"


@pytest.fixture(autouse=True)
def _no_known_servers(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(stream_options, "_rejecting", set())


class Server:
    """Answers with the error `rejection` if a request has `stream_options`."""

    def __init__(self, rejection: tuple[int, str] | None = None) -> None:
        self.asked: list[bool] = []
        self.transport = httpx2.MockTransport(self._answer)
        self._rejection = rejection

    def _answer(self, request: httpx2.Request) -> httpx2.Response:
        self.asked.append("stream_options" in json.loads(request.content))
        if self._rejection and self.asked[-1]:
            return httpx2.Response(self._rejection[0], json={"error": self._rejection[1]})
        return ChatApi("Hel|lo")._answer(request)


class Opaque(ChatOpenAI):
    @classmethod
    def is_lc_serializable(cls) -> bool:
        return False


def model_at(transport: Any, kind: type = ChatOpenAI, **options: Any) -> Any:
    client = httpx2.AsyncClient(transport=transport)
    options |= {"max_retries": 0, "stream_chunk_timeout": None, "http_async_client": client}
    return kind(model="m", api_key="dummy", base_url=BASE_URL, **options)


async def start(cluster: LocalCluster, model: Any, budget: LimitBudget | None = None) -> Any:
    """Submit a graph that calls the model twice."""

    async def node(state: MessagesState) -> dict[str, Any]:
        return {"messages": [await model.ainvoke(state["messages"])]}

    nodes = [("first", node), ("second", node)]
    graph = StateGraph(MessagesState).add_sequence(nodes).add_edge(START, "first").compile()
    agent = Agent()

    @agent.task(retry=Retry(1))
    async def chat(ctx: Context) -> list[str]:
        output = await run_graph(ctx, graph, {"messages": [("user", "Hi")]}, budget="tokens")
        return [str(one.text) for one in output["messages"][1:]]

    await cluster.client.limits.set("tokens", budget=budget or LimitBudget(10**6))
    cluster.work(agent)
    return await chat.submit()


async def bill(cluster: LocalCluster, model: Any) -> tuple[int, int, bool]:
    """Return the billed tokens, the unknown calls, and whether the worker has warned."""
    with capture_logs() as logs:
        assert await (await start(cluster, model)).result() == ["Hello", "Hello"]
    await cluster.advance(seconds=5)
    total = (await cluster.client.history.cost()).total
    has_warned = any("no usage" in line["event"] for line in logs)
    return total.input_tokens + total.output_tokens, total.unknown_calls, has_warned


async def test_the_usage_is_requested_and_charged(cluster: LocalCluster) -> None:
    assert await bill(cluster, model_at(Server().transport)) == (240, 0, False)
    assert (await cluster.client.limits.get("tokens")).spent == 240


@pytest.mark.parametrize("where", ["model", "opaque model", "call"])
async def test_a_program_can_decline(cluster: LocalCluster, where: str) -> None:
    server = Server()
    if where == "call":
        model = model_at(server.transport).bind(stream_usage=False)
    else:
        kind = ChatOpenAI if where == "model" else Opaque
        model = model_at(server.transport, kind, stream_usage=False)
    assert await bill(cluster, model) == (0, 2, True)
    assert server.asked == [False, False]


@pytest.mark.parametrize(
    ("rejection", "asked"),
    [
        ((400, NAMED), [True, False, False]),
        ((500, NAMED), [True, False, False]),
        ((422, "Invalid request"), [True, False, True, False]),  # the cause is uncertain
        ((500, "Internal Server Error"), [True, False, True, False]),
        ((403, "Field not allowed"), [True, False, True, False]),
    ],
)
async def test_a_server_may_reject_the_option(
    cluster: LocalCluster, rejection: tuple[int, str], asked: list[bool]
) -> None:
    server = Server(rejection)
    assert await bill(cluster, model_at(server.transport)) == (0, 2, True)
    assert server.asked == asked


async def test_a_rejection_of_the_programs_own_option_is_raised(cluster: LocalCluster) -> None:
    server = Server((400, NAMED))
    with pytest.raises(TaskFailedError, match="400"):
        await (await start(cluster, model_at(server.transport, stream_usage=True))).result()
    assert server.asked == [True]


async def test_a_metered_client_also_does_without_the_option(cluster: LocalCluster) -> None:
    server, agent = Server((400, NAMED)), Agent()
    client = metered(openai_client(server.transport))

    @agent.task()
    async def ask(ctx: Context) -> int:
        chunks = await client.chat.completions.create(model="m", messages=[], stream=True)
        return len([one async for one in chunks])

    cluster.work(agent)
    assert (await (await ask.submit()).result(), server.asked) == (3, [True, False])


async def test_a_graph_waits_on_its_worker_for_a_hard_budget(cluster: LocalCluster) -> None:
    server = Server()
    handle = await start(cluster, model_at(server.transport), LimitBudget(100, hard=True))
    await cluster.advance(seconds=60)
    task = await cluster.client.tasks.get(handle.task_id)
    assert (task.state, server.asked) == (TaskState.CLAIMED, [True])
    assert "tokens" in (await cluster.client.tasks.explain(handle.task_id)).summary
    await cluster.client.limits.set("tokens", budget=LimitBudget(1_000, hard=True))
    assert await handle.result() == ["Hello", "Hello"]
    assert (await cluster.client.limits.get("tokens")).spent == 240
