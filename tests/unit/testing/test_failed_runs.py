"""Dead tasks and failed workflows stay retryable for 14 days, in spare capacity."""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from agentnode import Agent, Context, Node, PermanentError, days, hours
from coord.client import Client, CoordError, NotFoundError, RetentionPolicy, TaskSpec, TaskState
from coord.core.base.invariants import InvariantViolation
from coord.core.invariants import check_state
from coord.core.machine import Machine
from coord.core.state import State
from coord.core.tasks.extensions import Extensions
from coord.node.metrics.cluster import CLUSTER
from coord.testing import LocalCluster
from tests.support.core_rows import read_rows

agent = Agent(queue="jobs")
paid: list[str] = []
outage: set[str] = set()
LARGE = 1_200_000


async def pay(what: str, size: int = 1) -> str:
    paid.append(what)
    return "x" * size


def call_provider() -> None:
    if outage:
        raise PermanentError("the provider is down")


@agent.task(queue="helpers")
async def helper(ctx: Context, size: int) -> str:
    return await pay("helper", size)


@agent.workflow()
def errand(size: int) -> Node[str]:
    return helper.node(size)


@agent.task()
async def research(ctx: Context, size: int) -> int:
    notes = await ctx.step(pay, "step", size)
    handles = [await ctx.start(helper, size), await ctx.start(errand, size)]
    call_provider()
    return len(notes) + sum([len(await handle.result()) for handle in handles])


@agent.task()
async def prepare(ctx: Context, size: int) -> int:
    await ctx.board.set("plan", await pay("plan", size))
    return size


@agent.task()
async def publish(ctx: Context, size: int) -> int:
    call_provider()
    return len(await ctx.board.get("plan"))


@agent.workflow()
def report(size: int) -> Node[int]:
    return publish.node(prepare.node(size))


@agent.task()
async def await_review(ctx: Context) -> None:
    await ctx.step(pay, "review")
    await ctx.sleep(hours(1))


@agent.workflow()
def review() -> None:
    await_review.node()


@agent.workflow()
def campaign(size: int) -> Node[int]:
    review.node()
    return report.node(size)


@agent.task()
async def nightly(ctx: Context) -> None:
    await helper.options(idempotency_key="sync").submit(1)
    await errand.start(1, id="sync")
    call_provider()


def state_of(cluster: LocalCluster) -> State:
    return cluster._server.state_machine.state


def evictions(cluster: LocalCluster) -> dict[str, int]:
    (metric,) = [one for one in CLUSTER if one.name == "coord_failed_runs_evicted_total"]
    counts = metric.read(SimpleNamespace(state=state_of(cluster)))
    return {reason: count for (reason,), count in counts.items() if count}


@pytest.fixture
async def cluster() -> AsyncIterator[LocalCluster]:
    paid.clear()
    outage.add("provider")
    async with LocalCluster() as running:
        yield running
        check_state(state_of(running))


@pytest.fixture
def _restored_twin(monkeypatch: pytest.MonkeyPatch) -> None:
    """While runs are extended, a node restored before any entry must apply it in the same way."""
    apply = Machine.apply

    def checked(machine: Machine, batch: Any) -> Any:
        if not machine.state.task_tables.extensions.rows.size:
            return apply(machine, batch)
        twin = Machine.from_rows(read_rows(machine), machine.state.ctx.limits)
        apply(twin, batch)
        applied = apply(machine, batch)
        check_state(machine.state)
        assert twin.digest() == machine.digest()
        return applied

    monkeypatch.setattr(Machine, "apply", checked)


async def work_then_wait(cluster: LocalCluster, **time: float) -> None:
    async with cluster.work(agent):
        await cluster.advance(5)
    await cluster.advance(**time)


async def dead_tasks(client: Client, count: int, size: int = 1, **options: Any) -> list[str]:
    await client.tasks.submit_many([TaskSpec("q", bytes(size), **options)] * count)
    claimed = await client.tasks.claim(["q"], max_tasks=count)
    for task in claimed:
        await client.tasks.fail(task, "down", retryable=False)
    return [task.task_id for task in claimed]


async def still_dead(client: Client) -> list[str]:
    dead = await client.tasks.list(states=[TaskState.DEAD], limit=1_000)
    return [task.task_id for task in dead]


async def is_over_quota(call: Any) -> bool:
    try:
        await call
    except CoordError as error:
        return error.reason in {"QUOTA_EXCEEDED", "LIMIT_EXCEEDED"}
    return False


@pytest.mark.slow
async def test_a_retry_after_13_days_pays_for_nothing_again(cluster: LocalCluster) -> None:
    task, run = await research.submit(LARGE), await campaign.start(LARGE)
    await work_then_wait(cluster, days=13)
    before = list(paid)
    assert sorted(before) == ["helper", "helper", "plan", "review", "step"]
    outage.clear()
    await cluster.client.tasks.retry(task.task_id)
    await run.redrive()
    cluster.work(agent)
    assert (await task.result(), await run.result()) == (3 * LARGE, LARGE)
    assert paid == before
    assert not state_of(cluster).task_tables.extensions.rows.size


async def test_nothing_is_left_after_14_days(cluster: LocalCluster) -> None:
    await research.submit(2_000)
    await campaign.start(2_000)
    await work_then_wait(cluster, days=14, minutes=1)
    state = state_of(cluster)
    assert (len(state.tasks), len(state.parts["workflows"].workflows)) == (0, 0)
    assert (state.ctx.refs.size, evictions(cluster)) == (0, {})


async def test_explicit_retention_and_cancelled_runs_are_not_extended(
    cluster: LocalCluster,
) -> None:
    await dead_tasks(cluster.client, 1, retention_ms=3_600_000)
    await campaign.start(1, retention_ms=days(1))
    await (await report.start(1)).cancel()
    await (await research.submit(1)).cancel()
    await work_then_wait(cluster, hours=25)
    state = state_of(cluster)
    assert (len(state.tasks), len(state.parts["workflows"].workflows)) == (0, 0)


@pytest.mark.slow
@pytest.mark.usefixtures("_restored_twin")
async def test_ids_of_a_failed_runs_children_can_be_reused_after_a_day(
    cluster: LocalCluster,
) -> None:
    for day in (1, 2):
        await campaign.start(1, id="daily")
        await nightly.submit()
        await work_then_wait(cluster, hours=25 if day == 1 else 0)
        assert (paid.count("plan"), paid.count("helper")) == (1, 2 * day)
    names = {name for (_, name), _ in state_of(cluster).parts["workflows"].by_name.items()}
    assert names == {"daily", "daily/report", "daily/review", "sync"}
    assert set(evictions(cluster)) == {"id_reused"}


async def test_a_failed_workflow_blocks_an_ordered_key_for_one_day(cluster: LocalCluster) -> None:
    tasks = cluster.client.tasks
    key: Any = {"concurrency_key": "ann", "concurrency_strategy": "ordered_blocking"}
    await cluster.client.workflows.start({"name": "w", "nodes": {"a": {"queue": "q", **key}}})
    (first,) = await tasks.claim(["q"])
    await tasks.fail(first, "down", retryable=False)
    await tasks.submit("q", **key)
    await cluster.advance(hours=23)
    assert not await tasks.claim(["q"])
    await cluster.advance(hours=2)
    assert await tasks.claim(["q"])
    assert await still_dead(cluster.client) == [first.task_id]


@pytest.mark.parametrize("scope", ["queue", "namespace"])
@pytest.mark.parametrize(("unit", "limit"), [("tasks", 4), ("bytes", 45_000)])
async def test_a_quota_evicts_only_what_it_needs(
    cluster: LocalCluster, scope: str, unit: str, limit: int
) -> None:
    client, spec = cluster.client, TaskSpec("q", bytes(10_000))
    if scope == "queue":
        await client.queues.configure("q", **{f"quota_{unit}": limit})
    else:
        await client.cluster.set_namespace_quota("", **{f"limit_{unit}": limit})
    dead = await dead_tasks(client, 4, 10_000)
    await cluster.advance(minutes=59)
    assert await is_over_quota(client.tasks.submit_many([spec]))
    await cluster.advance(minutes=2)
    queue = await client.queues.get("q")
    assert (queue.full_by, queue.evictable_tasks, queue.evictable_bytes) == (
        "",
        4,
        queue.size_bytes,
    )
    assert await is_over_quota(client.tasks.submit_many([spec] * 5))
    assert await still_dead(client) == dead
    await client.tasks.submit_many([spec] * 3)
    assert (await still_dead(client), evictions(cluster)) == (dead[3:], {scope: 3})
    await client.tasks.retry(dead[3])
    assert await is_over_quota(client.tasks.submit_many([spec]))


async def test_one_submit_can_evict_a_thousand_tasks(cluster: LocalCluster) -> None:
    client = cluster.client
    await client.queues.configure("q", quota_tasks=1_000)
    await client.tasks.submit_many([TaskSpec("q", total_timeout_ms=1_000)] * 1_000)
    await cluster.advance(hours=2)
    await client.tasks.submit_many([TaskSpec("q")] * 1_000)
    assert await is_over_quota(client.tasks.submit("q"))
    await cluster.advance(1)
    assert evictions(cluster) == {"queue": 1_000}


async def test_results_outlast_old_dead_tasks(cluster: LocalCluster) -> None:
    client = cluster.client
    await client.queues.configure("q", quota_tasks=2, policy=RetentionPolicy.DROP_RESULTS_OLDEST)
    await dead_tasks(client, 1)
    await cluster.advance(hours=2)
    await client.tasks.submit("q")
    (done,) = await client.tasks.claim(["q"])
    await client.tasks.complete(done, b"result")
    await client.tasks.submit("q")
    assert (await client.tasks.get(done.task_id)).result == b"result"
    assert await still_dead(client) == []


@pytest.mark.slow
@pytest.mark.usefixtures("_restored_twin")
async def test_children_in_a_full_queue_are_evicted_with_their_parent(
    cluster: LocalCluster,
) -> None:
    client, ctx = cluster.client, state_of(cluster).ctx
    await client.queues.configure("helpers", quota_tasks=4)
    unrelated = await dead_tasks(client, 1)
    retried, evicted = await research.submit(1), await research.submit(1)
    await work_then_wait(cluster)
    ctx.limits = replace(ctx.limits, max_expiries_per_batch=2, max_workflow_steps=1)
    await cluster.advance(hours=25)
    await client.tasks.retry(retried.task_id)
    await cluster.advance(1)
    await client.tasks.submit_many([TaskSpec("helpers")] * 2)
    await cluster.advance(1)
    assert await is_over_quota(client.tasks.submit("helpers"))
    with pytest.raises(NotFoundError):
        await client.tasks.get(evicted.task_id)
    assert (await client.queues.get("helpers")).kept == 4
    assert (await still_dead(client), evictions(cluster)) == (unrelated, {"queue": 1})


async def test_blobs_and_boards_make_room_in_a_namespace(cluster: LocalCluster) -> None:
    client = cluster.client
    await research.submit(LARGE)
    await report.start(LARGE)
    await work_then_wait(cluster, hours=25)
    await client.cluster.set_namespace_quota("", limit_bytes=LARGE)
    assert (await client.cluster.namespace_quota("")).bytes == 0
    await client.topics.publish("news", bytes(500_000))
    await cluster.advance(1)
    assert evictions(cluster) == {"namespace": 2}


@pytest.mark.parametrize(
    ("resource", "count", "size"), [("memory", 380, 900), ("disk", 20, 40_000)]
)
async def test_a_cluster_quota_evicts_before_it_rejects(
    cluster: LocalCluster, resource: str, count: int, size: int
) -> None:
    client = cluster.client
    await client.tasks.submit_many([TaskSpec("q", bytes(size), total_timeout_ms=1_000)] * count)
    await cluster.advance(hours=2)
    dead = await still_dead(client)
    set_quota = client.cluster.set_quota if resource == "memory" else client.cluster.set_disk_quota
    await set_quota(1 << 20)
    batch = [TaskSpec("new", bytes(size))] * (count // 4)
    for _ in range(3):
        await client.tasks.submit_many(batch)
    await cluster.advance(1)
    left = await still_dead(client)
    assert 0 < len(left) < count // 2
    assert (left, evictions(cluster)) == (dead[-len(left) :], {resource: count - len(left)})
    assert [await is_over_quota(client.tasks.submit_many(batch)) for _ in range(6)][-1]
    assert await still_dead(client) == []


async def test_limits_on_counts_evict(cluster: LocalCluster) -> None:
    client, ctx = cluster.client, state_of(cluster).ctx
    await report.start(1)
    await dead_tasks(client, 7)
    await work_then_wait(cluster, hours=25)
    ctx.limits = replace(ctx.limits, max_tasks=10, max_workflows=1)
    await report.start(1)
    assert await is_over_quota(report.start(1))
    await client.tasks.submit_many([TaskSpec("q")] * 8)
    assert evictions(cluster) == {"workflow_count": 1, "task_count": 7}


@pytest.mark.usefixtures("_restored_twin")
async def test_a_failed_run_does_not_use_up_the_limit_on_definitions(cluster: LocalCluster) -> None:
    workflows, ctx = cluster.client.workflows, state_of(cluster).ctx
    run = await report.start(1)
    await work_then_wait(cluster, hours=25)
    ctx.limits = replace(ctx.limits, max_definitions=1)
    other = {"name": "other", "nodes": {"a": {"queue": "q"}}}
    assert await is_over_quota(workflows.put(other))
    await workflows.delete_definition((await workflows.get_definition("report")).digest)
    await workflows.put(other)
    assert await is_over_quota(report.start(1))
    outage.clear()
    await run.redrive()
    cluster.work(agent)
    assert await run.result() == 1


async def test_old_failed_runs_do_not_block_the_deletion_of_queues(cluster: LocalCluster) -> None:
    await research.submit(1)
    await report.start(1)
    await work_then_wait(cluster, hours=25)
    assert [await cluster.client.queues.delete(name) for name in ("helpers", "jobs")] == [2, 3]


async def test_the_invariants_catch_a_retried_task_that_stays_evictable(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(Extensions, "retried", lambda *_: None)
    async with LocalCluster() as cluster:
        (dead,) = await dead_tasks(cluster.client, 1)
        await cluster.advance(hours=2)
        await cluster.client.tasks.retry(dead)
        with pytest.raises(InvariantViolation, match="only a finished run"):
            check_state(state_of(cluster))
