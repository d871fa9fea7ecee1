"""The recorded inputs of a graph and of its model calls."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from tests.support.extras import needs_extra

needs_extra("langgraph")

from langchain_core.language_models import FakeListLLM, SimpleChatModel
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.types import interrupt

from agentnode import Agent, Context
from agentnode.replay.calls import observed
from coord.integrations.langgraph import run_graph
from tests.support.dashboard import dashboard
from tests.support.deployments import checked_cluster
from tests.support.inputs import inputs_of
from tests.support.pages import Shell
from tests.unit.cli.test_history_export import cases_in

pytestmark = pytest.mark.slow

HI = {"role": "user", "content": "Hi"}


class Model(SimpleChatModel):
    failures: int = 0

    @property
    def _llm_type(self) -> str:
        return "counter"

    def _call(self, messages: list[Any], *args: Any, **options: Any) -> str:
        self.failures -= 1
        if self.failures >= 0:
            raise OSError("try again")
        return f"{len(messages)} messages"


def handler_of(*nodes: Any) -> Any:
    named = [(f"n{at}", one) for at, one in enumerate(nodes)]
    graph = StateGraph(MessagesState).add_sequence(named).add_edge(START, "n0").compile()

    async def handler(ctx: Context) -> int:
        return len((await run_graph(ctx, graph, {"messages": ["Hi"]}))["messages"])

    return handler


def asking(model: Any) -> Any:
    async def node(state: MessagesState) -> Any:
        return {"messages": [await model.ainvoke(state["messages"])]}

    return node


async def test_model_calls_of_async_and_plain_nodes() -> None:
    tools = [{"type": "function", "function": {"name": "find"}}, {"type": "mcp", "headers": "k"}]
    model = Model().bind(tools=tools, temperature=0.5, api_key="k")

    def plain(state: MessagesState) -> None:
        FakeListLLM(responses=["ok"]).invoke("Hi")

    first, second, turn = await inputs_of(handler_of(asking(model), plain))
    assert first == (
        "model",
        {
            "model": "counter",
            "node": "n0",
            "tools": [{"name": "find"}, {"type": "mcp"}],
            "settings": {"temperature": 0.5},
            "messages": [HI],
        },
    )
    assert (second[1]["node"], second[1]["messages"]) == ("n1", [HI])
    assert turn[1] == {"input": {"messages": ["Hi"]}}


async def test_a_retry_an_interrupt_and_the_export(tmp_path: Path) -> None:
    agent, node = (
        Agent(record_inputs=lambda name, one: {name: one.get("messages")}),
        asking(Model(failures=1)),
    )
    task = agent.task()(handler_of(node, lambda _: {"messages": [interrupt("More?")]}, node))
    async with checked_cluster() as cluster:
        cluster.work(agent)
        handle = await task.submit()
        await cluster.advance(120)
        await cluster.client.tasks.signal(handle.task_id, "resume", "Yes")
        assert await handle.result() == 4
        await Shell(cluster.client.endpoints).run(
            f"coord history export --step model --out {tmp_path}/cases"
        )
    failed, first, second = cases_in(f"{tmp_path}/cases")
    assert (failed["inputs"], failed["error"]) == ({"model": [HI]}, "OSError: try again")
    assert second["inputs"] == {"model": [HI, first["output"], {**HI, "content": "Yes"}]}
    assert second["output"] == {"role": "assistant", "content": "3 messages"}


async def test_the_run_page_shows_which_model_call_has_failed() -> None:
    agent = Agent(record_inputs=True)
    task = agent.task()(handler_of(asking(Model(failures=1).with_fallbacks([Model()]))))
    async with dashboard() as site:
        site.cluster.work(agent)
        handle = await task.submit()
        await handle.result()
        await site.cluster.advance(5)
        page = await site.get("task", id=handle.task_id)
        failed, answered = [one for one in page.all(".story .name") if one.text.startswith("model")]
        assert (failed.texts(".bad"), answered.texts(".bad")) == (["failed"], [])
        page = await site.get(str(failed.all("a")[0].attrs["href"]))
    assert page.texts(".story h3") == ["Prompt", "Error"]
    assert "OSError: try again" in page.text


async def test_a_graph_continues_beyond_the_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(observed, "_MAX_CALLS", 2)
    *calls, _ = await inputs_of(handler_of(*[asking(Model())] * 3))
    assert [one["node"] for _, one in calls] == ["n0", "n1"]
