"""The events that a queue publishes, and their causes."""

import asyncio
import contextlib

import pytest

from agentnode import (
    Agent,
    ApprovalRejectedError,
    Context,
    PermanentError,
    QueueEvent,
    Retry,
    WaitTimeoutError,
    approve,
    days,
    hours,
)
from agentnode.handler.adapters import ask_person
from coord.client import Budget
from coord.testing import crash_everywhere
from tests.support.deployments import check_state, checked_cluster
from tests.support.queue_events import published, story

agent = Agent(events_topic="events")


@agent.task()
async def pay(ctx: Context, timeout_ms: int | None = None) -> str:
    try:
        await ctx.approve("pay", "secret", timeout_ms=timeout_ms)
    except ApprovalRejectedError, WaitTimeoutError:
        return "no"
    return "yes"


@agent.task()
async def fail() -> None:
    raise PermanentError("secret")


@agent.task()
async def spend(ctx: Context, inside: int = 0) -> None:
    if inside:
        async with ctx.limit("usd", inside):
            pass


@agent.workflow()
def release():
    return spend.node().when(approve("ship", timeout=hours(1)).approved)


@pytest.fixture
async def cluster():
    async with checked_cluster() as running:
        running.work(agent, slots=50)
        await running.advance(1)
        yield running


@pytest.mark.parametrize("outcome", ["approved", "rejected"])
async def test_an_event_is_visible_as_soon_as_its_cause(cluster, outcome):
    handle = await pay.submit()
    request = await handle.wait_for_approval("pay")
    (pending,) = await published(cluster.client)
    assert pending == QueueEvent(
        id=pending.id,
        kind="approval.pending",
        unix_ms=pending.unix_ms,
        queue="default",
        task_id=handle.task_id,
        task_type="pay",
        name="pay",
        request_id=request.request_id,
    )
    for _ in range(2):
        await handle.decide("pay", approve=outcome == "approved", by="ann", reason="secret")
        _, decided = await published(cluster.client)
    assert (decided.kind, decided.outcome, decided.by) == ("approval.decided", outcome, "ann")
    assert decided.id != pending.id
    await handle.result()
    assert len(await story(cluster)) == 2
    assert "secret" not in repr(await cluster.client.topics.read("events"))


async def test_an_approval_expires_or_is_cancelled_without_a_worker():
    async with checked_cluster() as cluster:
        async with cluster.work(agent):
            await pay.submit(hours(1))
            cancelled = await pay.submit()
            await cluster.advance(1)
        check_state(cluster)
        await cluster.advance(hours=2)
        await cancelled.cancel()
        ends = ["approval.decided pay expired", "approval.decided pay cancelled"]
        assert await story(cluster) == ["approval.pending pay"] * 2 + ends


async def test_replays_and_failed_attempts_do_not_ask_again(cluster):
    app, failures = Agent(queue="q", events_topic="events"), []

    @app.task(retry=Retry(5))
    async def flaky(ctx: Context) -> None:
        async def other() -> None:
            for _ in range(3):
                await ctx.sleep(60_000)
            if len(failures) < 2:
                failures.append(len(failures) + 1)
                raise OSError("down")

        async with asyncio.TaskGroup() as group:
            group.create_task(ctx.approve("pay", 1))
            group.create_task(other())

    cluster.work(app)
    handle = await flaky.submit()
    await cluster.advance(hours=1)
    assert failures == [1, 2]
    assert await story(cluster) == ["approval.pending pay"]
    await handle.decide("pay")
    await handle.result()
    assert await story(cluster) == ["approval.pending pay", "approval.decided pay approved"]


@pytest.mark.slow
async def test_a_crash_at_any_point_loses_and_repeats_no_event():
    async def scenario(cluster):
        cluster.work(agent)
        handle = await pay.submit()
        await handle.wait_for_approval("pay")
        await handle.decide("pay")
        await handle.result()
        assert await story(cluster) == ["approval.pending pay", "approval.decided pay approved"]

    await crash_everywhere(scenario)


@pytest.mark.slow
async def test_an_approval_that_loses_a_race_is_cancelled_once(cluster):
    app = Agent(queue="q", events_topic="events")

    @app.task()
    async def impatient(ctx: Context) -> None:
        asking = asyncio.create_task(ctx.approve("pay", 1))
        await ctx.sleep(60_000)
        asking.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await asking
        for _ in range(3):
            await ctx.sleep(days(1))

    cluster.work(app)
    handle = await impatient.submit()
    await cluster.advance(hours=1)
    expected = ["approval.pending pay", "approval.decided pay cancelled"]
    assert await story(cluster) == expected
    await handle.result()
    assert await story(cluster) == expected


async def test_a_retry_and_a_fork_ask_again(cluster):
    handle, tasks = await pay.submit(), cluster.client.tasks
    await handle.wait_for_approval("pay")
    await handle.cancel()
    await tasks.retry(handle.task_id)
    await cluster.advance(1)
    fork = await tasks.fork(handle.task_id, after=1)
    await cluster.advance(1)
    events = await published(cluster.client)
    assert [one.outcome for one in events] == ["", "cancelled", "", ""]
    listed = {(one.task_id, one.request_id) for one in await tasks.approvals()}
    assert {(one.task_id, one.request_id) for one in events[2:]} == listed
    assert events[-1].task_id == fork.task_id


@pytest.mark.parametrize("count", [1, 3])
async def test_the_signal_of_an_adapter_is_an_approval(cluster, count):
    app, names = Agent(queue="q", events_topic="events"), ["a", "b", "c"][:count]

    @app.task()
    async def tools(ctx: Context) -> None:
        for name in names:
            ask_person(ctx, name)
        await asyncio.gather(*map(ctx.wait, names))
        await ctx.wait("plain")

    cluster.work(app)
    handle = await tools.submit()
    expected = [f"approval.pending {name}" for name in names]
    assert await story(cluster) == expected
    for read in cluster.client.tasks.get, cluster.client.tasks.explain:
        assert "$question" not in repr(await read(handle.task_id))
    await handle.signal("unrelated")
    for name in names:
        await handle.signal(name, True)
        expected.append(f"approval.decided {name} answered")
        assert len(await published(cluster.client)) == len(expected)
        assert await story(cluster) == expected


@pytest.mark.slow
@pytest.mark.parametrize(
    ("end", "expected"),
    [
        ("approve", ["approval.decided ship approved"]),
        ("reject", ["approval.decided ship rejected"]),
        ("cancel", ["approval.decided ship cancelled"]),
        ("wait", ["approval.decided ship expired", "run.dead"]),
    ],
)
async def test_a_workflow_publishes_to_the_queue_of_its_tasks(cluster, end, expected):
    handle = await release.start(id="r-1")
    assert await story(cluster) == ["approval.pending ship"]
    check_state(cluster)
    if end == "cancel":
        await handle.cancel()
    elif end != "wait":
        await cluster.client.workflows.decide("r-1", "ship", approve=end == "approve", by="ann")
    await cluster.advance(hours=2)
    assert (await story(cluster))[1:] == expected
    assert {(one.workflow_id, one.task_id) for one in await published(cluster.client)} == {
        ("r-1", "")
    }


async def test_a_workflow_without_tasks_uses_the_queue_of_its_child_or_parent(cluster):
    app = Agent(queue="q", events_topic="other")

    @app.task()
    async def pack() -> None: ...

    @app.workflow()
    def shipping():
        return pack.node()

    @app.workflow()
    def check():
        return approve("inner", timeout=hours(1), on_timeout="approve")

    @app.workflow()
    def outer():
        return shipping.node().when(check.node().facts["approved"] & approve("outer").approved)

    cluster.work(app)
    await cluster.advance(1)
    await outer.start()
    await cluster.advance(hours=2)
    assert sorted(await story(cluster, "other")) == [
        "approval.decided inner expired",
        "approval.pending inner",
        "approval.pending outer",
    ]
    assert await story(cluster) == []


async def test_each_death_is_published_whatever_its_cause(cluster):
    handle = await fail.submit()
    assert await story(cluster) == ["run.dead"]
    await cluster.client.tasks.retry(handle.task_id)
    await spend.options(delay_ms=hours(2), total_timeout_ms=hours(1)).submit()
    await (await spend.options(delay_ms=hours(2)).submit()).cancel()
    await cluster.advance(hours=3)
    assert [one.task_type for one in await published(cluster.client)] == ["fail", "fail", "spend"]


async def test_a_parked_run_is_published_once_however_many_workers_try_it(cluster):
    def version(amount):
        app = Agent(queue="q", events_topic="events")

        @app.task()
        async def job(ctx: Context) -> None:
            await ctx.approve("pay", amount)

        return app, job

    app, job = version(1)
    async with cluster.work(app):
        handle = await job.submit()
        await handle.wait_for_approval("pay")
    await handle.decide("pay")
    cluster.work(version(2)[0], workers=3)
    await cluster.advance(minutes=10)
    assert (await story(cluster))[2:] == ["run.parked"]
    check_state(cluster)
    cluster.work(app)  # a rollback
    await handle.result()
    assert len(await story(cluster)) == 3


async def test_a_budget_is_published_once_for_each_tenant_period_and_amount(cluster):
    limits = cluster.client.limits
    await limits.set("usd", budget=Budget(100, days(1)), by="tenant")

    async def submit(tenant, count):
        await spend.options(labels={"tenant": tenant}, limits={"usd": 30}).map([0] * count)
        await cluster.advance(1)
        return [one.key for one in await published(cluster.client)]

    assert await submit("ann", 3) == []  # 10 are left, and no task waits
    assert await submit("ann", 8) == ["ann"]
    assert await submit("bob", 4) == ["ann", "bob"]
    assert await submit("bob", 1) == ["ann", "bob"]
    check_state(cluster)
    await limits.set_key_budget("usd", "bob", 130)
    assert await submit("eve", 1) == ["ann", "bob", "bob"]
    await cluster.advance(days=1)
    assert await submit("eve", 1) == ["ann", "bob", "bob", "ann"]
    assert set(await story(cluster)) == {"budget.exhausted usd"}


@pytest.mark.parametrize("options", [{"limits": {"usd": 60}}, {}])
async def test_a_budget_without_keys_is_published_too(cluster, options):
    await cluster.client.limits.set("usd", budget=Budget(100))
    await spend.options(**options).map([0 if options else 60] * 3)
    assert await story(cluster) == ["budget.exhausted usd"]


async def test_only_the_queues_with_a_topic_publish(cluster):
    await pay.submit()
    await cluster.advance(1)
    await cluster.client.queues.configure("default", events_topic="")
    await cluster.client.queues.configure("other", events_topic="events")
    await fail.submit()
    await cluster.advance(1)
    await cluster.client.queues.delete("other")
    await cluster.client.queues.delete("default", force=True)
    assert await story(cluster) == ["approval.pending pay"]


@pytest.mark.slow
@pytest.mark.parametrize("half", [60, pytest.param(500, marks=pytest.mark.long)])
async def test_many_runs_each_get_their_events_in_order(cluster, half):
    app, seen = Agent(queue="q"), {}

    @app.subscribe("events", subscription="note")
    async def note(event: QueueEvent) -> None:
        seen.setdefault(event.task_id, []).append(event.outcome)

    cluster.work(app, slots=100)
    handles = await pay.map([hours(1)] * 2 * half)
    await cluster.advance(minutes=1)
    await cluster.lose_leader()
    await asyncio.gather(*[one.decide("pay") for one in handles[:half]])
    await cluster.advance(minutes=70)
    expected = [["", "approved"]] * half + [["", "expired"]] * half
    assert [seen[one.task_id] for one in handles] == expected
