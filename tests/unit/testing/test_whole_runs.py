"""Locks wait for called children, turns wait for cleanups, and a dead run can clean up."""

import asyncio
import contextlib
from datetime import timedelta

import pytest

from agentnode import Agent, Context, PermanentError, TaskContext, TaskFailedError
from coord.client import Client, CoordError, NotFoundError
from coord.core.invariants import check_state
from coord.testing import LocalCluster
from tests.support.doctor import findings_of, has
from tests.support.pages import Shell

pytestmark = pytest.mark.slow
agent, ledger = Agent(), []


async def note(text: str) -> None:
    ledger.append(text)


@agent.task()
async def work(ctx: Context, text: str, seconds: int) -> None:
    await ctx.sleep(seconds * 1_000)
    await ctx.step(note, text)


@agent.task()
async def busy(text: str, seconds: int) -> None:
    """It makes no durable call, so it continues even if its parent dies."""
    await asyncio.sleep(seconds)
    await note(text)


@agent.task()
async def fail(ctx: Context) -> None:
    await ctx.sleep(1_000)
    raise PermanentError("no capacity")


@agent.task()
async def holder(ctx: Context, text: str = "next", shared: bool = False) -> None:
    async with ctx.lock("a", shared=shared):
        await ctx.step(note, text)


@agent.workflow()
def flow(text: str) -> None:
    work.node(text, 60)


@agent.task()
async def child(ctx: Context, kind: str) -> None:
    if kind == "dies":
        await asyncio.gather(ctx.call(work, "child", 60), ctx.call(fail))
    elif kind == "workflow":
        await ctx.call(flow, "child")
    elif kind == "starts":
        await ctx.start(work, "child", 60)
    elif kind.startswith("cleans"):
        await ctx.on_exit(work.options(delay_ms=400_000 * ("late" in kind)), "child", 60)
    elif kind.startswith("asks"):
        await ctx.sleep(20_000 if "late" in kind else 1)
        await ctx.call(holder, "child")
    elif kind in ("runs", "stuck"):
        await ctx.call(busy, "child", 900 if kind == "stuck" else 60)
    else:
        await ctx.call(work, "child", 60)


@agent.task()
async def parent(ctx: Context, kind: str, then: str = "dies") -> None:
    with contextlib.suppress(*[TaskFailedError] * (then != "dies")):
        async with ctx.lock("a"):
            await asyncio.gather(ctx.call(child, kind), ctx.call(fail))
    if then in ("writes", "reads"):
        async with ctx.lock("a", shared=then == "reads", wait_ms=0):
            await ctx.step(note, "parent")


@agent.task()
async def branches(ctx: Context) -> None:
    async def first() -> None:
        async with ctx.lock("a", key="first"):
            with contextlib.suppress(TaskFailedError):
                await asyncio.gather(ctx.call(work, "child", 60), ctx.call(fail))

    async def second() -> None:
        await ctx.sleep(800)
        async with ctx.lock("a", key="second"):
            await ctx.step(note, "parent")

    await asyncio.gather(first(), second(), ctx.call(work, "outside", 90))


@agent.task(total_timeout_ms=40_000)
def plain(ctx: TaskContext, starts: bool = False) -> None:
    with ctx.lock("a"):
        (ctx.start if starts else ctx.call)(busy, "child", 60)


@agent.task()
async def rent(ctx: Context, name: str, then: str = "", seconds: int = 60, delay: int = 0) -> None:
    await ctx.step(note, name)
    await ctx.on_exit(work.options(delay_ms=delay * 1_000), f"{name} cleaned", seconds)
    if then == "dies":
        await asyncio.gather(ctx.call(work, "child", 90_000), ctx.call(fail))
    await ctx.sleep(90_000_000 if then == "stays" else 1_000)


@agent.task()
async def delegate(ctx: Context, name: str) -> None:
    await ctx.call(rent, name, "stays")


@agent.task()
async def keyed_cleanup(ctx: Context) -> None:
    await ctx.call(keyed(work), "cleaned", 1)


@agent.task()
async def needs_own_key(ctx: Context) -> None:
    await ctx.on_exit(keyed_cleanup)
    await ctx.start(keyed(work), "child", 1)


@agent.workflow(concurrency=1)
def study(name: str) -> None:
    rent.options(clean_up_after_ms=0).node(name, "dies")


@agent.workflow(concurrency=1)
def impatient(name: str) -> None:
    rent.options(schedule_to_start_timeout_ms=20_000).node(name)


def keyed(task, strategy="queue", **options):
    return task.options(concurrency_key="k", concurrency_strategy=strategy, **options)


@contextlib.asynccontextmanager
async def running(*others):
    ledger.clear()
    async with LocalCluster() as cluster:
        for one in agent, *others:
            cluster.work(one)
        yield cluster


async def after(cluster, seconds):
    """Return the ledger after some time, and have the cluster continue from a snapshot."""
    await cluster.advance(seconds)
    await cluster.client.kv.put("now", b"")  # so that the snapshot has the present time
    machine = cluster._server.state_machine
    check_state(machine.state)
    machine.restore(list(iter(machine.begin_snapshot().next_chunk, None)))
    return ledger


async def contended(cluster, submit):
    first = await submit
    await cluster.advance(0.5)
    second = await holder.submit(shared=True)
    await after(cluster, 10)
    return first.task_id, second.task_id


async def summary(cluster, task_id):
    return (await cluster.client.tasks.explain(task_id)).summary


WAITS, PASSES = ["child", "next"], ["next", "child"]


@pytest.mark.parametrize(
    ("task", "arguments", "order"),
    [
        *[(parent, [kind], WAITS) for kind in ("runs", "cleans")],
        (parent, ["starts"], PASSES),
        *[(parent, [kind], ["next"]) for kind in ("works", "workflow", "cleans late")],
        *[(parent, [kind, "returns"], WAITS) for kind in ("works", "workflow", "asks")],
        (parent, ["asks late", "returns"], PASSES),
        (parent, ["dies", "returns"], ["next"]),
        *[(parent, ["works", then], ["parent", *WAITS]) for then in ("writes", "reads")],
        (branches, [], ["parent", *WAITS, "outside"]),
        (plain, [False], WAITS),
        (plain, [True], PASSES),
    ],
)
async def test_what_a_lock_waits_for(task, arguments, order):
    async with running() as cluster:
        await contended(cluster, task.submit(*arguments))
        assert await after(cluster, 90) == order
        assert not await cluster.client.locks.list()


async def test_a_parent_that_has_caught_the_error_can_be_replayed():
    other = Agent(queue="other")

    @other.task()
    async def catching(ctx: Context) -> None:
        with contextlib.suppress(TaskFailedError):
            async with ctx.lock("a"):
                await asyncio.gather(ctx.call(work, "child", 60), ctx.call(fail))
        for seconds in 30, 45:
            await ctx.sleep(seconds * 1_000)
            await ctx.step(note, "parent")

    async with running(other) as cluster:
        await contended(cluster, catching.submit())
        assert await after(cluster, 90) == ["parent", *WAITS, "parent"]


async def test_a_retried_parent_collects_its_child_under_the_lock():
    async with running() as cluster:
        first, _ = await contended(cluster, plain.submit())
        await after(cluster, 35)
        await cluster.client.tasks.retry(first)
        assert await after(cluster, 400) == WAITS
        task = await cluster.client.tasks.get(first)
        assert (task.state.name, task.stop_error) == ("COMPLETED", "")


@pytest.mark.parametrize("then", ["dies", "returns", "writes"])
@pytest.mark.parametrize("forced", [False, True])
async def test_the_wait_of_a_lock_ends(then, forced):
    async with running() as cluster:
        first, second = await contended(cluster, parent.submit("stuck", then))
        for one in first, second:
            assert "keeps lock 'a' until its descendant" in await summary(cluster, one)
        assert "next" not in await after(cluster, 280)
        if forced:
            token = (await cluster.client.locks.list())[0].fencing_token
            await Shell(cluster.client.endpoints).run(f"coord lock release a --token {token}")
        assert (await after(cluster, 15))[-1] == "next"
        assert ("after five minutes" in await summary(cluster, first)) != forced


IN_TURN = ["a", "a cleaned", "b", "b cleaned"]


@pytest.mark.parametrize(
    "strategy", ["queue", "ordered", "cancel_newest", "cancel_oldest", "replace"]
)
async def test_a_key_waits_for_cleanups(strategy):
    async with running() as cluster:
        first = await keyed(rent, strategy).submit("a", delay=10)
        await after(cluster, 5)
        second = await keyed(rent, strategy).submit("b")
        assert f"cleanups of {first.task_id}" in await summary(cluster, second.task_id)
        assert "keeps its concurrency key" in await summary(cluster, first.task_id)
        assert await after(cluster, 140) == IN_TURN


async def test_a_key_waits_for_the_cleanups_of_a_cancelled_child():
    async with running() as cluster:
        first = await keyed(delegate).submit("a")
        await after(cluster, 5)
        await first.cancel()
        await keyed(rent).submit("b")
        assert await after(cluster, 140) == IN_TURN


async def test_the_key_of_a_workflow_waits():
    async with running() as cluster:
        for name in "ab":
            await study.start(name)
        await after(cluster, 5)
        assert await after(cluster, 140) == IN_TURN


@pytest.mark.parametrize("overlap", ["skip", "queue", "cancel"])
async def test_a_schedule_waits_for_cleanups(overlap):
    scheduled = Agent(queue="scheduled")

    @scheduled.schedule(name="nightly", every_ms=timedelta(minutes=1), overlap=overlap)
    async def nightly(ctx: Context) -> None:
        await ctx.step(note, "run")
        await ctx.on_exit(work, "cleaned", 80)

    async with running(scheduled) as cluster:
        assert await after(cluster, 130) == ["run"]
        _, second = await cluster.client.tasks.list("scheduled")
        assert "waits for the cleanups" in await summary(cluster, second.task_id)
        assert await after(cluster, 20) == ["run", "cleaned", "run"]


async def test_the_wait_of_a_key_ends_and_timeouts_keep_counting():
    async with running() as cluster:
        first = await keyed(rent).submit("a", seconds=900)
        await after(cluster, 5)
        await keyed(rent, schedule_to_start_timeout_ms=60_000).submit("impatient")
        await keyed(rent).submit("b")
        assert await after(cluster, 290) == ["a"]
        assert await after(cluster, 10) == ["a", "b"]
        assert "after five minutes" in await summary(cluster, first.task_id)


@pytest.mark.parametrize(
    ("arguments", "after_ms", "waits"),
    [
        ({"delay": 301}, None, False),
        *[({"then": "dies"}, ms, ms == 60_000) for ms in (None, 60_000, 301_000)],
    ],
)
async def test_a_key_ignores_distant_cleanups(arguments, after_ms, waits):
    async with running() as cluster:
        await keyed(rent, "ordered", clean_up_after_ms=after_ms).submit("a", **arguments)
        await keyed(rent, "ordered").submit("b")
        assert ("b" in await after(cluster, 5)) != waits


async def test_a_key_is_not_kept_from_the_work_that_it_waits_for():
    async with running() as cluster:
        await keyed(needs_own_key).submit()
        assert await after(cluster, 5) == ["child", "cleaned"]


async def test_a_queue_can_be_deleted_while_a_key_is_kept():
    async with running() as cluster:
        await keyed(rent).submit("a")
        await after(cluster, 5)
        await cluster.client.queues.delete("default", force=True)
        await keyed(rent).submit("b")
        assert await after(cluster, 5) == ["a", "b"]


async def test_a_dead_run_is_retryable_until_it_cleans_up():
    async with running() as cluster:
        run = await rent.options(clean_up_after_ms=timedelta(minutes=10)).submit("a", "dies")
        await after(cluster, 590)
        assert "can be retried for another" in await summary(cluster, run.task_id)
        await cluster.client.tasks.retry(run.task_id)
        assert await after(cluster, 590) == ["a"]
        assert await after(cluster, 80) == ["a", "a cleaned"]
        with pytest.raises(CoordError) as refused:
            await cluster.client.tasks.retry(run.task_id)
        assert refused.value.reason == "TASK_CLEANED_UP"


async def test_doctor_reports_cleanups_that_wait_for_an_operator():
    async with running() as cluster:
        endpoints, shell = cluster.client.endpoints[0], Shell(cluster.client.endpoints)
        run, payload = await rent.submit("a", "dies"), '{"name": "b", "then": "dies"}'
        await shell.run(
            f"coord task submit -q default --type rent --payload '{payload}' --clean-up-after-ms 0"
        )
        assert (await after(cluster, 3_500))[2:] == ["b cleaned"]
        assert has(await findings_of(endpoints), "ok cleanups")
        await after(cluster, 200)
        (found,) = [one for one in await findings_of(endpoints) if " cleanups :" in one]
        assert found.startswith(f"warning cleanups : the cleanups of dead task {run.task_id}")
        await shell.run(f"coord task cancel {run.task_id}")
        assert "a cleaned" in await after(cluster, 70)


@pytest.mark.parametrize("paused", ["", "task", "workflow"])
async def test_the_start_timeout_counts_behind_the_key_of_a_workflow(paused):
    async with running() as cluster:
        tasks = cluster.client.tasks
        await impatient.start("a")
        await after(cluster, 5)
        run = await impatient.start("b")
        await after(cluster, 15)
        (held,) = [t for t in await tasks.list() if t.workflow_id and not t.finished]
        assert (held.state.name, held.ready_in_ms) == ("SUSPENDED", 0)
        if paused:
            await (tasks.pause(held.task_id) if paused == "task" else run.pause())
        await after(cluster, 10)
        assert (await tasks.get(held.task_id)).state.name == ("SUSPENDED" if paused else "DEAD")
        assert await after(cluster, 60) == ["a", "a cleaned"]


@pytest.mark.parametrize("is_agent", [False, True])
async def test_resuming_a_purged_run_needs_the_right_to_submit(is_agent):
    other = Agent(queue="other")

    @other.task(retention_ms=1_000)
    async def starter(ctx: Context) -> None:
        await ctx.start(work.options(queue="other", delay_ms=900_000), "child", 1)
        await asyncio.sleep(5)

    @other.mailbox("desk", retention_ms=1_000)
    async def desk(ctx: Context) -> None:
        await ctx.receive()
        await asyncio.sleep(5)

    async with LocalCluster(roles=["worker", "submitter"]) as cluster:
        admin = cluster.client
        cluster.work(other)
        await cluster.advance(1)
        await (admin.mailboxes.send("desk/ann", 1) if is_agent else starter.submit())
        await cluster.advance(1)
        await admin.tasks.pause(run := (await admin.tasks.list("other"))[0].task_id)
        await after(cluster, 120)
        assert run not in [one.task_id for one in await admin.tasks.list("other")]

        async def resume_with_right_to(queue: str) -> None:
            await admin.auth.put_role(queue, [f"submit queue:{queue}"])
            await admin.auth.put_user(queue, [queue])
            async with Client(token=(await admin.auth.create_token(queue)).text) as user:
                await user.tasks.resume(run)

        with pytest.raises(NotFoundError):
            await resume_with_right_to("unrelated")
        await resume_with_right_to("other")
        with pytest.raises(NotFoundError):  # no pause is left
            await admin.tasks.resume(run)


@pytest.mark.parametrize("queue", ["default", "other"])
async def test_a_queue_can_be_deleted_before_a_dead_run_cleans_up(queue):
    other = Agent(queue="other")

    @other.task(clean_up_after_ms=60_000, concurrency_key="k")
    async def doomed(ctx: Context) -> None:
        await ctx.on_exit(work, "cleaned", 1)
        async with ctx.lock("a"):
            await asyncio.gather(ctx.call(work, "child", 30), ctx.call(fail))

    async with running(other) as cluster:
        await doomed.submit()
        await after(cluster, 5)
        await cluster.client.queues.delete(queue, force=True)
        await after(cluster, 1)
        assert ("cleaned" in await after(cluster, 90)) == (queue == "other")
        assert not cluster._server.state_machine.state.task_tables.family.controls.kept.size
        assert not await cluster.client.locks.list()
