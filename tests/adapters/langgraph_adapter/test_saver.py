"""The checkpointer: LangGraph's conformance suite, stale writers, retention and serialization."""

from __future__ import annotations

import asyncio
import enum
import operator
import random
import sys
from dataclasses import dataclass, field
from datetime import timedelta
from types import SimpleNamespace
from typing import Annotated, Any, NamedTuple, TypedDict

import pytest

from tests.support.extras import needs_extra

needs_extra("langgraph")

import ormsgpack
from langchain_core.agents import AgentAction, AgentFinish, AgentStep
from langchain_core.messages import AIMessage
from langchain_core.outputs import Generation
from langchain_core.prompts import PromptTemplate
from langgraph.channels.delta import DeltaChannel
from langgraph.checkpoint.base import empty_checkpoint
from langgraph.checkpoint.serde.jsonplus import JsonPlusSerializer
from langgraph.graph import END, START, StateGraph
from langgraph.types import Command, Send, interrupt
from pydantic import BaseModel

from agentnode import Agent, Context
from coord.client import Client, StaleFencingTokenError
from coord.client.sync import Client as BlockingClient
from coord.integrations.langgraph import (
    CoordSaver,
    CoordStore,
    SafeSerializer,
    ThreadConflictError,
    checkpoints,
)
from coord.testing import LocalCluster
from tests.support.pages import Shell

pytestmark = pytest.mark.slow

THREAD = {"configurable": {"thread_id": "a/b"}}
MB = 1_000_000


class Log(TypedDict, total=False):
    log: Annotated[list[str], operator.add]
    document: bytes


def chain(saver: Any, *nodes: Any, state: type = Log) -> Any:
    named = [(f"n{number}", node) for number, node in enumerate(nodes)]
    return StateGraph(state).add_sequence(named).add_edge(START, "n0").compile(checkpointer=saver)


def says(text: str) -> Any:
    async def node(state: Any) -> Any:
        return {"log": [text]}

    return node


async def stored(client: Client) -> tuple[int, int]:
    """Return the number of checkpoints, and the bytes in blobs."""
    blobs = await client.blobs.list("langgraph/")
    return len(await client.kv.get_prefix("langgraph/checkpoint/")), sum(one.size for one in blobs)


async def test_the_conformance_suite_passes(cluster: LocalCluster) -> None:
    needs_extra("langgraph-conformance")
    from langgraph.checkpoint.conformance import checkpointer_test, validate

    @checkpointer_test(name="CoordSaver")
    async def saver() -> Any:
        yield CoordSaver(cluster.client)

    results = (await validate(saver)).results.values()
    assert [failure for one in results for failure in one.failures or ()] == []
    assert all(one.detected for one in results)
    assert sum(one.tests_passed for one in results) >= 81


@pytest.mark.parametrize("durability", ["sync", "async", "exit"])
@pytest.mark.parametrize("is_new", [True, False])
async def test_the_stale_one_of_two_writers_is_rejected(
    cluster: LocalCluster, durability: str, is_new: bool
) -> None:
    fast = chain(CoordSaver(cluster.client), says("fast"))
    before = [] if is_new else (await fast.ainvoke({"log": []}, THREAD))["log"]

    class Overtaken(CoordSaver):
        async def aget_tuple(self, config: Any) -> Any:
            found = await super().aget_tuple(config)
            await asyncio.create_task(fast.ainvoke({"log": []}, THREAD))
            return found

    with pytest.raises(ThreadConflictError, match="'a/b' was changed by another writer"):
        await chain(Overtaken(cluster.client), says("slow")).ainvoke(
            {"log": ["question"]}, THREAD, durability=durability
        )
    assert (await fast.aget_state(THREAD)).values["log"] == [*before, "fast"]


async def test_a_step_is_one_request(
    cluster: LocalCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    saver, kv, requests = CoordSaver(cluster.client), cluster.client.kv, []
    for name in "txn", "range":
        method = getattr(kv, name)
        monkeypatch.setattr(kv, name, lambda *a, m=method, **k: requests.append(m) or m(*a, **k))
    await chain(saver, *[says("a")] * 12).ainvoke({"log": []}, THREAD, durability="sync")
    # A read, the input, the step that applies it, and two reads of the record of writers.
    assert len(requests) == 12 + 3 + 2
    writes = [one.pending_writes async for one in saver.alist(THREAD)]
    assert [bool(one) for one in writes] == [False] + [True] * 13


async def test_a_checkpoint_does_not_replace_the_earlier_writes_of_a_task(
    cluster: LocalCluster,
) -> None:
    saver = CoordSaver(cluster.client)

    async def ask(state: Log) -> Log:
        return {"log": [interrupt("question")]}

    graph = chain(saver, ask)
    await graph.ainvoke({"log": []}, THREAD, durability="sync")
    asked = (await graph.aget_state(THREAD)).config
    first = await saver.aget_tuple(asked)
    task_id, checkpoint = first.pending_writes[0][0], {**first.checkpoint, "id": "next"}
    await asyncio.gather(
        saver.aput_writes(asked, [("log", ["answer"])], task_id),
        saver.aput(asked, checkpoint, first.metadata, {}),
    )
    writes = (await saver.aget_tuple(asked)).pending_writes
    assert sorted(channel for _, channel, _ in writes) == ["__interrupt__", "log"]
    assert (await saver.aget_tuple(THREAD)).checkpoint["id"] == "next"


async def test_a_running_graph_leaves_nothing_in_a_deleted_thread(cluster: LocalCluster) -> None:
    saver = CoordSaver(cluster.client)

    async def delete(state: Log) -> Log:
        await saver.adelete_thread("a/b")
        return {"document": random.Random(0).randbytes(9_000)}

    with pytest.raises(ThreadConflictError, match="was deleted"):
        await chain(saver, delete).ainvoke({"log": []}, THREAD, durability="sync")
    assert await cluster.client.kv.get_prefix("langgraph/") == []
    assert await cluster.client.blobs.list() == []


@pytest.mark.parametrize("has_written", [False, True])
async def test_a_task_that_lost_its_lease_cannot_write(
    cluster: LocalCluster, has_written: bool
) -> None:
    """A task's first write to a thread fails earlier, when it records the task as a writer."""
    agent, graph, store = Agent(), chain(CoordSaver(), says("late")), CoordStore()
    late: list[asyncio.Future[Any]] = []

    async def write_later() -> list[Any]:
        await asyncio.sleep(5)
        writes = graph.ainvoke({"log": []}, THREAD), store.aput(("a",), "key", {})
        return await asyncio.gather(*writes, return_exceptions=True)

    @agent.task()
    async def leave(ctx: Context) -> None:
        if has_written:
            await graph.ainvoke({"log": []}, THREAD)
            await store.aput(("a",), "key", {"early": True})
        late.append(asyncio.create_task(write_later()))

    cluster.work(agent)
    await (await leave.submit()).result()
    before = await cluster.client.kv.get_prefix("langgraph/")
    assert bool(before) == has_written
    assert [type(one) for one in await late[0]] == [StaleFencingTokenError] * 2
    assert await cluster.client.kv.get_prefix("langgraph/") == before


@pytest.mark.parametrize("durability", ["sync", "exit"])
async def test_time_travel_branches_also_through_a_subgraph(
    cluster: LocalCluster, durability: str
) -> None:
    inner = chain(True, says("inner"))
    graph = chain(CoordSaver(cluster.client), says("a"), inner)
    first = await graph.ainvoke({"log": []}, THREAD)
    await graph.ainvoke({"log": ["again"]}, THREAD)
    early = [one async for one in graph.aget_state_history(THREAD) if one.next == ("n1",)][-1]
    assert await graph.ainvoke(None, early.config, durability=durability) == first
    edited = await graph.aupdate_state(early.config, {"log": ["edit"]})
    assert (await graph.aget_state(THREAD)).values["log"] == ["a", "edit"]
    assert "edit" in (await graph.ainvoke(None, edited, durability=durability))["log"]
    branch = await graph.ainvoke({"log": ["other"]}, early.config, durability=durability)
    assert branch["log"][:3] == ["a", "other", "a"]
    assert (await graph.aget_state(THREAD)).values == branch


async def test_a_blocking_graph_is_interrupted_and_resumed(cluster: LocalCluster) -> None:
    def converse() -> tuple[list[str], int, int]:
        with BlockingClient() as client:
            saver = CoordSaver(client)
            graph = chain(saver, lambda state: {"log": [interrupt("name?")]})
            graph.invoke({"log": []}, THREAD)
            saver.copy_thread("a/b", "copy")
            copy = {"configurable": {"thread_id": "copy"}}
            log = graph.invoke(Command(resume="Ada"), copy)["log"]
            saver.prune(["copy"])
            saver.delete_thread("a/b")
            return log, len(list(saver.list(copy))), len(list(saver.list(THREAD)))

    assert await asyncio.to_thread(converse) == (["Ada"], 1, 0)


async def test_retention_bounds_checkpoints_of_6_mb(cluster: LocalCluster) -> None:
    client, source, totals = cluster.client, random.Random(0), []
    documents: list[bytes] = []

    async def rewrite(state: Log) -> Log:
        totals.append((await stored(client))[1])
        documents[:] = [source.randbytes(6 * MB)]
        return {"document": documents[0]}

    saver = CoordSaver(client, max_bytes=20 * MB)
    graph = chain(saver, *[rewrite] * 5, says("unchanged"), says("unchanged"))
    await graph.ainvoke({"log": []}, THREAD, durability="sync")
    assert 6 * MB < max(totals) <= 20 * MB  # 48 MB were written by then
    await saver.aprune(["a/b"])
    assert await stored(client) == (1, 6 * MB)
    await saver.acopy_thread("a/b", "copy")
    await saver.adelete_thread("a/b")
    state = await chain(CoordSaver(client), rewrite).aget_state(
        {"configurable": {"thread_id": "copy"}}
    )
    assert state.values["document"] == documents[0]
    await saver.adelete_thread("copy")
    assert await stored(client) == (0, 0)


async def test_an_unchanged_value_is_stored_once(cluster: LocalCluster) -> None:
    document = random.Random(0).randbytes(100_000)

    async def load(state: Log) -> Log:
        return {"document": document}

    await chain(CoordSaver(cluster.client), load, says("a")).ainvoke({"log": []}, THREAD)
    before = await cluster.client.blobs.list()
    graph = chain(CoordSaver(cluster.client), says("b"), says("c"))
    assert (await graph.ainvoke({"log": []}, THREAD))["document"] == document
    assert await cluster.client.blobs.list() == before


async def test_a_retried_node_does_not_upload_unchanged_values(cluster: LocalCluster) -> None:
    outcomes = [{"log": ["done"]}, None]

    async def flaky(state: Log) -> Log:
        if (outcome := outcomes.pop()) is None:
            raise RuntimeError("first attempt")
        return outcome

    graph = chain(CoordSaver(cluster.client), flaky)
    with pytest.raises(RuntimeError, match="first attempt"):
        await graph.ainvoke({"document": random.Random(0).randbytes(100_000)}, THREAD)
    before = await cluster.client.blobs.list()
    assert (await graph.ainvoke(None, THREAD, durability="sync"))["log"] == ["done"]
    assert await cluster.client.blobs.list() == before


async def test_a_checkpoint_does_not_inherit_a_deleted_blob(cluster: LocalCluster) -> None:
    """A thread that is too large for one request is deleted in parts, so its head may be newer."""
    client, document = cluster.client, random.Random(0).randbytes(100_000)

    async def delete(state: Log) -> Log:
        await client.kv.delete_prefix("langgraph/checkpoint/")
        for blob in await client.blobs.list():
            await client.blobs.delete(blob.name)
        return {"log": ["deleted"]}

    graph = chain(CoordSaver(client), delete)
    await graph.ainvoke({"document": document}, THREAD, durability="sync")
    assert (await graph.aget_state(THREAD)).values["document"] == document


async def test_a_growing_list_is_rarely_uploaded(cluster: LocalCluster) -> None:
    client, source = cluster.client, random.Random(0)
    first, *rest = texts = [source.randbytes(size).hex() for size in [50_000, *[800] * 8]]
    saver = CoordSaver(client)
    graph = chain(saver, says(first), *map(says, rest))
    await graph.ainvoke({"log": []}, THREAD, durability="sync")
    assert len(await client.blobs.list()) == 3  # the first node's write, and the list twice
    await saver.acopy_thread("a/b", "copy")
    await saver.aprune(["a/b"])
    reader = chain(CoordSaver(client), says(first), *map(says, rest))
    assert (await reader.aget_state(THREAD)).values["log"] == texts
    history = reader.aget_state_history({"configurable": {"thread_id": "copy"}}, limit=9)
    assert [one.values["log"] async for one in history] == [texts[:n] for n in range(9, 0, -1)]


async def test_a_sweep_during_an_upload_leaves_no_dangling_checkpoint(
    cluster: LocalCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    saver, put, swept = CoordSaver(cluster.client), cluster.client.blobs.put, []
    graph, document = chain(saver, says("a")), random.Random(0).randbytes(100_000)
    await graph.ainvoke({"log": []}, THREAD)

    async def put_and_sweep(name: str, data: bytes) -> Any:
        blob = await put(name, data)
        if data == document and not swept:
            await saver.aprune(["a/b"])
            swept.append(name not in [one.name for one in await cluster.client.blobs.list()])
        return blob

    monkeypatch.setattr(cluster.client.blobs, "put", put_and_sweep)
    await graph.aupdate_state(THREAD, {"document": document})
    assert swept == [True]
    assert (await graph.aget_state(THREAD)).values["document"] == document


async def test_retention_deletes_finished_subgraph_calls(cluster: LocalCluster) -> None:
    graph = chain(CoordSaver(cluster.client, keep=4), chain(None, lambda state: {}))
    keys = []
    for _ in range(6):
        await graph.ainvoke({"log": []}, THREAD, durability="sync")
        keys.append(len(await cluster.client.kv.get_prefix("langgraph/")))
    assert keys[2:] == [keys[2]] * 4


async def test_the_bytes_of_subgraph_calls_count(cluster: LocalCluster) -> None:
    class Private(TypedDict):
        scratch: bytes

    async def work(state: Private) -> Private:
        return {"scratch": random.randbytes(100_000)}

    inner = chain(None, work, state=Private)
    graph = chain(CoordSaver(cluster.client, max_bytes=500_000), *[inner] * 7)
    await graph.ainvoke({"log": []}, THREAD, durability="sync")
    assert (await stored(cluster.client))[1] < 1_000_000  # of 1.4 MB, with the nodes' writes


async def test_idle_threads_are_deleted(
    cluster: LocalCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    saver = CoordSaver(cluster.client)
    graph = chain(saver, chain(None, says("a")))
    with monkeypatch.context() as patch:
        patch.setattr(checkpoints, "time", SimpleNamespace(time_ns=lambda: 0))
        await graph.ainvoke({"log": []}, {"configurable": {"thread_id": "idle"}})
    await graph.ainvoke({"log": []}, THREAD)
    assert await saver.adelete_idle_threads(timedelta(days=1)) == 1
    left = {one.config["configurable"]["thread_id"] async for one in saver.alist(None)}
    assert left == {"a/b"}


def extend(state: list[str], writes: Any) -> list[str]:
    return [*state, *(item for write in writes for item in write)]


class Deltas(TypedDict):
    log: Annotated[list[str], DeltaChannel(extend, snapshot_frequency=5)]
    unused: Annotated[list[str], DeltaChannel(extend)]


@pytest.mark.parametrize("durability", ["sync", "exit"])
async def test_retention_keeps_what_a_delta_channel_needs(
    cluster: LocalCluster, durability: str
) -> None:
    saver = CoordSaver(cluster.client, keep=1)
    graph, wanted = chain(saver, says("answer"), state=Deltas), []
    for number in range(7):
        await graph.ainvoke({"log": [str(number)]}, THREAD, durability=durability)
        wanted += [str(number), "answer"]
        assert (await graph.aget_state(THREAD)).values["log"] == wanted
    assert (await stored(cluster.client))[0] <= 8  # of 21; five updates span at most eight


@pytest.mark.parametrize("is_edit", [False, True])
async def test_a_stale_writer_adds_nothing_to_a_delta_channel(
    cluster: LocalCluster, is_edit: bool
) -> None:
    async def ask(state: Deltas) -> Any:
        return {"log": [interrupt("name?")]}

    fast = chain(CoordSaver(cluster.client), ask, state=Deltas)
    await fast.ainvoke({"log": ["hi"]}, THREAD)
    answers = [Command(resume="fast")]

    class Overtaken(CoordSaver):
        async def aget_tuple(self, config: Any) -> Any:
            found = await super().aget_tuple(config)
            if answers:
                await asyncio.create_task(fast.ainvoke(answers.pop(), THREAD))
            return found

    slow, update = chain(Overtaken(cluster.client), ask, state=Deltas), {"log": ["slow"]}
    with pytest.raises(ThreadConflictError):
        await (
            slow.aupdate_state(THREAD, update, as_node="__start__")
            if is_edit
            else slow.ainvoke(Command(resume="slow", update=update), THREAD)
        )
    assert (await fast.aget_state(THREAD)).values["log"] == ["hi", "fast"]


@pytest.mark.parametrize("durability", ["sync", "async", "exit"])
async def test_a_delta_channel_can_branch(cluster: LocalCluster, durability: str) -> None:
    graph = chain(CoordSaver(cluster.client), says("a"), says("b"), state=Deltas)
    await graph.ainvoke({"log": ["hi"]}, THREAD)
    (early,) = [one async for one in graph.aget_state_history(THREAD) if one.next == ("n1",)]
    await graph.ainvoke(None, early.config, durability=durability)
    edited = await graph.aupdate_state(early.config, {"log": ["edit"]})
    await graph.ainvoke(None, edited, durability=durability)
    assert (await graph.aget_state(THREAD)).values["log"] == ["hi", "a", "edit", "b"]


async def test_a_copy_does_not_overwrite_a_thread(cluster: LocalCluster) -> None:
    saver = CoordSaver(cluster.client)
    graph = chain(saver, says("a"))
    await graph.ainvoke({"log": []}, THREAD)
    await saver.acopy_thread("a/b", "a")
    await saver.acopy_thread("a/b", "a")
    await graph.ainvoke({"log": []}, THREAD)
    with pytest.raises(ThreadConflictError, match="which exists"):
        await saver.acopy_thread("a", "a/b")


async def test_bad_arguments_are_named(cluster: LocalCluster) -> None:
    with pytest.raises(ValueError, match="keep must be a positive integer"):
        CoordSaver(keep=0)
    saver = CoordSaver(cluster.client)
    with pytest.raises(ValueError, match="has no thread"):
        await saver.aget_tuple({})
    with pytest.raises(TypeError, match="list of IDs"):
        await saver.aprune("ab", strategy="delete")
    with pytest.raises(ValueError, match="strategy must be"):
        await saver.aprune(["a"], strategy="latest")


class Color(enum.Enum):
    RED = "red"


class Point(NamedTuple):
    x: int


@dataclass
class Line:
    start: Point
    color: Color


class Order(BaseModel):
    lines: list[int]


@dataclass
class Launcher:
    command: str

    def __post_init__(self) -> None:
        LAUNCHED.append(self.command)


LAUNCHED: list[str] = []


def test_plain_data_classes_survive_at_any_depth() -> None:
    value = [
        Send("node", {"line": Line(Point(1), Color.RED)}),
        Order(lines=[1]),
        AIMessage("hi"),
        {END},
    ]
    assert SafeSerializer().loads_typed(SafeSerializer().dumps_typed(value)) == value


def test_a_class_that_runs_code_must_be_listed() -> None:
    value = Send("node", Launcher("start"))
    data = JsonPlusSerializer().dumps_typed(value)
    LAUNCHED.clear()
    with pytest.raises(TypeError, match=r"Launcher.*CoordSaver\(types="):
        SafeSerializer().dumps_typed(value)
    with pytest.raises(TypeError, match="Launcher"):
        SafeSerializer().loads_typed(data)
    assert LAUNCHED == []
    assert SafeSerializer([Launcher]).loads_typed(data) == value


@dataclass
class Derived:
    total: int = field(init=False, default=0)


def test_a_class_that_cannot_be_rebuilt_does_not_become_a_dictionary(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    @dataclass
    class Local:
        total: int

    serde = SafeSerializer([Local])
    with pytest.raises(TypeError, match="top level"):
        serde.dumps_typed(Local(1))
    with pytest.raises(TypeError, match="init=False"):
        serde.dumps_typed(Derived())
    for old, new in (Point(1), Line), (Color.RED, enum.Enum("Color", "BLUE")):
        data = serde.dumps_typed(old)
        monkeypatch.setitem(globals(), type(old).__name__, new)
        with pytest.raises(TypeError, match="cannot be rebuilt"):
            serde.loads_typed(data)


@pytest.mark.parametrize("code", range(6))
@pytest.mark.parametrize("name", [("this", "s"), ("builtins", "print"), ("logging", "Logger")])
def test_stored_names_are_neither_imported_nor_called(code: int, name: tuple[str, str]) -> None:
    data = ormsgpack.packb([ormsgpack.Ext(code, ormsgpack.packb([*name, "text", "method"]))])
    with pytest.raises(TypeError, match="cannot contain"):
        SafeSerializer().loads_typed(("msgpack", data))
    assert "this" not in sys.modules


@pytest.mark.parametrize("form", ["pickle", "json"])
def test_other_formats_are_refused(form: str) -> None:
    with pytest.raises(TypeError, match="is not accepted"):
        SafeSerializer().loads_typed((form, b"{}"))


def test_the_data_classes_of_langchain_are_accepted() -> None:
    serde, action = SafeSerializer(), AgentAction("search", {"for": "rain"}, "log")
    values = [
        action,
        AgentFinish({"a": 1}, ""),
        AgentStep(action=action, observation=1),
        Generation(text="a"),
    ]
    assert serde.loads_typed(serde.dumps_typed(values)) == values
    with pytest.raises(TypeError, match="not a plain data class"):
        serde.dumps_typed(PromptTemplate.from_template("{a}"))


@pytest.mark.parametrize("durability", ["sync", "async", "exit"])
async def test_the_config_of_a_snapshot_can_be_reused(
    cluster: LocalCluster, durability: str
) -> None:
    graph = chain(CoordSaver(cluster.client), says("a"), says("b"))
    await graph.ainvoke({"log": []}, THREAD)
    listed = [one.config async for one in graph.aget_state_history(THREAD)][1]
    read = (await graph.aget_state(listed)).config
    assert read == listed
    for _ in range(2):
        assert await graph.ainvoke(None, read, durability=durability) == {"log": ["a", "b"]}
        output = await graph.ainvoke({"log": ["new"]}, read, durability=durability)
        assert output == {"log": ["a", "new", "a", "b"]}
        edited = await graph.aupdate_state(read, {"log": ["edit"]})
        assert await graph.ainvoke(None, edited) == {"log": ["a", "edit", "b"]}


@pytest.mark.parametrize("durability", ["sync", "async"])
async def test_a_run_leaves_nothing_in_a_deleted_thread(
    cluster: LocalCluster, durability: str
) -> None:
    saver = CoordSaver(cluster.client)

    async def delete(state: Log) -> Log:
        await asyncio.sleep(1)
        await CoordSaver(cluster.client).adelete_thread("a/b")
        return {"log": ["private"]}

    graph = chain(saver, delete, says("private"), chain(None, says("private")))
    with pytest.raises(ThreadConflictError, match="deleted"):
        await graph.ainvoke({"log": []}, THREAD, durability=durability)
    assert await cluster.client.kv.get_prefix("langgraph/") == []
    assert await chain(saver, says("new")).ainvoke({"log": []}, THREAD) == {"log": ["new"]}


async def test_old_writes_without_a_thread_are_deleted(cluster: LocalCluster) -> None:
    saver = CoordSaver(cluster.client)
    ids = {"new": empty_checkpoint()["id"], "old": "1ea00000-0000-6000-8000-000000000000"}
    for thread, checkpoint in ids.items():
        config = {"configurable": {"thread_id": thread, "checkpoint_id": checkpoint}}
        await saver.aput_writes(config, [("log", ["private"])], "task")
    assert await saver.adelete_idle_threads(timedelta(days=1)) == 1
    (left,) = await cluster.client.kv.get_prefix("langgraph/")
    assert left.key.startswith(b"langgraph/writes/new/")


async def test_coord_erase_removes_a_thread(cluster: LocalCluster) -> None:
    client, left = cluster.client, None
    graph = chain(CoordSaver(client), says("x" * 100_000))
    for name in "ann/1 b", "ann/1":
        left = await client.kv.get_prefix("langgraph/"), await stored(client)
        await graph.ainvoke({"log": []}, {"configurable": {"thread_id": name}})
    await Shell(client.endpoints).run("coord erase --thread langgraph:ann/1 --yes")
    assert (await client.kv.get_prefix("langgraph/"), await stored(client)) == left
    assert all(await stored(client))
