"""Two tenants use every adapter with the same names and default settings, and a thread under the
default prefix of 0.9.0 is kept or moved. `tests/security/test_tenants.py` has the clients."""

import json
import re
from contextlib import nullcontext
from random import Random

import pytest

from tests.support.extras import needs_extra

needs_extra("openai-agents", "langgraph", "a2a", "mcp")

import mcp
from a2a import types
from a2a.server.cluster import TaskVersion
from a2a.server.context import ServerCallContext
from langgraph.graph import START, MessagesState, StateGraph

from agentnode import Agent, Context, Retry
from coord.cli.exits import CommandError
from coord.client import FailedPreconditionError
from coord.integrations.a2a import CoordTaskStore
from coord.integrations.chat import chat_task
from coord.integrations.langgraph import CoordSaver, CoordStore, run_graph
from coord.integrations.mcp import create_server
from coord.integrations.openai_agents import CoordSession
from tests.support.chat import Site
from tests.support.strict import claiming_as_last_release
from tests.support.tenants import store_everything, tenants

pytestmark = pytest.mark.slow

BUILDER = StateGraph(MessagesState).add_node("reply", lambda state: {}).add_edge(START, "reply")
PADDING = Random(1).randbytes(140_000).hex()  # makes a blob


async def saver(client, text, **options):
    """Like the others, add a text to the thread "chat 1", and return all of its texts."""
    graph = BUILDER.compile(checkpointer=CoordSaver(client, **options))
    config = {"configurable": {"thread_id": "chat 1"}}
    state = await graph.ainvoke({"messages": [("user", f"{text} {PADDING}")]}, config)
    return [one.content.split()[0] for one in state["messages"]]


async def store(client, text, **options):
    memories = CoordStore(client, **options)
    await memories.aput(("chat 1",), text, {"text": text})
    return [one.value["text"] for one in await memories.asearch(("chat 1",))][::-1]


async def session(client, text, **options):
    history = CoordSession("chat 1", client, **options)
    await history.add_items([{"content": f"{text} {PADDING}"}])
    return [one["content"].split()[0] for one in await history.get_items()]


async def a2a(client, text, **options):
    tasks, context = (
        CoordTaskStore(client, owner_resolver=lambda _: "ann", **options),
        ServerCallContext(),
    )
    old = await tasks.get("chat 1", context)
    task = types.Task(id="chat 1", context_id=f"{old.task.context_id if old else ''} {text}")
    await tasks.save(
        task, prev_version=old.version if old else TaskVersion.MISSING, context=context
    )
    (listed,) = (await tasks.list(types.ListTasksRequest(), context)).tasks
    return listed.context_id.split()


adapters = pytest.mark.parametrize("add", [saver, store, session, a2a])


FORMER = {saver: "langgraph/", store: "langgraph/", session: "openai-agents/", a2a: "a2a/"}


async def names_of(tenant):
    """Return the names of all keys in the cluster, and of the tenant's blobs."""
    keys = [one.key.decode() for one in await tenant.cluster.client.kv.get_prefix("")]
    blobs = json.loads(await tenant.coord("blob list -o json"))["blobs"]
    names = keys + [one["name"] for one in blobs]
    return [one for one in names if not one.endswith("/swept")]


@adapters
@pytest.mark.parametrize("has_roles", [False, True])
async def test_each_tenant_has_its_own_thread(add, has_roles):
    async with tenants(has_roles=has_roles) as (acme, globex):
        assert await add(acme.client, "a") == ["a"]
        assert await add(globex.client, "b") == ["b"]
        await globex.coord("erase --all --yes")
        assert await add(acme.client, "c") == ["a", "c"]
        assert all(one.startswith("acme/") for one in await names_of(acme))


@adapters
@pytest.mark.parametrize("remedy", ["keep", "move", "move all", "leave"])
async def test_a_thread_under_the_former_default_never_looks_empty(add, remedy):
    async with tenants() as (acme, _):
        await add(acme.client, "a", prefix=FORMER[add])
        with pytest.raises(FailedPreconditionError) as stop:
            await add(acme.client, "b")
        new, old = re.findall(r"prefix='(.*?)'", str(stop.value))
        if remedy == "keep":
            assert await add(acme.client, "b", prefix=old) == ["a", "b"]
        elif remedy == "leave":
            assert await add(acme.client, "b", prefix=new) == ["b"]
        else:
            advised = re.search(r"`coord (.*?)`", str(stop.value))[1]
            await acme.coord(advised if remedy == "move" else f"kv move {old}")
            assert await add(acme.client, "b") == ["a", "b"]
            assert [one for one in await names_of(acme) if not one.startswith(new)] == []


@pytest.mark.parametrize("add", [saver, session])
@pytest.mark.parametrize("moves_all", [False, True])
async def test_a_move_takes_the_blobs_from_the_default_namespace(add, moves_all, monkeypatch):
    async with tenants() as (acme, _):
        default = acme.cluster.client
        await add(default, "a")
        await default.blobs.put(unrelated := f"{FORMER[add]}file", b"v")
        with pytest.raises(FailedPreconditionError) as stop:
            await add(acme.client, "b")
        advised = re.search(r"`coord (.*?)`", str(stop.value))[1]
        with monkeypatch.context() as patch:
            patch.setenv("COORD_NAMESPACE", "acme")
            await acme.coord(f"kv move {FORMER[add]}" if moves_all else advised)
        assert await add(acme.client, "b") == ["a", "b"]
        assert [one.name for one in await default.blobs.list()] == [unrelated]


@pytest.mark.parametrize("add", [saver, session])
async def test_a_move_refuses_a_thread_whose_blobs_are_in_another_namespace(add):
    async with tenants() as (acme, globex):
        await add(globex.client, "a", prefix=FORMER[add])
        before = await names_of(acme)
        with pytest.raises(CommandError, match=r"nothing was moved.*MOVE_CONFLICT"):
            await acme.coord(f"kv move {FORMER[add]}")
        assert await names_of(acme) == before
        assert await add(globex.client, "b", prefix=FORMER[add]) == ["a", "b"]


async def test_listings_and_erasure_do_not_miss_such_a_thread():
    async with tenants() as (acme, _):
        await saver(acme.client, "a", prefix="langgraph/")
        checkpoints = CoordSaver(acme.client)
        for call in anext(checkpoints.alist(None)), checkpoints.adelete_thread("chat 1"):
            with pytest.raises(FailedPreconditionError, match="coord kv move"):
                await call
        erase = "erase --yes --thread 'langgraph:chat 1'"
        with pytest.raises(CommandError, match="langgraph@langgraph/:chat 1"):
            await acme.coord(erase)
        await acme.coord("kv move langgraph/")
        await acme.coord(erase)
        assert await names_of(acme) == []


@pytest.mark.parametrize("is_ours", [True, False])
async def test_erasure_asks_about_a_thread_that_is_both_inside_and_outside(is_ours):
    async with tenants() as (acme, _):
        await saver(acme.client, "new")
        await saver(acme.client, "old", prefix="langgraph/")
        before = await names_of(acme)
        with pytest.raises(CommandError, match="nothing was erased") as refused:
            await acme.coord(erase := "erase --yes --thread 'langgraph:chat 1'")
        assert await names_of(acme) == before
        added, replacement = re.findall(r"--thread '.*?'", str(refused.value))
        await acme.coord(f"{erase} {added}" if is_ours else f"erase --yes {replacement}")
        outside = [one for one in before if one.startswith("langgraph/")]
        assert outside
        assert await names_of(acme) == ([] if is_ours else outside)


async def test_a_move_overwrites_nothing():
    async with tenants() as (acme, _):
        await saver(acme.client, "new")
        await saver(acme.client, "old", prefix="langgraph/")
        before = await names_of(acme)
        with pytest.raises(CommandError, match=r"nothing was moved.*MOVE_CONFLICT"):
            await acme.coord("kv move langgraph/")
        assert await names_of(acme) == before
        assert await saver(acme.client, "next") == ["new", "next"]


async def test_a_move_names_the_command_that_deletes_a_conflicting_key():
    async with tenants() as (acme, _):
        await acme.cluster.client.kv.put("my key", "old")
        await acme.client.kv.put("acme/my key", "new")
        with pytest.raises(CommandError) as refused:
            await acme.coord("kv move my")
        await acme.coord(re.search(r"`coord (.*?)`", str(refused.value))[1])
        await acme.coord("kv move my")
        assert (await acme.client.kv.get("acme/my key")).value == b"old"


agent = Agent()
GRAPH = BUILDER.compile(checkpointer=CoordSaver())


@agent.task(retry=Retry(1))
async def talk(ctx: Context, text: str, thread: str | None) -> list[str]:
    state = await run_graph(ctx, GRAPH, {"messages": [("user", text)]}, thread_id=thread)
    return [one["content"] if isinstance(one, dict) else one.content for one in state["messages"]]


@chat_task(agent, conversations="reply")
async def reply(ctx, turn):
    def count(state):
        return {"messages": [("ai", f"{len(state['messages'])} so far")]}

    graph = StateGraph(MessagesState).add_node(count).add_edge(START, "count").compile()
    await turn.run(graph, thread_id=turn.conversation)


async def ask(tenant, text, thread="chat 1"):
    payload = json.dumps({"text": text, "thread": thread}).encode()
    run = await tenant.client.tasks.submit("default", payload, type="talk")
    (task,) = await tenant.client.tasks.wait([run.task_id])
    return json.loads(task.result) if task.result else task.last_error


async def test_one_graph_serves_the_workers_of_both():
    async with tenants(has_roles=True) as (acme, globex):
        acme.work(agent), globex.work(agent)
        assert [await ask(acme, "a"), await ask(globex, "b")] == [["a"], ["b"]]
        assert [await ask(acme, "c"), await ask(acme, "d", None)] == [["a", "c"], ["d"]]


async def test_each_tenant_has_its_own_chat():
    async with tenants(has_roles=True) as (acme, globex):
        site, answers = Site(reply), []
        acme.work(agent), globex.work(agent)
        for number, tenant in enumerate((acme, globex, acme)):
            async with agent.connect(token=tenant.token, namespace=tenant.name):
                await site.say(f"question {number}")
                answers.append(await site.answers())
        assert answers == [[["1 so far"]], [["1 so far"]], [["1 so far"], ["3 so far"]]]


@pytest.mark.parametrize("is_spared", [False, True])
async def test_only_a_spared_run_continues_such_a_thread_where_it_is(is_spared):
    async with tenants() as (acme, _):
        await GRAPH.copy({"checkpointer": CoordSaver(acme.client, prefix="langgraph/")}).ainvoke(
            {"messages": [("user", "a")]}, {"configurable": {"thread_id": "chat 1"}}
        )
        with claiming_as_last_release() if is_spared else nullcontext():
            acme.work(agent)
            answer = await ask(acme, "b")
            assert answer == ["a", "b"] if is_spared else "coord kv move" in answer
            await acme.coord("kv move --thread 'langgraph:chat 1'")
            assert await ask(acme, "c") == (["a", "b", "c"] if is_spared else ["a", "c"])


async def test_an_assistant_finds_only_its_tenants_work():
    async with tenants() as (acme, globex):
        theirs, own = await store_everything(acme), await store_everything(globex)
        calls = [("overview", {}), ("search", {}), ("task_types", {})]
        for name in theirs.task_id, own.task_id, "w":
            calls += ("explain", {"id": name}), ("wait", {"id": name, "wait_ms": 0})
        async with mcp.Client(create_server(globex.client)) as assistant:
            shown = str([await assistant.call_tool(*one) for one in calls])
        assert globex.secret in shown
        assert acme.secret not in shown
