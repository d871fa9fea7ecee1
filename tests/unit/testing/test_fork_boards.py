"""A fork of a workflow gets the board without the writes of the nodes that run again."""

from __future__ import annotations

import asyncio
import random
from typing import Any

import pytest

from agentnode import Agent, Context, Node, Result
from coord.client import Client
from coord.core.boards import history
from coord.core.boards.state import board_store
from coord.testing import LocalCluster
from tests.support.blobs import assert_no_blobs, checked_state
from tests.support.pages import Shell

agent = Agent()
LARGE = random.Random(0).randbytes(1_100_000)
WORDS = ["early", "late", "join"]  # the board of `branches`


@agent.task()
async def append(ctx: Context, word: str, seconds: int = 0, run: str = "") -> list[str]:
    await asyncio.sleep(seconds)
    board = ctx.board.of_workflow(run) if run else ctx.board
    return await board.update("words", lambda words: [*words, word], default=[])


@agent.task()
async def edit(ctx: Context, how: str) -> str:
    """Change the board, after checking that it is as the preceding node left it."""
    board = ctx.board
    if how == "set":
        assert await board.get("file", returns=bytes) is None
        await board.set("file", LARGE)
    elif how == "overwrite":
        assert await board.get("file", returns=bytes) == LARGE
        await board.set("file", "x" * 2_000)
    elif how == "delete":
        assert await board.get("file") == "x" * 2_000
        await board.delete("file")
    else:
        assert await board.get("file") is None
        await ctx.call(append, "called", run=ctx.workflow_id)
    return ctx.workflow_id


@agent.task()
async def drain(ctx: Context) -> Any:
    words = await ctx.board.get("words")
    await ctx.board.clear()
    return words


@agent.workflow()
def inner() -> Node[Any]:
    return append.node("on its own board")


@agent.workflow()
def chain() -> Node[Any]:
    last: Any = append.map(["m", "m"]).named("map").after(append.node("first").named("first"))
    for how in "set", "overwrite", "delete", "call":
        last = edit.node(how).named(how).after(last)
    return drain.node().after(inner.node().after(last))


@agent.workflow()
def branches() -> Node[Any]:
    early, late = append.node("early").named("early"), append.node("late", 1).named("late")
    return append.node("join").named("join").after(early, late)


@pytest.mark.slow
async def test_a_fork_at_every_node_gives_the_result(cluster: LocalCluster) -> None:
    async with cluster.work(agent):
        source = fork = await chain.start()
        assert await source.result() == ["first", "m", "m", "called"]
        for node in "drain", "inner", "call", "delete", "overwrite", "set", "map", "first":
            fork = await fork.fork(node)
            assert await fork.result() == await source.result(), node
    assert board_store(checked_state(cluster)).size > 0
    await cluster.advance(hours=25)
    store = board_store(checked_state(cluster))
    assert (store.size, len(store.history), store.summaries) == (0, 0, {})
    assert_no_blobs(cluster)


def warnings_in(caplog: pytest.LogCaptureFixture) -> list[str]:
    found = [one for one in caplog.messages if "may hold later writes" in one]
    caplog.clear()
    return found


async def test_an_update_on_top_of_an_undone_write_gives_a_copy_and_a_warning(
    cluster: LocalCluster, caplog: pytest.LogCaptureFixture
) -> None:
    cluster.work(agent)
    source = await branches.start(id="w")
    assert await source.result() == WORDS
    for node in "late", "join":
        assert await (await source.fork(node)).result() == WORDS
    assert warnings_in(caplog) == []
    for _ in range(2):  # a repeated request warns again
        fork = await source.fork("early", id="f")
        (warning,) = warnings_in(caplog)
        assert "key 'words'. Check it with `coord board show --workflow 'f'`" in warning
    assert await fork.result() == [*WORDS, "early", "join"]
    shell = Shell(cluster.client.endpoints)
    assert "words" in await shell.run(warning.split("`")[1])
    assert "board_copied" in await shell.run("coord workflow history f")
    assert await cluster.client.boards.of_workflow("w").get("words") == WORDS
    await cluster.client.boards.of_workflow("w").set("words", ["late"])
    assert await (await source.fork("early")).result() == ["late", "early", "join"]
    assert warnings_in(caplog) == []
    checked_state(cluster)


async def test_a_fork_of_a_copied_board_warns_too(
    cluster: LocalCluster, caplog: pytest.LogCaptureFixture
) -> None:
    async with cluster.work(agent):
        source = await branches.start()
        await source.result()
        first = await source.fork("early")
        words = await first.result()
        caplog.clear()
        second = await first.fork("late")  # only the source has run this node
        assert await second.result() == [*words, "late", "join"]
        assert len(warnings_in(caplog)) == 1
    checked_state(cluster)
    await cluster.advance(hours=25)
    store = board_store(checked_state(cluster))
    assert (store.size, len(store.history), store.summaries) == (0, 0, {})


@pytest.mark.parametrize("bound", ["MAX_ROWS", "MAX_BYTES"])
async def test_a_full_history_refuses_neither_forks_nor_writes(
    cluster: LocalCluster,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
    bound: str,
) -> None:
    monkeypatch.setattr(history, bound, 1)
    cluster.work(agent)
    source = await branches.start()
    assert await source.result() == ["early", "late", "join"]
    assert await (await source.fork("join")).result() == [*WORDS, "join"]
    assert len(warnings_in(caplog)) == 1
    assert not any(one.entry for one in board_store(checked_state(cluster)).history.values())


async def test_the_history_leaves_the_quota_to_the_application(
    cluster: LocalCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    own = Agent()

    @own.task(queue="q")
    async def revise(ctx: Context) -> None:
        await ctx.board.set("draft", LARGE[:100_000])

    def in_team(*args: Any, **options: Any) -> Client:
        return Client(*args, **{**options, "namespace": "team"})

    monkeypatch.setattr("coord.testing.workers.Client", in_team)
    await cluster.client.cluster.set_namespace_quota("team", limit_bytes=1_100_000)
    cluster.work(own, slots=1)
    nodes = {f"n{number}": {"queue": "q", "type": "revise"} for number in range(13)}
    async with in_team(cluster.client.endpoints) as team:
        await team.workflows.start({"name": "drafts", "nodes": nodes})
        await cluster.advance(5)
        assert (await team.queues.get("q")).completed_total == 13
        await team.boards.named("other").set("file", LARGE[:600_000])
    assert 0 < board_store(checked_state(cluster)).kept_in["team"] <= 110_000


async def test_the_writes_of_loops_and_handlers_are_undone(cluster: LocalCluster) -> None:
    own = Agent()

    @own.task()
    async def count(ctx: Context, before: int) -> Result[int]:
        total = await ctx.board.update("total", lambda n: n + 1, default=0)
        return Result(total, facts={"done": total % 3 == 0})

    @own.task()
    async def tidy(ctx: Context, end: Any) -> None:
        await ctx.board.set("total", 100)

    @own.workflow(on_exit=tidy)
    def rounds() -> Node[int]:
        loop = count.node(0).named("loop")
        return count.node(loop.loop(until=loop.facts["done"], max_iterations=5)).named("last")

    cluster.work(own)
    source = await rounds.start(id="w")
    await cluster.advance(10)
    for node in "loop", "last":
        assert await (await source.fork(node)).result() == 4
    assert await cluster.client.boards.of_workflow("w").get("total") == 100
