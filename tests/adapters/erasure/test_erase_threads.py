"""What adapters store for a run leaves with it. `test_erase_chats.py` searches real files."""

import asyncio
import json
from random import Random

import pytest

from tests.support.extras import needs_extra

needs_extra("pydantic-ai", "openai-agents", "langgraph")

from langgraph.graph import START, MessagesState, StateGraph
from langgraph.types import interrupt

from agentnode import Agent, Context, Retry, key
from coord.cli.exits import CommandError
from coord.client import TaskState
from coord.common import threads
from coord.integrations.chat import chat_task
from coord.integrations.langgraph import CoordSaver, CoordStore, run_graph
from coord.integrations.openai_agents import CoordSession, run_agent
from coord.integrations.writers import Writer
from coord.node.rpc.services.history import threads as search
from coord.testing.cluster import _WORKER
from tests.compat.in_flight_frameworks import ASSISTANTS
from tests.support.chat import Site
from tests.support.deployments import checked_cluster
from tests.support.pages import Shell
from tests.unit.testing.test_erase import erase, rows_with

pytestmark = pytest.mark.slow

ENDS = ["completed", "dead", "cancelled", "waiting"]
agent, calls = Agent(), []


async def first(state):
    calls.append("first")
    return {"messages": [("ai", Random(1).randbytes(6_000).hex())]}  # a blob


async def last(state):
    match state["messages"][0].content.split()[-1]:
        case "dead" if "fixed" not in calls:
            raise ConnectionError("the shop is down")
        case "cancelled":
            await asyncio.Event().wait()
        case "waiting":
            interrupt("May I?")
    return {"messages": [("ai", "Done.")]}


inner = StateGraph(MessagesState).add_sequence([first, last]).add_edge(START, "first").compile()
builder = StateGraph(MessagesState).add_node("inner", inner).add_edge(START, "inner")


@agent.task(labels={"user": key("user")}, retry=Retry(1), retention_ms=60_000)
async def write(ctx: Context, user: str, text: str, kind: str, name: str | None = None) -> None:
    if kind == "session":
        await CoordSession(name, prefix="my/app").add_items([{"content": text * 30_000}])
    elif kind == "agent":
        session = CoordSession(name, prefix="my/app")
        await run_agent(ASSISTANTS["openai-agents"], text, session=session, stream=True)
    elif kind == "item":
        await CoordStore(prefix="my/app").aput(("notes",), name, {"text": text})
    else:
        graph = builder.compile(checkpointer=CoordSaver(prefix="my/app"))
        await run_graph(ctx, graph, {"messages": [("user", text)]}, thread_id=name)


@chat_task(agent, conversations="reply", retry=Retry(1), retention_ms=60_000)
async def reply(ctx, turn):
    await turn.run(builder.compile(), thread_id=turn.conversation if "named" in turn.text else None)


@pytest.fixture
async def cluster(monkeypatch):
    monkeypatch.setattr(search, "_PAGE_KEYS", 7)
    monkeypatch.setattr(search, "_PAGE_VERSIONS", 7)
    calls.clear()
    async with checked_cluster() as running:
        running.work(agent)
        yield running


@pytest.fixture
def as_released(monkeypatch):
    """Store threads as release 0.4.0 does: without a record or an owner."""

    async def skip(*args, **options):
        pass

    monkeypatch.setattr(Writer, "note", skip)
    monkeypatch.setattr(CoordSaver, "_set_owned", skip)


async def run(cluster, user, end="completed", kind="graph", name=None):
    handle = await write.submit(user, f"{user}-text {end}", kind, name)
    await cluster.advance(seconds=1)
    if end == "cancelled":
        await cluster.client.tasks.cancel(handle.task_id)
    return handle.task_id


async def stored(cluster):
    keys = [one.key.decode() for one in await cluster.client.kv.get_prefix("my/app/")]
    blobs = [one.name for one in await cluster.client.blobs.list("my/app/")]
    return [one for one in keys + blobs if not one.endswith("/swept")]


@pytest.mark.parametrize("is_old", [False, True])
async def test_a_thread_without_a_name_is_erased_however_its_run_ended(cluster, request, is_old):
    if is_old:
        request.getfixturevalue("as_released")
    await run(cluster, "bobby", "dead")
    his = await stored(cluster)
    for end in ENDS:
        await run(cluster, "annika", end)
        assert {"kv", "kv_history"} & {row[0] for row in rows_with(cluster, "annika-text")}
        assert set((await erase(cluster))["nodes"].values()) == {"wiped"}
        assert rows_with(cluster, "annika") == [], end
        assert await stored(cluster) == his != []


async def test_it_lives_as_long_as_its_run(cluster):
    _, dead, _, waiting = [await run(cluster, "annika", end) for end in ENDS]
    await run(cluster, "annika", "dead")
    await cluster.advance(seconds=40)
    calls[:] = ["fixed"]
    await cluster.client.tasks.retry(dead)
    await cluster.advance(seconds=70)
    assert calls == ["fixed"]  # the retry has continued from its checkpoint
    owners = {one.split("/")[3].partition("-")[0] for one in await stored(cluster)}
    assert {one for one in owners if one.startswith("t")} == {waiting}
    await cluster.client.tasks.cancel(waiting)
    await cluster.advance(seconds=70)
    assert await stored(cluster) == []


async def test_a_fork_does_not_depend_on_the_thread_of_its_source(cluster):
    dead = await run(cluster, "annika", "dead")
    calls[:] = ["fixed"]
    fork = await cluster.client.tasks.fork(dead, after=1)
    (task,) = await cluster.client.tasks.wait([fork.task_id])
    assert task.state is TaskState.COMPLETED
    await erase(cluster, f"--run {dead}")
    assert rows_with(cluster, "annika") == []


@pytest.mark.parametrize("kind", ["graph", "session", "item"])
async def test_a_named_thread_outlives_its_runs_and_is_erased_by_their_label(cluster, kind):
    await cluster.client.history.configure(enabled=False)
    await run(cluster, "bobby", kind=kind, name="one/2")
    his = await stored(cluster)
    tasks = [await run(cluster, "annika", kind=kind, name="one/1") for _ in range(2)]
    await cluster.advance(minutes=2)
    hers = await stored(cluster)
    await erase(cluster, f"--namespace other --label user=annika --run {tasks[0]} --run {tasks[1]}")
    planned = await erase(cluster, f"--run {tasks[0]} --run {tasks[1]} --dry-run")
    assert await stored(cluster) == hers != his
    assert (await erase(cluster))["counts"] == planned["counts"]
    assert await stored(cluster) == his
    assert rows_with(cluster, "annika") == []


@pytest.mark.parametrize(
    ("kind", "option"),
    [
        ("graph", "--thread 'langgraph@my/app/:our room'"),
        ("session", "--thread 'openai-agents@my/app/:our room'"),
        ("item", "--prefix my/app/store/notes/our%20room/"),
    ],
)
async def test_a_shared_thread_is_reported_until_it_is_named(cluster, kind, option):
    for user in "annika", "bobby":
        await run(cluster, user, kind=kind, name="our room")
    both = await stored(cluster)
    assert (await erase(cluster, "--label user=annika --dry-run"))["threads_left"] == [option]
    for _ in range(2):
        with pytest.raises(CommandError, match=f"^1 thread .* add {option} to erase"):
            await erase(cluster)
        assert await stored(cluster) == both
    await erase(cluster, f"--label user=annika {option}")
    assert await stored(cluster) == rows_with(cluster, "annika") == []


async def test_a_write_outside_a_task_may_be_anybodys(cluster):
    session = CoordSession("before", cluster.client, prefix="my/app")
    await session.add_items([{"content": "x"}])
    await run(cluster, "annika", kind="session", name="before")
    await run(cluster, "annika", name="after")
    graph = builder.compile(checkpointer=CoordSaver(cluster.client, prefix="my/app"))
    await graph.ainvoke({"messages": [("user", "x")]}, {"configurable": {"thread_id": "after"}})
    with pytest.raises(CommandError, match=r"^2 threads .*:after, .*:before "):
        await erase(cluster)


async def test_a_prefix_that_covers_other_data_stays(cluster):
    await run(cluster, "annika", kind="session", name="store")  # the start of every item's key
    await run(cluster, "bobby", kind="item", name="his")
    kv = cluster.client.kv
    await kv.put("my/app/annika-marie/profile", "not a session")
    await kv.put(lookalike := "my/app/annika-marie/items/000000000001", "[]")
    await kv.delete(lookalike)
    before = await stored(cluster)
    with pytest.raises(CommandError, match=r"^2 threads .*:annika-marie, .*:store "):
        await erase(cluster)
    assert await stored(cluster) == before


async def test_the_documented_rights_suffice():
    async with checked_cluster(roles=["reader"]) as cluster:
        rules = "read,work queue", "read,write key:my/app/*"
        await cluster.client.auth.put_role("narrow", rules)
        await cluster.client.auth.put_user(_WORKER, ["narrow"])
        cluster.work(agent)
        for kind, name in ("graph", None), ("graph", "a"), ("session", "b"), ("item", "c"):
            await (await write.submit("annika", "text completed", kind, name)).result()


@pytest.mark.long
async def test_a_thousand_waiting_runs():
    async def submit(user, count):
        names = [f"{user}-{n}" if n % 2 else None for n in range(count)]
        return [await write.submit(user, f"{user}-text waiting", "graph", one) for one in names]

    async with checked_cluster() as cluster:
        cluster.work(agent, slots=32)
        others = await submit("bobby", 20)
        await cluster.advance(seconds=5)
        his = await stored(cluster)
        await submit("annika", 1_000)
        await cluster.advance(seconds=5)
        assert len(await cluster.client.kv.get_prefix("my/app/writers/")) == 1_020
        assert set((await erase(cluster))["nodes"].values()) == {"wiped"}
        assert (rows_with(cluster, "annika"), await stored(cluster)) == ([], his)
        for handle in others:
            await handle.signal("resume", "yes")
            await handle.result()


async def test_copies_and_deleted_threads(cluster):
    task = await run(cluster, "annika", name="a")
    saver = CoordSaver(cluster.client, prefix="my/app")
    await saver.acopy_thread("a", "b")
    await saver.adelete_thread("a")
    options = f"--run {task} --dry-run"
    assert (await erase(cluster, options))["threads_left"] == ["--thread langgraph@my/app/:b"]
    await saver.adelete_thread("b")
    await erase(cluster, f"--run {task}")
    assert rows_with(cluster, "annika") == []


async def test_a_record_that_has_dropped_runs_proves_only_labels(cluster, monkeypatch):
    monkeypatch.setattr(threads, "_MAX_RUNS", 1)
    *_, task = [await run(cluster, "annika", kind="item", name="a") for _ in range(2)]
    with pytest.raises(CommandError, match=r"^1 thread "):
        await erase(cluster, f"--run {task}")
    await erase(cluster)
    assert await stored(cluster) == []


async def test_old_conversations(cluster, as_released):
    await cluster.client.history.configure(enabled=False)
    await Site(reply, "ada-1").say("annika dead")
    await Site(reply, "ada-2").say("bobby dead")
    await Site(reply, "ada-3").say("carla named")
    await cluster.advance(minutes=2)
    report = await erase(cluster, "--label coord_chat=ada-1")
    assert rows_with(cluster, "annika") == [] != rows_with(cluster, "bobby")
    assert any("no longer known: t" in line for line in report["not_reached"])
    with pytest.raises(CommandError, match="add --thread langgraph:ada-3 "):
        await erase(cluster, "--label coord_chat=ada-3")


@pytest.mark.parametrize("minutes", [0, 2])
@pytest.mark.usefixtures("legacy_journal")
async def test_old_named_threads_are_found_through_journals(cluster, as_released, minutes):
    await run(cluster, "annika", "cancelled", name="x")
    await run(cluster, "annika", kind="agent", name="y")
    for kind in "graph", "agent":
        await run(cluster, "bobby", kind=kind, name="z")
    await cluster.advance(minutes=minutes)
    left = (await erase(cluster, "--label user=annika --dry-run"))["threads_left"]
    assert left == ["--thread langgraph@my/app/:x", "--thread openai-agents@my/app/:y"]
    with pytest.raises(CommandError, match=r"^2 threads "):
        await erase(cluster)
    await erase(cluster, " ".join(left))
    assert rows_with(cluster, "annika") == []


async def test_no_node_is_called_wiped_while_a_thread_is_left(cluster, monkeypatch):
    for user in "annika", "bobby":
        await run(cluster, user, kind="item", name="a")
    monkeypatch.setattr("coord.cli.tasks.erase._conclude", lambda *_: None)
    shell = Shell(cluster.client.endpoints)
    printed = await shell.run("coord erase --label user=annika --yes --wait")
    assert "wiped" not in printed + json.dumps(await erase(cluster))
    assert "notes/a/: runs outside the selection have written to it" in printed
