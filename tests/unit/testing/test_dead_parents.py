"""The children of `ctx.call` pause while their parent is dead."""

import asyncio
import contextlib
import weakref
from types import SimpleNamespace

import pytest

from agentnode import Agent, Concurrency, Context, PermanentError, TaskContext, key, minutes
from coord.client import TaskFailedError, TaskState
from tests.support.deployments import check_state, checked_cluster

pytestmark = pytest.mark.slow


class Log(list):
    """Steps reach it through a weak reference, so it is no part of their data."""


def application(**options):  # noqa: C901
    """`plan` dies after a minute. A hotel is booked after two, unless it is paused."""
    agent, log = Agent(queue="q"), Log()
    outside = weakref.ref(log)

    async def note(what: str, seconds: int = 0) -> None:
        await asyncio.sleep(seconds)
        outside().append(what)

    @agent.task()
    async def undo(what: str) -> None:
        await note(what)

    @agent.task(**options)
    async def hotel(ctx: Context, shape: str, city: str = "rome") -> None:
        if shape == "running":
            await ctx.step(note, "searched", 120)
        elif shape == "lock":
            async with ctx.lock("l"):
                await ctx.sleep(minutes(2))
        elif shape == "queued for a lock":
            async with ctx.lock("l"):
                pass
        elif shape == "cleanup":
            await ctx.on_exit(undo, "undone")
            await ctx.sleep(minutes(2))
        elif shape != "now":
            await ctx.sleep(minutes(2), keep_concurrency=True)
        await ctx.once(note, shape if shape == "now" else "booked", key="book")

    @agent.task()
    async def agency(ctx: Context, shape: str) -> None:
        if shape == "late":
            await ctx.step(asyncio.sleep, 120)
        await (await ctx.start(hotel, "sleeping")).result()

    @agent.workflow(concurrency=Concurrency(key=key("city"), limit=1))
    def stay(shape: str, city: str):
        return hotel.node(shape)

    @agent.workflow()
    def tour(shapes: list[str]):
        return stay.node("sleeping", "rome")

    @agent.task(total_timeout_ms=minutes(1), retention_ms=minutes(60))
    async def plan(ctx: Context, target: str, shape: str) -> None:
        if target == "agency":
            await ctx.call(agency, shape)
        elif target == "workflow":
            await ctx.call(stay, shape, "rome")
        elif target == "nested workflow":
            await ctx.call(tour, [])
        elif target == "start":
            await (await ctx.start(hotel, shape)).result()
        elif target == "under a lock":
            async with ctx.lock("l"):
                await ctx.call(hotel, shape)
        else:
            await ctx.call(hotel, shape)

    @agent.task()
    async def trip(ctx: Context, then: str) -> None:
        await ctx.on_exit(undo, "trip undone")
        with contextlib.suppress(TaskFailedError):
            await ctx.call(plan, "hotel", "cleanup")
        if then == "wait":
            await ctx.wait("never")

    return SimpleNamespace(agent=agent, log=log, hotel=hotel, stay=stay, plan=plan, trip=trip)


async def dead(cluster, app, target="hotel", shape="sleeping"):
    cluster.work(app.agent)
    handle = await app.plan.submit(target, shape)
    await cluster.advance(minutes=10)
    assert await handle.status() is TaskState.DEAD
    check_state(cluster)
    return handle


async def hotels(cluster):
    return [one for one in await cluster.client.tasks.list("q") if one.type.endswith("hotel")]


SHAPES = [
    ("hotel", "sleeping"),
    ("hotel", "running"),
    ("hotel", "lock"),
    ("agency", "early"),
    ("agency", "late"),
    ("workflow", "sleeping"),
    ("workflow", "running"),
    ("nested workflow", "sleeping"),
    ("under a lock", "sleeping"),
]


@pytest.mark.parametrize(("target", "shape"), SHAPES)
async def test_running_steps_finish_and_a_retry_resumes_the_rest(target, shape):
    app = application()
    async with checked_cluster() as cluster:
        handle = await dead(cluster, app, target, shape)
        searched = ["searched"] if shape == "running" else []
        assert app.log == searched
        for one in await hotels(cluster):
            assert (one.state, one.paused_by) == (TaskState.SUSPENDED, handle.task_id)
            why = await cluster.client.tasks.explain(one.task_id)
            assert why.reasons[:2] == ("PAUSED", "ORPHANED")
            assert f"its caller {handle.task_id} is dead" in why.summary
        assert "HAS_ORPHANS" in (await cluster.client.tasks.explain(handle.task_id)).reasons
        for _ in range(3 if shape == "late" else 1):  # that hotel has yet to sleep
            await cluster.client.tasks.retry(handle.task_id)
            await cluster.advance(minutes=1.5)
            if await handle.status() is TaskState.COMPLETED:
                break
        assert (await handle.status(), app.log) == (TaskState.COMPLETED, [*searched, "booked"])


@pytest.mark.parametrize("target", ["hotel", "agency", "nested workflow"])
@pytest.mark.parametrize("end", ["cancel", "purge"])
async def test_the_children_end_with_their_parent(target, end):
    app = application()
    async with checked_cluster() as cluster:
        handle = await dead(cluster, app, target)
        await (handle.cancel() if end == "cancel" else cluster.advance(minutes=55))
        await cluster.advance(minutes=1)
        assert [one.state for one in await hotels(cluster)] == [TaskState.CANCELLED]
        assert app.log == []


async def test_a_started_child_continues():
    app = application()
    async with checked_cluster() as cluster:
        await dead(cluster, app, "start")
        assert app.log == ["booked"]


async def test_a_failed_sibling_pauses_the_child_of_a_thread_and_can_be_retried_alone():
    agent, tries = Agent(queue="q"), []

    @agent.task()
    async def flight() -> None:
        tries.append("flight")
        if len(tries) == 1:
            raise PermanentError("sold out")

    @agent.task()
    def hotel(ctx: TaskContext) -> None:
        ctx.sleep(minutes(2))
        tries.append("hotel")

    @agent.task()
    async def plan(ctx: Context) -> None:
        await asyncio.gather(ctx.call(hotel), ctx.call(flight))

    async with checked_cluster() as cluster:
        cluster.work(agent)
        await plan.submit()
        await cluster.advance(minutes=5)
        failed = await cluster.client.tasks.list("q", states=[TaskState.DEAD])
        await cluster.client.tasks.retry(
            next(one.task_id for one in failed if "flight" in one.type)
        )
        await cluster.advance(minutes=5)
        assert tries == ["flight", "flight"]


@pytest.mark.parametrize("strategy", [None, "ordered", "cancel_newest", "replace"])
async def test_a_paused_child_has_no_concurrency_key(strategy):
    chosen = {"strategy": strategy} if strategy else {}
    app = application(concurrency=Concurrency(key=key("city"), limit=1, **chosen))
    async with checked_cluster() as cluster:
        handle = await dead(cluster, app)
        other = await app.hotel.submit("running")
        await cluster.advance(1)
        await cluster.client.tasks.retry(handle.task_id)
        await cluster.advance(30)
        assert (await other.status(), app.log) == (TaskState.CLAIMED, [])
        await cluster.advance(minutes=5)  # the parent dies again
        await cluster.client.tasks.retry(handle.task_id)
        await cluster.advance(10)
        assert (await handle.status(), app.log) == (
            TaskState.COMPLETED,
            ["searched", *["booked"] * 2],
        )


@pytest.mark.parametrize("strategy", [None, "ordered"])
@pytest.mark.parametrize("depth", [0, 1])
async def test_a_child_does_not_resume_before_its_caller_has_its_key_again(depth, strategy):
    agent, log = Agent(queue="q"), []

    @agent.task()
    async def deposit(ctx: Context, name: str) -> None:
        await ctx.sleep(minutes(2))
        log.append(name)

    @agent.task(concurrency=Concurrency(key=key("account"), strategy=strategy))
    async def transfer(ctx: Context, account: str, name: str) -> None:
        await ctx.call(deposit, name)

    @agent.task()
    async def batch(ctx: Context, account: str, name: str) -> None:
        await ctx.call(transfer, account, name)

    async with checked_cluster() as cluster:
        cluster.work(agent)
        root = (transfer, batch)[depth].options(total_timeout_ms=minutes(1))
        handle = await root.submit("a", "first")
        await cluster.advance(minutes=5)
        await transfer.submit("a", "second")
        await cluster.advance(90)
        await cluster.client.tasks.retry(handle.task_id)
        await cluster.advance(40)
        if strategy is None:  # the exclusive key has had another holder
            (parked,) = [one for one in await cluster.client.tasks.list("q") if one.parked]
            assert (parked.spec.type, log) == ("transfer", ["second"])
            await cluster.client.tasks.resolve(parked.task_id, keep=True)
            await cluster.advance(5)
        assert (await handle.status(), log) == (TaskState.COMPLETED, ["second", "first"])


async def test_a_paused_child_blocks_a_key_that_a_dead_task_would_block():
    app = application(
        concurrency=Concurrency(key=key("city"), limit=1, strategy="ordered_blocking")
    )
    async with checked_cluster() as cluster:
        handle = await dead(cluster, app)
        await app.hotel.submit("now")
        await cluster.advance(10)
        assert app.log == []
        await handle.cancel()
        await cluster.advance(10)
        assert app.log == ["now"]


@pytest.mark.parametrize("target", ["workflow", "nested workflow"])
async def test_a_paused_workflow_gives_up_its_key_and_waits_for_it_again(target):
    app = application()
    async with checked_cluster() as cluster:
        handle = await dead(cluster, app, target)
        await app.stay.start("running", "rome")
        await cluster.advance(90)
        await cluster.client.tasks.retry(handle.task_id)
        await cluster.advance(10)
        assert app.log == []
        check_state(cluster)
        await cluster.advance(30)
        assert (await handle.status(), app.log) == (
            TaskState.COMPLETED,
            ["searched", *["booked"] * 2],
        )


async def test_a_workflow_keeps_its_key_until_its_running_steps_have_finished():
    app = application()
    async with checked_cluster() as cluster:
        cluster.work(app.agent)
        await app.plan.submit("workflow", "running")
        await cluster.advance(90)
        await app.stay.start("now", "rome")
        await cluster.advance(60)
        assert app.log == ["searched", "now"]


async def test_a_paused_child_leaves_the_queue_of_a_lock_and_returns_to_it():
    app = application()
    async with checked_cluster() as cluster:
        async with cluster.client.locks.lock("l"):
            handle = await dead(cluster, app, shape="queued for a lock")
        async with cluster.client.locks.lock("l", wait_ms=0):
            await cluster.client.tasks.retry(handle.task_id)
            await cluster.advance(10)
            assert app.log == []
        await cluster.advance(10)
        assert app.log == ["booked"]


@pytest.mark.parametrize(("target", "shape"), [("hotel", "lock"), ("under a lock", "sleeping")])
async def test_a_child_does_not_continue_under_a_lock_that_was_lost(target, shape):
    app = application()
    async with checked_cluster() as cluster:
        cluster.work(app.agent)
        handle = await app.plan.submit(target, shape)
        await cluster.advance(65)
        async with cluster.client.locks.lock("l", wait_ms=0):
            await cluster.advance(minutes=5)
            await cluster.client.tasks.retry(handle.task_id)
            await cluster.advance(30)
        assert app.log == []
        if target == "under a lock":
            (child,) = await hotels(cluster)
            why = await cluster.client.tasks.explain(child.task_id)
            assert f"until its caller {handle.task_id} has its lock or key again" in why.summary


async def test_no_cleanup_starts_until_the_parent_ends():
    app = application()
    async with checked_cluster() as cluster:
        handle = await dead(cluster, app, shape="cleanup")
        assert app.log == []
        await handle.cancel()
        await cluster.advance(1)
        assert app.log == ["undone"]


@pytest.mark.parametrize("then", ["return", "wait"])
async def test_the_cleanup_of_a_caller_does_not_wait_for_a_paused_child(then):
    app = application()
    async with checked_cluster() as cluster:
        cluster.work(app.agent)
        handle = await app.trip.submit(then)
        await cluster.advance(minutes=5)
        if then == "wait":
            await handle.cancel()
            await cluster.advance(1)
        assert app.log == ["undone"] * (then == "wait") + ["trip undone"]


async def test_an_operator_can_neither_resume_the_child_nor_lose_its_own_pause():
    app = application()
    async with checked_cluster() as cluster:
        handle, tasks = await dead(cluster, app), cluster.client.tasks
        (child,) = await hotels(cluster)
        await tasks.resume(child.task_id)
        await tasks.pause(child.task_id)
        await tasks.retry(handle.task_id)
        await cluster.advance(10)
        assert app.log == []
        await tasks.resume(child.task_id)
        await cluster.advance(10)
        assert app.log == ["booked"]
