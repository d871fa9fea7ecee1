"""The approvals of the framework adapters and of chats are published like those of handlers."""

import pytest

from tests.support.extras import needs_extra

needs_extra("pydantic-ai", "openai-agents", "langgraph")

from langgraph.graph import START, MessagesState, StateGraph
from langgraph.types import interrupt

from agentnode import Agent, Context
from coord.integrations.langgraph import run_graph
from tests.adapters.approvals.test_tool_approvals import Desk
from tests.support import help_desk
from tests.support.queue_events import published, story

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
async def topic(cluster):
    await cluster.client.queues.configure("default", events_topic="events")


@pytest.mark.parametrize(("framework", "count"), [("openai", 2), ("pydantic", 1)])
async def test_the_event_of_a_tool_call_names_the_signal_that_answers_it(cluster, framework, count):
    desk = await Desk("ab", "AB").start(cluster, framework)
    events = await published(cluster.client)
    assert [one.name for one in events] == desk.signals
    await desk.answer(True)
    assert await desk.outcome() == ("a0 b0", "a0 b0")
    outcomes = [one.outcome for one in await published(cluster.client)]
    assert outcomes == [""] * count + ["answered"] * count


@pytest.mark.parametrize("end", ["by its ID", "by its name", "timeout"])
async def test_an_interrupt_is_an_approval(cluster, end):
    def ask(state):
        interrupt("Ship it?")

    agent, graph = Agent(), StateGraph(MessagesState).add_node(ask).add_edge(START, "ask").compile()

    @agent.task(max_attempts=1)
    async def ship(ctx: Context) -> None:
        await run_graph(ctx, graph, {"messages": []}, signal="go", timeout_ms=60_000)

    cluster.work(agent)
    handle = await ship.submit()
    await cluster.advance(5)
    (event,) = await published(cluster.client)
    if end != "timeout":
        await handle.signal(event.name if end == "by its ID" else "go", True)
    await cluster.advance(minutes=5)
    outcome = "expired" if end == "timeout" else "answered"
    assert (await story(cluster))[1] == f"approval.decided {event.name} {outcome}"


@pytest.mark.parametrize(
    "kind",
    [
        pytest.param(one, marks=pytest.mark.long) if one in help_desk.STATEFUL else one
        for one in help_desk.KINDS
    ],
)
async def test_a_chat_publishes_its_approvals_but_not_its_browser_tools(cluster, kind):
    desk = help_desk.Desk(cluster, kind)
    await desk.answer(await desk.say("where"), '"here"')
    assert await story(cluster) == []
    await desk.answer(await desk.say("buy", name="again"))
    name = "interrupt" if kind.startswith("langgraph") else "buy"
    assert await story(cluster) == [f"approval.pending {name}", f"approval.decided {name} approved"]
