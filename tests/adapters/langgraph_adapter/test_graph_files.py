"""A graph in a workspace: the files match its checkpoint, or the run is stopped with the remedy."""

import asyncio
import contextlib
import operator
import os
import subprocess
from pathlib import Path
from typing import Annotated, TypedDict

import pytest

from tests.support.extras import needs_extra

needs_extra("langgraph")

from langgraph.graph import START, StateGraph
from langgraph.types import RetryPolicy, interrupt

from agentnode import PermanentError, current_context
from coord.client import FailedPreconditionError
from coord.integrations.langgraph import CoordSaver, run_graph
from tests.support.workspaces import append, append_slowly, contents, world

pytestmark = pytest.mark.slow


class Log(TypedDict):
    log: Annotated[list[str], operator.add]


def handler(nodes_on, name=None, *, parallel=False, thread=None, **options):
    """Return a handler that runs the nodes `nodes_on(root)`, and returns the files."""

    async def body(ctx):
        async with ctx.workspace(name) as root:
            builder, before = StateGraph(Log), START
            for node in nodes_on(root):
                builder.add_node(node, **options).add_edge(before, node.__name__)
                before = START if parallel else node.__name__
            await run_graph(ctx, builder.compile(), {"log": []}, thread_id=thread)
            return await ctx.step(contents, root)

    return body


def appending(root, text):
    async def node(state):
        await current_context().step(append, root, "log", text, key=text)
        return {"log": [text]}

    node.__name__ = text
    return node


USES = {
    "write": lambda root: (root / "log").write_text("lost"),
    "read": lambda root: (root / "log").read_text(),
    "process": lambda root: subprocess.run(["cat", "log"], cwd=root, check=True),
    "unseen": lambda root: os.system(f"echo lost >> {root}/log"),
}


@pytest.mark.parametrize("use", USES)
async def test_a_node_that_uses_the_files_itself_is_stopped_before_its_checkpoint(fleet, use):
    def nodes(root):
        def careless(state):
            with contextlib.suppress(Exception):  # as a tool node does
                USES[use](root)
            return {"log": ["careless"]}

        return appending(root, "a"), careless, appending(root, "b")

    error = await fleet.error(await fleet.start(handler(nodes, thread="t")))
    assert "a node or tool of the graph uses" in error
    assert "current_context().step" in error
    assert world.ran == ["a"]
    saved = await CoordSaver(fleet.cluster.client).aget_tuple({"configurable": {"thread_id": "t"}})
    assert saved.checkpoint["channel_values"]["log"] == ["a"]
    assert "careless" not in [value[0] for _, key, value in saved.pending_writes if key == "log"]


@pytest.mark.parametrize("moves", [False, True])
async def test_a_path_from_a_checkpoint_works_unless_the_run_moves(fleet, disk, monkeypatch, moves):
    def nodes(root):
        async def remember(state):
            return {"log": [str(root)]}

        async def write(state):
            interrupt("Write?")
            await current_context().step(append, Path(state["log"][0]), "log", "a", key="a")

        return remember, write

    handle = await fleet.start(handler(nodes))
    monkeypatch.setenv("AGENTNODE_WORKSPACE_DIR", str(disk / "other" if moves else disk))
    await fleet.signal(handle, "resume")
    if moves:
        assert "relative to the root" in await fleet.error(handle)
    else:
        assert await fleet.result(handle) == {"log": "a"}


@pytest.mark.parametrize("attempts", [1, 2], ids=["by the task", "by the graph"])
async def test_a_repeated_node_starts_from_the_files_that_it_found(fleet, attempts):
    world.outages["b"] = 1
    policy = RetryPolicy(max_attempts=attempts)
    body = handler(lambda root: [appending(root, one) for one in "abc"], retry_policy=policy)
    assert await fleet.result(await fleet.start(body)) == {"log": "abc"}


async def test_a_step_that_a_failing_node_has_cancelled_is_applied_once(fleet):
    def nodes(root):
        async def slow(state):
            await current_context().step(append_slowly, root, "log", "a", 4, key="a")

        async def flaky(state):
            await asyncio.sleep(3)
            if current_context().attempt == 1:
                raise ConnectionError("down")

        return slow, flaky

    assert await fleet.result(await fleet.start(handler(nodes, parallel=True))) == {"log": "a"}
    assert world.ran == ["a", "a"]


@pytest.mark.parametrize("outages", [0, 1])
async def test_a_failure_that_a_node_has_handled_leaves_no_changes(fleet, outages):
    def nodes(root):
        async def tolerant(state):
            with contextlib.suppress(ConnectionError):
                await appending(root, "a")(state)

        return tolerant, appending(root, "b")

    world.outages.update(a=1, b=outages)
    assert await fleet.result(await fleet.start(handler(nodes))) == {"log": "b"}


def failing_once(root):
    async def last(state):
        if world.ran == ["first"]:
            world.ran.append("failure")
            raise PermanentError("no")

    return appending(root, "first"), last


async def test_a_retry_cannot_take_back_the_files_of_a_finished_node(fleet):
    handle = await fleet.start(handler(failing_once, thread="t"))
    begin, step = [(await fleet.entries(handle, name))[0] for name in ("begin_graph", "first")]
    with pytest.raises(FailedPreconditionError, match="begin_graph"):
        await fleet.tasks.retry(handle.task_id, from_entry=step)
    await fleet.tasks.retry(handle.task_id, from_entry=begin)
    await fleet.run()
    assert "delete_thread" in await fleet.error(handle)
    await CoordSaver(fleet.cluster.client).adelete_thread("t")
    await fleet.tasks.retry(handle.task_id)
    await fleet.run()
    assert await fleet.result(handle) == {"log": "first"}


def chat_task(fleet):
    """Each turn may seed a file, and then appends to the log in a graph, which may fail."""

    async def turn(ctx, given):
        async def last(state):
            if given.get("fails"):
                raise PermanentError("no")

        async with ctx.workspace("chat") as root:
            if "seed" in given:
                await ctx.step(append, root, given["seed"], "s")
            nodes = [*[appending(root, one) for one in given["text"]], last]
            graph = StateGraph(Log).add_sequence(nodes).add_edge(START, nodes[0].__name__).compile()
            await run_graph(ctx, graph, {"log": []}, thread_id="t")
            await ctx.sleep(5_000)
            return await ctx.step(contents, root)

    return fleet.task(turn)


async def test_a_thread_continues_with_the_files_of_its_failed_runs(fleet):
    task = chat_task(fleet)
    for text in "a", "b", "":
        await fleet.start(task, {"text": text, "fails": text != "a"})
    last = await fleet.start(task, {"text": "c", "seed": "upload"})
    assert await fleet.result(last) == {"log": "abc", "upload": "s"}


async def test_a_file_that_both_a_failed_run_and_the_next_handler_changed_is_reported(fleet):
    task = chat_task(fleet)
    first = await fleet.start(task, {"text": "a", "fails": True})
    error = await fleet.error(await fleet.start(task, {"text": "b", "seed": "log"}))
    assert f"task {first.task_id}, which did not save its workspace" in error
    assert "'log'" in error


@pytest.mark.parametrize("name", ["chat", None])
async def test_a_thread_keeps_its_files_only_in_a_named_workspace(fleet, name):
    task = fleet.task(handler(lambda root: [appending(root, "a")], name, thread="t"))
    assert await fleet.result(await fleet.start(task)) == {"log": "a"}
    second = await fleet.start(task)
    if name:
        assert await fleet.result(second) == {"log": "aa"}
    else:
        assert "ctx.workspace(name)" in await fleet.error(second)
        assert world.ran == ["a"]


async def test_a_thread_that_has_changed_no_files_needs_no_named_workspace(fleet):
    async def body(ctx):
        async def read(state):
            return {"log": [(await ctx.step(contents, root))["seed"]]}

        async with ctx.workspace() as root:
            await ctx.step(append, root, "seed", "s")
            graph = StateGraph(Log).add_node(read).add_edge(START, "read").compile()
            return await run_graph(ctx, graph, {"log": []}, thread_id="t")

    task = fleet.task(body)
    await fleet.start(task)
    assert await fleet.result(await fleet.start(task)) == {"log": ["s", "s"]}


async def test_a_thread_stops_if_the_files_of_its_failed_run_were_purged(fleet):
    task = chat_task(fleet)
    first = await fleet.start(task, {"text": "a", "fails": True})
    await fleet.cluster.advance(days=15)
    error = await fleet.error(await fleet.start(task, {"text": "b"}))
    assert f"task {first.task_id}" in error
    assert "delete_thread" in error
    assert world.ran == ["a"]
