"""Bulk actions through the client and the command line, on an in-memory cluster."""

from __future__ import annotations

import asyncio
import io
import json
import os
import sys
from collections.abc import AsyncIterator
from typing import Any

import pytest

from agentnode import Agent, Context, Debounce, PermanentError, key
from coord.cli.exits import CommandError
from coord.client import (
    Between,
    BulkPlan,
    Client,
    InvalidArgumentError,
    NotFoundError,
    Parent,
    TaskFilter,
    TaskSpec,
    TaskState,
    WorkflowFilter,
    WorkflowState,
)
from coord.client.bulk import bulk
from coord.core.bulk import queries
from coord.core.invariants import check_state
from coord.core.machine import Machine
from coord.core.tasks.queues import completions
from coord.node.rpc.services.tasks import bulk as service
from coord.testing import LocalCluster
from tests.support.pages import Page, Shell

Q = TaskFilter(queue="q")


@pytest.fixture
async def cluster(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[LocalCluster]:
    """Tiny batches, steps and chunks, so that a few tasks cross all their boundaries."""
    monkeypatch.setattr(bulk, "_BATCH", 3)
    monkeypatch.setattr(queries, "_STEP_ROWS", 4)
    monkeypatch.setattr(service, "_STEPS_PER_CALL", 2)
    monkeypatch.setattr(completions, "_CHUNK", 3)
    async with LocalCluster(seed=1) as running:
        yield running
        machine = running._server.state_machine.machine
        check_state(machine.state)
        check_state(Machine.from_rows(rows_of(machine)).state)


def rows_of(machine: Machine) -> list[Any]:
    view = machine.freeze()
    return [row for rows in iter(lambda: view.next_rows(1_000), None) for row in rows]


async def submit(client: Client, count: int, queue: str = "q", **options: Any) -> list[str]:
    done = await client.tasks.submit_many([TaskSpec(queue, b"", **options)] * count)
    return [one.task_id for one in done]


async def kill(client: Client, count: int, error: str = "boom", queue: str = "q") -> None:
    for task in await client.tasks.claim([queue], max_tasks=count):
        await client.tasks.fail(task, error, retryable=False)


async def ids_in(client: Client, *states: TaskState) -> list[str]:
    return [one.task_id for one in await client.tasks.list(states=states, limit=1_000)]


async def test_a_cancel_takes_only_what_existed_and_still_matches(cluster: LocalCluster) -> None:
    client = cluster.client
    old = await submit(client, 20)
    other = await submit(client, 2, "other")
    plan = await client.bulk.count("cancel", TaskFilter(queue="q", states=[TaskState.READY]))
    assert (plan.count, plan.sample) == (20, tuple(old[:10]))
    new = await submit(client, 5)
    await client.tasks.claim(["q"], max_tasks=2)
    steps = [one async for one in client.bulk.run_batches(plan, reason="why")]
    assert [one.changed for one in steps[:3]] == [3, 6, 9]
    assert [one.finished for one in steps].index(True) == len(steps) - 1
    assert (steps[-1].changed, steps[-1].skipped, steps[-1].total) == (18, 2, 20)
    assert await ids_in(client, TaskState.CANCELLED) == old[2:]
    assert await ids_in(client, TaskState.READY) == other + new
    assert (await client.tasks.get(old[2])).last_error == "why"


def before_each_batch(monkeypatch: pytest.MonkeyPatch, client: Client, interfere: Any) -> None:
    apply = client.bulk._apply

    async def late(*arguments: Any) -> Any:
        await interfere()
        return await apply(*arguments)

    monkeypatch.setattr(client.bulk, "_apply", late)


async def test_a_task_claimed_between_search_and_batch_is_skipped(
    cluster: LocalCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    client = cluster.client
    ids = await submit(client, 3)
    plan = await client.bulk.count("cancel", TaskFilter(states=[TaskState.READY]))
    before_each_batch(monkeypatch, client, lambda: client.tasks.claim(["q"]))
    assert (await client.bulk.run(plan)).skipped == 1
    assert await ids_in(client, TaskState.CLAIMED) == ids[:1]


async def test_an_error_that_changes_between_search_and_batch_is_skipped(
    cluster: LocalCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    client = cluster.client
    ids = await submit(client, 2)
    rounds = [["timeout", "timeout"], ["another error", "timeout again"]]

    async def fail() -> None:
        if rounds:
            tasks = await client.tasks.claim(["q"], max_tasks=2)
            for task, error in zip(tasks, rounds.pop(0), strict=True):
                await client.tasks.fail(task, error, retry_after_ms=0)

    await fail()
    plan = await client.bulk.count("cancel", TaskFilter(error="timeout"))
    before_each_batch(monkeypatch, client, fail)
    assert (await client.bulk.run(plan)).skipped == 2
    assert await ids_in(client, TaskState.READY) == ids


async def test_a_task_that_begins_to_match_after_the_count_is_left_alone(
    cluster: LocalCluster,
) -> None:
    client = cluster.client
    await client.tasks.submit("q", delay_ms=1_000)
    await submit(client, 1, "other")
    (claimed,) = await client.tasks.claim(["other"])
    counted = await submit(client, 2)
    ready = await client.bulk.count("cancel", TaskFilter(states=[TaskState.READY]))
    failing = await client.bulk.count("cancel", TaskFilter(error="timeout"))
    everything = await client.bulk.count("cancel", TaskFilter())
    await client.tasks.fail(claimed, "timeout", retry_after_ms=0)
    await cluster.advance(2)
    assert (await client.bulk.run(failing)).changed == 0
    assert (await client.bulk.run(ready)).changed == ready.count
    assert await ids_in(client, TaskState.CANCELLED) == counted
    assert (await client.bulk.run(everything)).changed == 2  # although they have changed


async def test_running_tasks_are_cancelled_after_further_steps(cluster: LocalCluster) -> None:
    agent = Agent(queue="q")

    async def work(number: int) -> None:
        await asyncio.sleep(0.5)

    @agent.task()
    async def run(ctx: Context) -> None:
        for number in range(100):
            await ctx.step(work, number)

    cluster.work(agent)
    counted = await run.submit()
    await run.options(delay_ms=500).submit()
    await cluster.advance(0.2)
    plan = await cluster.client.bulk.count("cancel", TaskFilter(states=[TaskState.CLAIMED]))
    await cluster.advance(2)
    assert (await cluster.client.bulk.run(plan)).changed == 1
    assert await ids_in(cluster.client, TaskState.CANCELLED) == [counted.task_id]


async def test_a_workflow_that_begins_to_match_after_the_count_is_left_alone(
    cluster: LocalCluster,
) -> None:
    client = cluster.client
    definition = {"name": "w", "nodes": {"a": {"queue": "q"}}}
    for name in "ab":
        await client.workflows.start(definition, workflow_id=name)
    await client.workflows.pause("a")
    plan = await client.bulk.count("cancel", WorkflowFilter(states=[WorkflowState.PAUSED]))
    await client.workflows.pause("b")
    assert (await client.bulk.run(plan)).changed == plan.count == 1
    assert (await client.workflows.get("b")).state is WorkflowState.PAUSED


async def test_a_retry_leaves_replaced_tasks_alone(cluster: LocalCluster) -> None:
    agent, saved = Agent(queue="q"), []

    @agent.task(debounce=Debounce(key("page"), quiet_ms=5_000))
    async def save(page: str, text: str) -> None:
        saved.append(text)

    cluster.work(agent)
    for text in ("draft", "final"):
        await save.submit("home", text)
    await cluster.advance(10)
    plan = await cluster.client.bulk.count("retry", Q)
    assert (plan.count, sum(plan.excluded.values())) == (0, 1)
    await cluster.client.bulk.run(plan)
    await cluster.advance(10)
    assert saved == ["final"]


async def test_repeating_a_retry_does_not_retry_a_second_failure(cluster: LocalCluster) -> None:
    client = cluster.client
    ids = await submit(client, 8)
    await kill(client, 7)
    plan = await client.bulk.count("retry", Q)
    await kill(client, 1)
    async for _ in client.bulk.run_batches(plan):
        break
    await kill(client, 3)
    result = await client.bulk.run(BulkPlan(plan.action, Q, plan.revision, plan.count))
    assert (result.changed, result.skipped) == (4, 3)
    assert await ids_in(client, TaskState.READY) == ids[3:7]


async def test_a_run_continues_across_a_leader_change(cluster: LocalCluster) -> None:
    client = cluster.client
    await submit(client, 12)
    plan = await client.bulk.count("cancel", Q)
    outages = []
    async for progress in client.bulk.run_batches(plan):
        outages.append(asyncio.ensure_future(cluster.lose_leader(1)))
        await asyncio.sleep(0.1)
        last = progress
    await asyncio.gather(*outages)
    assert (last.changed, last.skipped) == (12, 0)
    assert not cluster._server.state_machine.machine.state.queues["", "q"].arrivals
    assert (await client.queues.get("q")).cancelled_total == 12


async def test_each_condition_narrows_the_filter(cluster: LocalCluster) -> None:
    client = cluster.client
    (a,) = await submit(client, 1, type="mail", labels={"x": "1", "y": "2"})
    await kill(client, 1, "Größe: 100%")
    await cluster.advance(10)
    middle = int(cluster.now.timestamp() * 1_000)
    (b,) = await submit(client, 1, labels={"x": "1"})
    (c,) = await submit(client, 1, "other")
    await client.tasks.cancel(b)
    await client.tasks.cancel(c)
    for conditions, expected in [
        ({}, (a, b, c)),
        ({"queue": "other"}, (c,)),
        ({"type": "mail"}, (a,)),
        ({"labels": {"x": "1"}}, (a, b)),
        ({"labels": {"x": "1", "y": "2"}}, (a,)),
        ({"error": "GRÖSSE: 100%"}, (a,)),
        ({"states": [TaskState.DEAD, TaskState.READY]}, (a,)),
        ({"since_unix_ms": middle}, (b, c)),
        ({"until_unix_ms": middle}, (a,)),
        ({"ids": [c, a, a, "nonsense"]}, (a, c)),
        ({"ids": [c], "queue": "q"}, ()),
        ({"ids": []}, ()),
    ]:
        plan = await client.bulk.count("retry", TaskFilter(**conditions))
        assert (plan.sample, plan.count) == (expected, len(expected)), conditions
    async with Client(namespace="elsewhere") as stranger:
        assert (await stranger.bulk.count("retry", TaskFilter(ids=[a]))).count == 0


async def test_deleting_from_the_middle_keeps_the_retention_of_the_rest(
    cluster: LocalCluster,
) -> None:
    client = cluster.client
    specs = [
        TaskSpec("q", b"x" * 2_000, idempotency_key=f"k{n}", type="ab"[n % 5 == 0])
        for n in range(16)
    ]
    ids = [one.task_id for one in await client.tasks.submit_many(specs)]
    tasks = await client.tasks.claim(["q"], max_tasks=16)
    for task in [*tasks[14:7:-1], *tasks[:7]]:
        await client.tasks.complete(task, b"y" * 2_000)
    await client.tasks.fail(tasks[7], "boom", retryable=False)
    result = await client.bulk.run(await client.bulk.count("delete", TaskFilter(type="a")))
    assert result.changed == 12
    assert await ids_in(client) == ids[::5]
    check_state(cluster._server.state_machine.machine.state)
    again = await client.tasks.submit_many(specs[:2])
    assert [one.existed for one in again] == [True, False]
    await cluster.advance(minutes=11)
    assert await ids_in(client, TaskState.COMPLETED) == []


async def test_a_child_is_not_deleted_while_its_parent_needs_it(cluster: LocalCluster) -> None:
    client = cluster.client
    await submit(client, 1, "parents")
    (parent,) = await client.tasks.claim(["parents"])
    await client.tasks.submit_many(
        [TaskSpec("q", b"")], parent=Parent(parent.task_id, parent.fencing_token)
    )
    await client.tasks.complete((await client.tasks.claim(["q"]))[0], b"")
    plan = await client.bulk.count("delete", Q)
    assert (plan.count, plan.excluded) == (0, {"needed by a parent that has not completed": 1})
    await client.tasks.complete(parent, b"")
    assert (await client.bulk.run(await client.bulk.count("delete", TaskFilter()))).changed == 2


def orders(broken: set[int]) -> tuple[Agent, Any]:
    agent = Agent(queue="q")

    @agent.task()
    async def pay(ctx: Context, n: int) -> int:
        if n in broken:
            raise PermanentError(f"card {n} expired")
        return n

    @agent.workflow()
    def payment(n: int) -> Any:
        return pay.node(n)

    @agent.workflow()
    def order(n: int) -> Any:
        return payment.node(n)

    return agent, order


async def test_workflows_are_resumed_and_deleted(cluster: LocalCluster) -> None:
    client, broken = cluster.client, {1, 2, 3, 4, 5}
    agent, order = orders(broken)
    cluster.work(agent)
    for n in range(6):
        await client.workflows.start(order, n, workflow_id=f"o{n}", attributes={"n": n})
    await cluster.advance(1)
    assert (await client.bulk.count("retry", Q)).excluded == {"part of a workflow": 5}
    assert (await client.bulk.count("delete", Q)).count == 0
    where = WorkflowFilter(name="order", error="Card 2")
    assert (await client.bulk.count("retry", where)).sample == ("o2",)
    plan = await client.bulk.count("retry", WorkflowFilter())
    assert (plan.count, plan.excluded) == (5, {"part of a workflow": 5})
    broken.clear()
    plan = await client.bulk.count("retry", WorkflowFilter(attributes={"n": Between(0, 5)}))
    assert (await client.bulk.run(plan)).changed == 4
    await cluster.advance(1)
    failed = await client.workflows.list("order", WorkflowState.FAILED)
    assert [one.workflow_id for one in failed] == ["o5"]
    plan = await client.bulk.count("delete", WorkflowFilter())
    assert (plan.count, (await client.bulk.run(plan)).changed) == (12, 12)
    assert not (await client.workflows.start(order, 9, workflow_id="o0")).existed
    await cluster.advance(1)
    assert (await client.bulk.run(plan)).changed == 0
    assert len(await ids_in(client)) == 1


async def test_a_cancelled_parent_does_not_fail_because_of_its_child(cluster: LocalCluster) -> None:
    client, (_, order) = cluster.client, orders(set())
    for n in range(4):
        await client.workflows.start(order, n)
    await client.bulk.run(await client.bulk.count("cancel", WorkflowFilter()), reason="why")
    await cluster.advance(11)
    assert [one.state for one in await client.workflows.list()] == [WorkflowState.CANCELLED] * 8


async def test_a_large_batch_of_workflows_is_spread_over_entries(
    cluster: LocalCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(bulk, "_BATCH", 500)
    monkeypatch.setattr(queries, "_STEP_ROWS", 500)
    client = cluster.client
    definition = {"name": "w", "nodes": {"a": {"queue": "q"}}}
    await client.workflows.start(definition)
    await asyncio.gather(*[client.workflows.start("w") for _ in range(149)])
    plan = await client.bulk.count("cancel", WorkflowFilter())
    changed = [one.changed async for one in client.bulk.run_batches(plan)]
    assert changed[0] < changed[-1] == 150


async def test_a_workflow_that_cannot_be_resumed_does_not_stop_the_others(
    cluster: LocalCluster,
) -> None:
    client = cluster.client
    for queue in ("gone", "q"):
        definition = {"name": queue, "nodes": {"a": {"queue": queue}}}
        await client.workflows.start(definition, workflow_id=queue)
        await kill(client, 1, queue=queue)
    await client.queues.delete("gone")
    plan = await client.bulk.count("retry", WorkflowFilter())
    result = await client.bulk.run(plan)
    assert (result.changed, result.failed, result.skipped) == (1, 1, 0)
    assert [(one.id, one.reason) for one in result.failures] == [("gone", "WORKFLOW_ENDED")]
    with pytest.raises(CommandError, match="1 workflow could not be retried"):
        await Shell(client.endpoints).run("coord workflow bulk retry --all --yes")


async def test_bad_filters_are_refused(cluster: LocalCluster) -> None:
    count = cluster.client.bulk.count
    with pytest.raises(NotFoundError, match="q"):
        await count("cancel", Q)
    with pytest.raises(InvalidArgumentError, match="only to these states: dead, cancelled"):
        await count("retry", TaskFilter(states=[TaskState.READY]))
    with pytest.raises(InvalidArgumentError, match="revision"):
        await count("retry", TaskFilter(), revision=10**9)
    with pytest.raises(InvalidArgumentError, match="ids"):
        await count("retry", TaskFilter(ids=["t1"] * 1_001))
    with pytest.raises(TypeError, match="TaskState"):
        await count("delete", TaskFilter(states=[WorkflowState.FAILED]))
    with pytest.raises(TypeError, match="single string"):
        await count("delete", TaskFilter(ids="t1"))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arguments", "answer", "error"),
    [
        ("-q q", b"y\n", ""),
        ("-q q", b"\n", "not confirmed"),
        ("-q q", b"", "pass --yes"),
        ("--yes", b"", "either --queue or --all"),
        ("-q '' --yes", b"", "--queue must not be empty"),
        ("-q q --type '' --yes", b"", "--type must not be empty"),
        ("-q q --state done --yes", b"", "--state must be one of"),
        ("-q q --since 30 --yes", b"", "needs a unit"),
        ("-q q --since 1h --until 2h --yes", b"", "must be earlier"),
    ],
)
async def test_the_command_changes_nothing_without_a_clear_order(
    cluster: LocalCluster,
    monkeypatch: pytest.MonkeyPatch,
    arguments: str,
    answer: bytes,
    error: str,
) -> None:
    ids = await submit(cluster.client, 1)
    monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(answer)))
    run = Shell(cluster.client.endpoints).run(f"coord task bulk cancel {arguments}")
    if error:
        with pytest.raises(CommandError, match=error):
            await run
    else:
        assert await run == f"1 task to cancel: {ids[0]}\n1 task cancelled\n"
    assert await ids_in(cluster.client, TaskState.READY) == (ids if error else [])


async def test_the_guide(cluster: LocalCluster) -> None:
    client, page = cluster.client, Page("guides/history.md", "Retry or cancel many runs")
    shell = Shell(client.endpoints)
    await client.queues.pause("other")
    ids = await submit(client, 3, "emails", labels={"customer": "acme"})
    await kill(client, 3, "Connection refused", "emails")
    retry = page.block("bulk retry").splitlines()[0]
    assert await shell.run(retry.replace("--yes", "--dry-run")) == (
        "3 tasks to retry: t3, t4, t5\ndry run at revision 11: nothing was changed\n"
    )
    assert await ids_in(client, TaskState.DEAD) == ids
    printed = await shell.run(page.block("--yes -o json"))
    assert "3 tasks retried\n" in printed
    assert "3 tasks cancelled\n" in printed
    assert json.loads(printed[printed.index("{") : printed.rindex("}") + 1])["changed"] == 3


@pytest.mark.long
async def test_a_large_queue_is_changed_in_bounded_batches(monkeypatch) -> None:
    monkeypatch.setattr("coord.testing.cluster._MEMORY_BYTES", 4 << 30)  # the quota is a third
    count = int(os.environ.get("BULK_TASKS", "1000000"))
    async with LocalCluster() as cluster:
        client = cluster.client
        for _ in range(count // 1_000):
            await submit(client, 1_000)
        for action in ("cancel", "delete"):
            plan, before = await client.bulk.count(action, Q), 0
            async for progress in client.bulk.run_batches(plan):
                assert progress.changed - before <= 500
                before = progress.changed
            assert before == plan.count == count
        assert (await client.queues.get("q")).kept == 0
