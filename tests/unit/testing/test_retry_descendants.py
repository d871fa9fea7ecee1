"""One retry recovers a run: its failed descendants run again, and nothing else does."""

from __future__ import annotations

import asyncio
import json
from collections import Counter

import pytest

from agentnode import Agent, Context, PermanentError, Retry, TaskContext, days, gather
from coord.client import BulkAction, TaskFailedError, TaskFilter, TaskState, WorkflowFailedError
from coord.testing import crash_everywhere
from tests.support.cross_products import sampled
from tests.support.deployments import checked_cluster
from tests.support.old_rules import found_at
from tests.support.pages import Shell

agent = Agent()
task = agent.task(retry=Retry(1))
calls = Counter()  # the ledger of the model's provider
down = set()
FAILURES = (TaskFailedError, WorkflowFailedError)


@pytest.fixture
async def cluster():
    calls.clear()
    down.clear()
    async with checked_cluster() as running:
        running.work(agent, slots=8)
        yield running


def model(prompt: str) -> str:
    calls[prompt] += 1
    if prompt in down or prompt.partition("/")[0] in down:
        raise PermanentError(f"no answer to {prompt}")
    return prompt


@task
async def leaf(ctx: Context, prompt: str, seconds: int = 0) -> str:
    await ctx.step(model, f"before {prompt}")
    if seconds:
        await ctx.sleep(seconds * 1_000)
    return await ctx.step(model, prompt)


@task
async def middle(ctx: Context, prompt: str, seconds: int = 0) -> str:
    return await ctx.call(leaf, prompt, seconds)


@agent.workflow()
def flow(prompt: str, seconds: int = 0):
    return middle.node(prompt, seconds)


@agent.workflow()
def nested(prompt: str, seconds: int = 0):
    return flow.node(prompt, seconds)


@agent.workflow()
def mapped(prompts: list[str]):
    return middle.map(prompts)


KINDS = {"task": leaf, "grandchild": middle, "workflow": flow, "nested": nested}
DELAYS = {"a": 5, "b": 5, "c": 5, "d": 5, "e": 60}


@task
async def fan_out(ctx: Context, kind: str, style: str) -> list[str]:
    def start():
        return [ctx.call(KINDS[kind], *one) for one in DELAYS.items()]

    if style == "gather":
        return await asyncio.gather(*start())
    if style == "group":
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(one) for one in start()]
        return [one.result() for one in tasks]
    if style in {"count", "first", "alert"}:
        found = await asyncio.gather(*start(), return_exceptions=True)
        errors = [one for one in found if isinstance(one, Exception)]
        if errors and style == "count":
            raise RuntimeError(f"{len(errors)} children failed")
        if errors and style == "alert":
            await ctx.step(model, "alert")
        if errors:
            raise errors[0]
        return found
    handles = [await ctx.start(KINDS[kind], *one) for one in DELAYS.items()]
    try:
        return await gather(*handles)
    except FAILURES as error:
        for handle in handles:
            await handle.cancel("a sibling failed")
        await ctx.step(model, "alert")
        raise RuntimeError("the fan-out failed") from error


async def failed(cluster, handle):
    with pytest.raises(FAILURES):
        await handle.result(timeout_ms=days(1))
    await cluster.advance(120)
    return handle


def repeated():
    return {prompt: count for prompt, count in calls.items() if count > 1}


@pytest.mark.slow
@sampled(
    pytest.mark.parametrize("style", ["gather", "group", "count", "first"]),
    pytest.mark.parametrize("kind", KINDS),
)
async def test_one_retry_recovers_a_fan_out(cluster, kind, style):
    down.update("ac")
    run = await failed(cluster, await fan_out.submit(kind, style))
    down.clear()
    await cluster.client.tasks.retry(run.task_id)
    assert await run.result(timeout_ms=days(1)) == list(DELAYS)
    assert repeated() == {"a": 2, "c": 2}


@pytest.mark.slow
@sampled(
    pytest.mark.parametrize("style", ["alert", "cancel"]), pytest.mark.parametrize("kind", KINDS)
)
async def test_answered_failures_are_not_retried(cluster, kind, style):
    down.update("ac")
    run = await failed(cluster, await fan_out.submit(kind, style))
    down.clear()
    await cluster.client.tasks.retry(run.task_id)
    await failed(cluster, run)
    assert "is final" in (error := (await run.info()).last_error)
    assert "--from" not in error, "a child is no step to retry from"
    assert repeated() == {}


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["grandchild", "workflow"])
async def test_a_retry_during_the_outage_tries_each_child_once(cluster, kind):
    down.update("ac")
    run = await failed(cluster, await fan_out.options(max_attempts=3).submit(kind, "count"))
    assert repeated() == {}  # the parent's own attempts retry no child
    for count in 2, 3:
        await cluster.client.tasks.retry(run.task_id)
        await failed(cluster, run)
        assert repeated() == {"a": count, "c": count}


@task
def in_a_thread(ctx: TaskContext) -> str:
    return ctx.call(flow, "a")


@task
async def hedged(ctx: Context) -> str:
    return await ctx.call(leaf.options(hedge_after_ms=1_000), "a", 5)


@pytest.mark.slow
@pytest.mark.parametrize("parent", [in_a_thread, hedged])
async def test_other_forms_of_a_call_recover_too(cluster, parent):
    down.add("a")
    run = await failed(cluster, await parent.submit())
    down.clear()
    before = calls["a"]
    await Shell(cluster.client.endpoints).run(f"coord task retry {run.task_id}")
    assert (await run.result(timeout_ms=days(1)), calls["a"]) == ("a", before + 1)


@pytest.mark.slow
@pytest.mark.parametrize("command", ["redrive run", "retry run middle", "bulk retry --all --yes"])
async def test_resuming_a_workflow_retries_the_children_of_its_nodes(cluster, command):
    down.add("b")
    run = await failed(cluster, await mapped.start(["a", "b", "c"], id="run"))
    down.clear()
    await Shell(cluster.client.endpoints).run(f"coord workflow {command}")
    assert list(await run.result(timeout_ms=days(1))) == ["a", "b", "c"]
    assert repeated() == {"b": 2}


@task
async def with_fallback(ctx: Context, style: str, name: str = "") -> str:
    try:
        answer = await ctx.call(middle, f"primary/{name}")
    except TaskFailedError:
        answer = "default"
        if style != "default":
            answer = await ctx.step(model, f"fallback/{name}")
        if style == "inside":
            await ctx.call(leaf, f"publish/{name}")
            return answer
    if style == "default":
        await ctx.step(model, f"publish/{name}")
    else:
        await ctx.call(leaf, f"publish/{name}")
    return answer


@pytest.mark.slow
@sampled(
    pytest.mark.parametrize("attempts", [1, 3]),
    pytest.mark.parametrize("style", ["after", "inside", "default"]),
)
async def test_a_child_whose_failure_was_handled_stays_dead(cluster, style, attempts):
    down.update(["primary", "publish"])
    run = await failed(cluster, await with_fallback.options(max_attempts=attempts).submit(style))
    down.clear()
    await cluster.client.tasks.retry(run.task_id)
    assert await run.result(timeout_ms=days(1)) == (
        "default" if style == "default" else "fallback/"
    )
    assert repeated() == {"publish/": 2}


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["task", "workflow"])
async def test_a_child_that_an_operator_cancelled_stays_cancelled(cluster, kind):
    run = await fan_out.submit(kind, "gather")
    await cluster.advance(30)
    child = (await run.info()).relatives.children[0]
    await (cluster.client.workflows if child.is_workflow else cluster.client.tasks).cancel(child.id)
    await failed(cluster, run)
    await cluster.client.tasks.retry(run.task_id)
    await failed(cluster, run)
    assert calls["e"] == 0


@pytest.mark.slow
async def test_a_cancelled_parent_resumes_its_workflows(cluster):
    run = await fan_out.submit("workflow", "gather")
    await cluster.advance(30)
    await run.cancel()
    await cluster.advance(120)
    await cluster.client.tasks.retry(run.task_id)
    assert (await run.result(timeout_ms=days(1)), repeated()) == (list(DELAYS), {})


async def outage(cluster, count):
    """Leave runs that have paid for a fallback, and then died of another child."""
    down.update(["primary", "publish"])
    runs = [await with_fallback.submit("after", str(one)) for one in range(count)]
    await cluster.client.tasks.wait([one.task_id for one in runs], timeout_ms=days(1))
    down.clear()
    return runs


async def check_recovered(cluster, runs):
    results = [await one.result(timeout_ms=days(1)) for one in runs]
    await cluster.advance(10)
    assert results == [f"fallback/{one}" for one in range(len(runs))]
    assert repeated() == {f"publish/{one}": 2 for one in range(len(runs))}


@pytest.mark.slow
@pytest.mark.parametrize(
    "command",
    ["bulk retry --all --yes", "bulk retry --all --type with_fallback --yes", "redrive default"],
)
async def test_a_filter_that_matches_children_leaves_them_to_their_parents(cluster, command):
    runs = await outage(cluster, 3)
    printed = await Shell(cluster.client.endpoints).run(f"coord task {command}")
    assert "3 tasks re" in printed
    await check_recovered(cluster, runs)


@pytest.mark.slow
async def test_an_interrupted_bulk_retry_can_be_repeated(cluster):
    runs = await outage(cluster, 3)
    await cluster.client.tasks.retry(runs[0].task_id)  # as far as the first command got
    await runs[0].result()
    printed = await Shell(cluster.client.endpoints).run("coord task bulk retry --all --yes -o json")
    report = json.loads(printed)
    assert (report["changed"], sum(report["excluded"].values())) == (2, 8)
    await check_recovered(cluster, runs)


async def test_a_filter_that_matches_only_children_retries_them(cluster):
    await outage(cluster, 2)
    plan = await cluster.client.bulk.count(BulkAction.RETRY, TaskFilter(type="leaf"))
    assert (plan.count, plan.excluded) == (4, {})


async def test_a_worker_needs_no_right_to_manage_the_workflow_that_it_resumes():
    calls.clear()
    down.add("a")
    async with checked_cluster(roles=["worker", "submitter"]) as cluster:
        cluster.work(agent)
        run = await failed(cluster, await in_a_thread.submit())
        down.clear()
        await cluster.client.tasks.retry(run.task_id)
        assert await run.result(timeout_ms=days(1)) == "a"


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.timeout(600)
async def test_a_retry_survives_a_crash_anywhere():
    async def test(cluster):
        calls.clear()
        cluster.work(agent)
        (run,) = await outage(cluster, 1)
        await cluster.client.tasks.retry(run.task_id)
        assert await run.result(timeout_ms=days(1)) == "fallback/0"

    assert await crash_everywhere(test) > 10


@task
async def research(ctx: Context, run: int, width: int) -> int:
    prompts = [f"{'down' if one % 4 else 'up'}/{run}.{one}" for one in range(width)]
    return len(await asyncio.gather(*[ctx.call(leaf, one) for one in prompts]))


@pytest.mark.parametrize(
    ("count", "width"),
    [
        pytest.param(4, 4, marks=pytest.mark.slow),
        pytest.param(
            1_000, 20, marks=[pytest.mark.slow, pytest.mark.long, pytest.mark.timeout(1_800)]
        ),
    ],
)
async def test_one_command_recovers_many_runs_despite_crashes_and_a_failover(count, width):
    calls.clear()
    down.clear()
    down.add("down")
    async with checked_cluster() as cluster:
        workers = cluster.work(agent, slots=64)
        runs = [(await research.submit(one, width)).task_id for one in range(count)]
        await cluster.client.tasks.wait(runs, timeout_ms=days(1))
        await cluster.advance(120)
        down.clear()
        await Shell(cluster.client.endpoints).run("coord task bulk retry --all --yes")
        workers.kill()
        await cluster.lose_leader()
        ended = await cluster.client.tasks.wait(runs, timeout_ms=days(1))
    assert {one.state for one in ended} == {TaskState.COMPLETED}
    assert all(prompt.startswith("down") for prompt in repeated())
    assert len(repeated()) == count * width * 3 // 4


async def test_a_run_that_died_at_level_9_recovers_once_the_level_is_raised(monkeypatch):
    found_at(monkeypatch, 9)
    calls.clear()
    async with checked_cluster() as cluster:
        cluster.work(agent)
        runs = await outage(cluster, 1)
        await cluster.client.tasks.retry(runs[0].task_id)
        await failed(cluster, runs[0])
        assert repeated() == {}
        await cluster.client.cluster.raise_level()
        await cluster.client.tasks.retry(runs[0].task_id)
        await check_recovered(cluster, runs)
