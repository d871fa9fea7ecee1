"""`explain` leads to the call that failed first, and its advice recovers the run."""

from __future__ import annotations

import asyncio
import json
import re
from contextlib import suppress
from typing import Any

import pytest

from agentnode import Agent, Context, Node, Results, Retry, TaskFailedError, each
from coord.client import Budget
from coord.client.diagnosis.failures import MAX_DEPTH
from coord.testing import LocalCluster
from tests.support.cross_products import sampled
from tests.support.fan_out import ANSWERS, TOPICS, FanOut
from tests.support.pages import Page, Shell


@pytest.fixture
async def cluster():
    async with LocalCluster() as running:
        yield running


async def coord(cluster: LocalCluster, command: str) -> str:
    await cluster.advance(5)
    return await Shell(cluster.client.endpoints).run(command)


async def explained(cluster: LocalCluster, run_id: str, kind: str = "task") -> dict[str, Any]:
    return json.loads(await coord(cluster, f"coord {kind} explain {run_id} -o json"))


def types_on(found: dict[str, Any]) -> list[str]:
    return [one["type"] for one in found["path"]]


@pytest.mark.slow
@sampled(
    pytest.mark.parametrize("root", ["report", "pipeline", "publish"]),
    pytest.mark.parametrize("fault", ["malformed", "down"]),
)
async def test_one_advised_command_recovers_the_run(cluster, root: str, fault: str) -> None:
    app, topics = FanOut(), TOPICS[:4]
    getattr(app, fault).add(topics[2])
    cluster.work(app.agent)
    if root == "pipeline":
        handle = await app.pipeline.start(topics)
        found = await explained(cluster, handle.workflow_id, "workflow")
    else:
        handle = await getattr(app, root).submit(topics)
        found = await explained(cluster, handle.task_id)
    failure, path = found["first_failure"], ["publish", "pipeline", "report", "research"]
    assert types_on(failure) == path[path.index(root) :]
    entries = failure["failed_entry"], failure["retry_from_entry"]
    assert entries == ((None, 1) if fault == "malformed" else (2, None))
    from_below = await explained(cluster, failure["path"][-1]["id"])
    assert from_below["first_failure"]["commands"] == failure["commands"]

    app.down.clear()
    (command,) = failure["commands"]
    await coord(cluster, command)
    assert await handle.result() == ANSWERS[:4]
    assert app.repeated() == {("model" if fault == "malformed" else "search", topics[2]): 2}


@pytest.mark.slow
@pytest.mark.parametrize("on_exhausted", ["dead", "ask"])
@pytest.mark.parametrize("fault", ["malformed", "down"])
async def test_the_item_of_a_map_is_found_and_recovered(cluster, on_exhausted, fault) -> None:
    app = FanOut()
    getattr(app, fault).add(TOPICS[1])

    @app.agent.workflow()
    def survey(topics: list[str]) -> Node[Results[str]]:
        return app.research.options(on_exhausted=on_exhausted).map(each(topics))

    cluster.work(app.agent)
    handle = await survey.start(TOPICS[:3], id="w")
    failure = (await explained(cluster, "w", "workflow"))["first_failure"]
    assert types_on(failure) == ["survey", "research"]
    app.down.clear()
    (command,) = failure["commands"]
    await coord(cluster, command)
    assert list(await handle.result()) == ANSWERS[:3]


async def test_the_model_is_blamed_although_other_steps_follow_it(cluster) -> None:
    app = FanOut(notifies=True)
    app.malformed.add("a")
    cluster.work(app.agent)
    said = await coord(cluster, f"coord task explain {(await app.research.submit('a')).task_id}")
    assert "after the recorded outcome of ask_model (entry 1): JSONDecodeError" in said


@pytest.mark.slow
@pytest.mark.parametrize(
    ("error", "in_step", "entry"),
    [
        (KeyError("query"), True, 1),
        (RuntimeError("the tool is down"), True, None),
        (RuntimeError("unknown tool"), False, 1),
        (ConnectionError("refused"), False, None),
    ],
)
async def test_only_bad_data_is_blamed_on_a_recorded_step(cluster, error, in_step, entry) -> None:
    agent = Agent()

    def use(reply: str) -> None:
        raise error

    @agent.task(retry=Retry(2))
    async def act(ctx: Context) -> None:
        reply = await ctx.step(str.upper, "reply")
        await ctx.step(use, reply) if in_step else use(reply)

    cluster.work(agent)
    failure = (await explained(cluster, (await act.submit()).task_id))["first_failure"]
    assert (failure["retry_from_entry"], bool(failure["failed_entry"])) == (entry, in_step)


async def test_a_handled_failure_and_a_quoted_task_are_not_causes(cluster) -> None:
    app = FanOut()
    app.down.add("a")

    @app.agent.task(retry=Retry(1))
    async def careful(ctx: Context, stranger: str) -> None:
        with suppress(TaskFailedError):
            await ctx.call(app.research, "a")
        await ctx.call(app.research, "b")
        raise ConnectionError(f"task {stranger} is dead: says the user")

    cluster.work(app.agent)
    task_id = (await careful.submit((await app.research.submit("a")).task_id)).task_id
    failure = (await explained(cluster, task_id))["first_failure"]
    assert (types_on(failure), failure["commands"]) == (
        ["careful"],
        [f"coord task retry {task_id}"],
    )


@pytest.mark.slow
async def test_a_cancelled_child_is_retried_before_its_parent(cluster) -> None:
    app = FanOut()

    @app.agent.task(retry=Retry(1))
    async def patient(ctx: Context) -> str:
        return await ctx.call(app.research.options(delay_ms=60_000), "b")

    cluster.work(app.agent)
    handle = await patient.submit()
    await cluster.advance(1)
    await cluster.client.tasks.cancel((await handle.info()).relatives.children[0].id, "by mistake")
    for command in (await explained(cluster, handle.task_id))["first_failure"]["commands"]:
        await coord(cluster, command)
    assert await handle.result() == "notes on b"


@pytest.mark.slow
async def test_a_deep_failure_is_followed_only_so_far(cluster) -> None:
    agent = Agent()

    @agent.task(retry=Retry(1))
    async def descend(ctx: Context, levels: int) -> None:
        await ctx.step(abs, levels)
        await ctx.call(descend, levels - 1) if levels else int("x")

    cluster.work(agent)
    task_id = (await descend.submit(MAX_DEPTH + 1)).task_id
    failure = (await explained(cluster, task_id))["first_failure"]
    assert (len(failure["path"]), failure["retry_from_entry"]) == (MAX_DEPTH, None)


async def test_a_run_names_the_descendant_that_waits_for_a_budget(cluster) -> None:
    agent = Agent()
    await cluster.client.limits.set("tokens", budget=Budget(100, 3_600_000))

    @agent.task()
    async def nap(ctx: Context) -> None:
        await ctx.sleep(3_600_000)

    @agent.task(limits={"tokens": 150})
    async def costly() -> None: ...

    @agent.workflow()
    def flow() -> Node[None]:
        return costly.node()

    @agent.task()
    async def top(ctx: Context) -> None:
        await asyncio.gather(*[ctx.call(nap) for _ in range(10)], ctx.call(flow))

    cluster.work(agent)
    task_id = (await top.submit()).task_id
    assert types_on((await explained(cluster, task_id))["held_up_by"]) == ["top", "flow", "costly"]
    said = await coord(cluster, f"coord task explain {task_id}")
    assert "(costly) is waiting for the budget of limit tokens" in said
    await cluster.client.limits.set("tokens", budget=Budget(200, 3_600_000))
    assert "held_up_by" not in await explained(cluster, task_id)


async def test_the_guide_recovers_its_run(cluster) -> None:
    page = Page("guides/failed-runs.md")
    app = page.module()
    cluster.work(app.agent)
    await coord(cluster, page.block("coord task submit"))
    task_id = next(one.task_id for one in await cluster.client.tasks.list() if one.type == "report")
    said = await coord(cluster, f"coord task explain {task_id}")
    shown = page.block("failed first").replace("...", "").splitlines()
    for line in shown:
        assert " ".join(re.sub(r"t\d+", "", line).split()) in " ".join(
            re.sub(r"t\d+", "", said).split()
        )
    await coord(cluster, re.findall(r"'(coord task retry [^']+)'", said)[0])
    assert await app.report.handle(task_id).result() == ["moon", "tides", "sun"]


@pytest.mark.slow
@pytest.mark.parametrize("root", ["report", "pipeline", "publish"])
async def test_the_retry_of_a_child_names_the_command_for_its_parent(cluster, capsys, root) -> None:
    app, topics = FanOut(), TOPICS[:1]
    app.down.update(topics)
    cluster.work(app.agent)
    top = getattr(app, root)
    handle = await (top.start if root == "pipeline" else top.submit)(topics)
    await cluster.advance(5)
    ids = {one.type: one.task_id for one in await cluster.client.tasks.list()}
    app.down.clear()

    said = await coord(cluster, f"coord task retry {ids['research']}") + capsys.readouterr().err
    said = " ".join(said.split())
    assert f"Parent task {ids['report']} stays dead" in said
    (command,) = re.findall(r"`(coord [^`]+)`", said)
    assert "stays" not in await coord(cluster, command) + capsys.readouterr().err
    assert await handle.result() == ANSWERS[:1]
