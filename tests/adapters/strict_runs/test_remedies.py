"""Each refusal of an adapter, and then the same program with the message's remedy."""

import asyncio
from contextlib import nullcontext
from dataclasses import dataclass

import pytest

from tests.support.extras import needs_extra

needs_extra("langgraph", "openai-agents", "pydantic-ai")

import agents
import pydantic_ai as ai
from langgraph.checkpoint.memory import InMemorySaver
from langgraph.graph import START, StateGraph
from langgraph.types import interrupt
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider

from agentnode import Retry, current_context
from coord.client import Budget, TaskFailedError
from coord.integrations.langgraph import CoordSaver, run_graph
from coord.integrations.openai_agents import CoordSession, run_agent
from coord.integrations.pydantic_ai import CoordDurability, CoordWorkspace
from tests.support import tool_agents
from tests.support.pages import Page
from tests.support.strict import app as app  # noqa: PLC0414
from tests.support.tool_agents import openai, openai_agent, pydantic, result_of

pytestmark = pytest.mark.slow


@dataclass
class Item:
    item: str


def graph_of(node, **options):
    return StateGraph(dict).add_node("node", node).add_edge(START, "node").compile(**options)


async def graph(script, state, action):
    async def node(_):
        return {"done": await asyncio.gather(*(action(state, one) for one in script.split()))}

    return await run_graph(current_context(), graph_of(node), {})


async def echo(_, item):
    return item


async def tea(state):
    return {"item": "tea"}


async def signal(name):
    ctx = current_context()
    await ctx.client.tasks.signal(ctx.task_id, name, True, signal_id=name)


async def approve(request):
    await signal(request.signal)


def pydantic_agent(name="clerk", **options):
    durable = [CoordDurability()]
    return ai.Agent(tool_agents.PYDANTIC_MODEL, name=name, capabilities=durable, **options)


async def other_session(fixed):
    return await openai("tea", None, echo, session=CoordSession("ada") if fixed else object())


async def local_tool(fixed):
    agent = openai_agent(echo)
    agent.tools = agent.tools if fixed else [agents.LocalShellTool(str)]
    return (await run_agent(agent, "tea")).final_output


async def run_state(fixed):
    agent = openai_agent(echo, needs_approval=True)
    given = "tea" if fixed else agents.RunState(agents.RunContextWrapper(None), "tea", agent)
    return (await run_agent(agent, given, on_approval=approve)).final_output


async def nested_approval(fixed):
    inner = openai_agent(echo, needs_approval=not fixed)
    options = {"parameters": Item, "input_builder": lambda _: "tea", "needs_approval": fixed}
    outer = inner.clone(name="outer", tools=[inner.as_tool("ask", "", **options)])
    return (await run_agent(outer, "tea", on_approval=approve)).final_output


async def same_name(fixed):
    await pydantic_agent(instructions="French").run("tea")
    await pydantic_agent("other" if fixed else "clerk", instructions="Greek").run("tea")
    return "tea"


async def opaque_result(fixed):
    async def act(item: str):
        return Item(item) if fixed else object()

    return (await pydantic_agent(tools=[act]).run("tea")).output


async def late_toolset(fixed):
    async def act(item: str):
        return item

    given = {"toolsets": [ai.FunctionToolset([act], id="shop")]}
    run = pydantic_agent(**given).run("tea") if fixed else pydantic_agent().run("tea", **given)
    return (await run).output


async def no_workspace(fixed):
    both = [CoordWorkspace(), CoordDurability()]
    agent = ai.Agent(tool_agents.PYDANTIC_MODEL, name="coder", capabilities=both)
    async with current_context().workspace() if fixed else nullcontext():
        return (await agent.run("Hi")).output and "tea"


async def other_saver(fixed):
    saver = CoordSaver() if fixed else InMemorySaver()
    return await run_graph(current_context(), graph_of(tea, checkpointer=saver), {})


async def static_interrupt(fixed):
    async def ask(state):
        return interrupt("Tea?") and await tea(state)

    await signal("resume")
    asking = graph_of(ask) if fixed else graph_of(tea, interrupt_before=["node"])
    return await run_graph(current_context(), asking, {})


async def changed_context(fixed):
    async def change(state, runtime):
        runtime.context["item"] = "tea"

    return await run_graph(
        current_context(), graph_of(tea if fixed else change), {}, context={"item": ""}
    )


async def bare_subgraph(fixed):
    inner = graph_of(tea) if fixed else graph_of(tea, checkpointer=False)
    return await run_graph(current_context(), graph_of(inner), {})


async def own_durability(fixed):
    async def outer(state):
        return await graph_of(node).ainvoke(state, durability="exit")

    async def node(state):
        call = current_context().once if fixed else current_context().step
        return await call(tea, {}, key="tea")

    return await run_graph(current_context(), graph_of(outer), {})


async def old_checkpoint(fixed):
    async def branch() -> None:
        await saved.aupdate_state(config, {"item": "rum"}, START)

    ctx, saved = current_context(), graph_of(tea, checkpointer=CoordSaver())
    config = {"configurable": {"thread_id": "t", **({} if fixed else {"checkpoint_id": "1"})}}
    if fixed:
        await ctx.step(branch)
    return await run_graph(ctx, saved, None, config=config)


async def closed_workspace(fixed):
    both = [CoordWorkspace(), CoordDurability()]
    agent = ai.Agent(tool_agents.PYDANTIC_MODEL, name="coder", capabilities=both)
    async with current_context().workspace("first"):
        history = (await agent.run("Hi")).all_messages()
    async with current_context().workspace("second"):
        options = {"workspace": "new"} if fixed else {}
        return (await agent.run("Hi", message_history=history, **options)).output and "tea"


async def deleted_thread(fixed):
    async def ask(state):
        return interrupt("Tea?") and await tea(state)

    async def answer() -> None:
        await asyncio.sleep(1)
        if not fixed:
            await CoordSaver().adelete_thread("t")
        await signal("resume")

    ctx = current_context()
    return await asyncio.gather(run_graph(ctx, graph_of(ask), {}, thread_id="t"), ctx.step(answer))


async def unlisted_class(fixed):
    @dataclass
    class Local:
        item: str

    async def node(_):
        return {"order": (Item if fixed else Local)("tea")}

    saver = CoordSaver(types=[Item] if fixed else [])
    return await run_graph(current_context(), graph_of(node, checkpointer=saver), {})


@pytest.mark.parametrize(
    ("program", "remedy"),
    [
        (other_session, "needs a CoordSession"),
        (local_tool, "use a function tool"),
        (run_state, "pass the original input"),
        (nested_approval, "move needs_approval from its own tools to as_tool"),
        (same_name, "give each agent its own name"),
        (opaque_result, "return JSON data, a dataclass"),
        (late_toolset, "constructor"),
        (no_workspace, "async with ctx.workspace"),
        (other_saver, "checkpointer=CoordSaver"),
        (static_interrupt, r"call interrupt\(\) in the node"),
        (changed_context, "Add that field to the graph's state"),
        (bare_subgraph, "without that argument"),
        (own_durability, "use ctx.once"),
        (old_checkpoint, "await graph.aupdate_state in a step"),
        (closed_workspace, "pass workspace='new'"),
        (deleted_thread, "submit the task again"),
        (unlisted_class, "define it at the top level of a module and list it"),
    ],
)
async def test_the_remedy_works(cluster, disk, program, remedy):
    fixed = False
    with pytest.raises(TaskFailedError, match=remedy):
        await result_of(cluster, lambda: program(fixed), retry=Retry(1))
    fixed = True
    assert "tea" in await result_of(cluster, lambda: program(fixed), retry=Retry(1))


@pytest.mark.parametrize("run", [pydantic, openai, graph])
async def test_a_plain_handler_continues_as_an_async_one(app, run):
    async def awaiting(ctx):
        return repr(await run("tea", None, echo))

    await app.deploy(lambda ctx: asyncio.run(awaiting(ctx)))
    assert "async" in await app.error()
    await app.deploy(awaiting)
    await app.retry()
    assert "tea" in await app.result()


@pytest.mark.parametrize(
    ("run", "asking"), [(pydantic, "CallDeferred"), (openai, "StopAtTools"), (graph, "interrupt")]
)
async def test_a_tool_takes_the_lock_of_the_client(cluster, run, asking):
    async def act(_, item):
        async with (current_context().client.locks if fixed else current_context()).lock("till"):
            log.append("in")
            await asyncio.sleep(1)
            log.append("out")

    fixed, log = False, []
    with pytest.raises(TaskFailedError, match=rf"{asking}.*current_context\(\).client.locks.lock"):
        await result_of(cluster, lambda: run("tea rum", None, act), retry=Retry(1))
    fixed = True
    await result_of(cluster, lambda: run("tea rum", None, act))
    assert log == ["in", "out"] * 2


@pytest.mark.filterwarnings("ignore:Model .* is deprecated")
@pytest.mark.parametrize("page", ["openai-agents", "pydantic-ai"])
async def test_the_guides_stream_keep_state_and_ask(cluster, monkeypatch, page):
    provider = OpenAIProvider(openai_client=tool_agents.CLIENT)
    monkeypatch.setattr("pydantic_ai.providers.openai.OpenAIProvider", lambda: provider)
    monkeypatch.setattr("pydantic_ai.models.openai.OpenAIResponsesModel", OpenAIChatModel)
    guide = Page(f"guides/frameworks/{page}.md").module()
    if page == "openai-agents":
        guide.assistant.model = guide.grocer.model = guide.tailor.model = tool_agents.OPENAI_MODEL
    await cluster.client.limits.set("tokens", budget=Budget(10_000))
    cluster.work(guide.app)
    assert await (await guide.narrate.submit("Hello")).result() == "Hello"
    assert await (await guide.shop.submit("tea|rum")).result() == ["tea", "rum"]
    handle = await guide.fit.submit("shirt")
    await cluster.advance(minutes=5)
    if page == "openai-agents":
        await handle.signal("answer", "XXL")
    else:
        await guide.answer(cluster.client, *guide.inbox[0], "XXL")
    assert "XXL" in await handle.result()
