"""`ctx.lock` belongs to the run."""

import asyncio
import contextlib
import inspect
from collections import Counter
from concurrent.futures import ThreadPoolExecutor, as_completed

import pytest

from agentnode import (
    Agent,
    Context,
    Retry,
    TaskContext,
    TaskLockGrant,
    current_context,
    minutes,
)
from coord.client import InvalidArgumentError, LockNotAcquiredError, StaleFencingTokenError
from coord.testing import crash_everywhere
from tests.support.blobs import checked_state
from tests.support.cross_products import sampled
from tests.support.handler_threads import clock_held


class World:
    """A counter outside the cluster. A name in `outages` fails that many more times."""

    def __init__(self):
        self.value, self.log, self.outages = 0, [], Counter()


world = World()


def act(what: str) -> None:
    if world.outages[what] > 0:
        world.outages[what] -= 1
        raise ConnectionError(f"{what} is down")
    world.log.append(what)


def read() -> int:
    act("read")
    return world.value


def write(value: int) -> None:
    act("write")
    world.value = value


async def pause(seconds: float) -> None:
    await asyncio.sleep(seconds)


async def add(ctx, ask=False):
    async with ctx.lock("counter"):
        value = await ctx.step(read)
        if ask:
            await ctx.wait("go")
        await ctx.step(write, value + 1)


def add_in_thread(ctx, ask=False):
    with ctx.lock("counter"):
        value = ctx.step(read)
        if ask:
            ctx.wait("go")
        ctx.step(write, value + 1)


both_kinds = pytest.mark.parametrize("body", [add, add_in_thread])


class Fleet:
    def __init__(self, cluster):
        self.cluster, self.agent = cluster, Agent()
        self.tasks, self.locks = cluster.client.tasks, cluster.client.locks
        self.workers = None

    def task(self, body, name="work", attempts=3, **options):
        async def in_coroutine(ctx: Context, argument=None):
            return await body(ctx, *[argument][: argument is not None])

        def in_thread(ctx: TaskContext, argument=None):
            return body(ctx, *[argument][: argument is not None])

        handler = in_coroutine if inspect.iscoroutinefunction(body) else in_thread
        declare = self.agent.task(name=name, retry=Retry(attempts), retention_ms=10**9, **options)
        return declare(handler)

    async def start(self, task, *arguments, slots=4):
        """Submit a task for each argument, in order, and let time pass."""
        self.workers = self.workers or self.cluster.work(self.agent, slots=slots)
        handles = []
        for argument in arguments or [None]:
            handles.append(await task.submit(argument))
            await self.cluster.settle()
        await self.run()
        return handles if len(handles) > 1 else handles[0]

    async def deploy(self, body):
        await self.workers.stop()
        self.agent = Agent()
        self.task(body)
        self.workers = self.cluster.work(self.agent)

    async def run(self, seconds=20):
        await self.cluster.advance(seconds)
        checked_state(self.cluster)

    async def go(self, *handles):
        for handle in handles:
            await handle.signal("go")
        await self.run()

    async def states(self, *handles):
        found = [await self.tasks.get(one.task_id) for one in handles]
        return " ".join("PARKED" if one.parked else one.state.name for one in found)

    async def why(self, handle):
        task = await self.tasks.get(handle.task_id)
        return task.parked or task.last_error

    async def holder(self, name="counter"):
        lock = await self.locks.get(name)
        return lock.holder.partition("/")[0] if lock else None

    async def take_away(self, name="counter"):
        await self.locks.release_by_token(name, (await self.locks.get(name)).fencing_token)


@pytest.fixture
async def fleet(cluster):
    world.__init__()
    return Fleet(cluster)


# ---- it is held until the block ends


@pytest.mark.slow
@both_kinds
async def test_a_failed_attempt_keeps_the_lock_for_its_retry(fleet, body):
    world.outages["write"] = 1
    handles = await fleet.start(fleet.task(body), False, False)
    assert await fleet.states(*handles) == "COMPLETED COMPLETED"
    assert (world.value, world.log) == (2, ["read", "write"] * 2)


@both_kinds
async def test_it_is_held_through_a_wait_a_crash_and_a_failover(fleet, body):
    first, second = await fleet.start(fleet.task(body), True, False, slots=1)
    fleet.workers.kill()
    await fleet.cluster.lose_leader(5)
    await fleet.cluster.advance(minutes=5)
    assert await fleet.states(first, second) == "SUSPENDED SUSPENDED"
    assert await fleet.holder() == first.task_id
    await fleet.go(first)
    assert (world.value, await fleet.holder()) == (2, None)


@pytest.mark.slow
@pytest.mark.parametrize("sample", [8, pytest.param(None, marks=pytest.mark.long)])
async def test_a_crash_at_any_point_loses_no_update(sample):
    async def test(cluster):
        world.__init__()
        fleet = Fleet(cluster)
        task = fleet.task(add)
        cluster.work(fleet.agent)
        for handle in [await task.submit(), await task.submit()]:
            await handle.result()
        assert world.value == 2

    assert await crash_everywhere(test, sample=sample) >= (sample or 11)


async def test_runs_and_clients_share_one_queue(fleet):
    first = await fleet.start(task := fleet.task(add), True)
    waiting = asyncio.ensure_future(fleet.locks.acquire("counter", wait_ms=minutes(10)))
    await fleet.run()
    last = await fleet.start(task, False)
    await fleet.go(first)
    assert world.value == 1
    await fleet.locks.release(await waiting)
    await fleet.run()
    assert (world.value, await fleet.states(last)) == (2, "COMPLETED")


@pytest.mark.slow
async def test_readers_share_it_and_a_writer_waits_for_them(fleet):
    async def body(ctx, who):
        async with ctx.lock("index", shared=who != "writer"):
            await ctx.step(act, who)
            await ctx.wait("go")

    a, b, writer, late = await fleet.start(fleet.task(body), "a", "b", "writer", "late")
    await fleet.go(a)
    assert world.log == ["a", "b"]
    await fleet.go(b)
    assert world.log == ["a", "b", "writer"]
    await fleet.go(writer, late)
    assert await fleet.states(a, b, writer, late) == " ".join(["COMPLETED"] * 4)


@pytest.mark.slow
@pytest.mark.parametrize("branches", [3, 20])
async def test_the_branches_of_one_run_exclude_each_other(fleet, branches):
    async def body(ctx):
        await asyncio.gather(*[add(ctx) for _ in range(branches)])

    world.outages["write"] = 1
    assert await fleet.states(await fleet.start(fleet.task(body))) == "COMPLETED"
    assert world.value == branches


async def test_the_threads_of_one_run_exclude_each_other(fleet):
    def job(ctx, number):
        with ctx.lock("counter"):
            ctx.step(write, ctx.step(read, key=f"read {number}") + 1)

    def body(ctx):
        with clock_held(fleet.cluster), ThreadPoolExecutor(2) as pool:
            list(pool.map(lambda number: job(ctx, number), range(2)))

    await (await fleet.start(fleet.task(body))).result()
    assert world.value == 2


async def test_threads_keep_their_blocks_if_a_replay_starts_them_in_another_order(cluster):
    def job(ctx, number):
        with ctx.lock("counter"):
            value = ctx.step(read, key=f"read {number}")
            ctx.step(write, value + 1, key=f"write {number}")

    def body(ctx):
        with clock_held(cluster), ThreadPoolExecutor(2) as pool:
            if world.outages["write"]:
                pool.submit(job, ctx, 0).result()
            list(pool.map(job, [ctx, ctx], [1, 0]))

    world.__init__()
    world.outages["write"] = 1
    fleet = Fleet(cluster)
    await (await fleet.start(fleet.task(body))).result()
    assert world.value == 2


async def test_a_key_does_the_same_for_branches(fleet):
    async def job(ctx, number, delay_s):
        await asyncio.sleep(delay_s)
        async with ctx.lock("counter", key=str(number)):
            value = await ctx.step(read, key=f"read {number}")
            await ctx.step(write, value + 1, key=f"write {number}")

    async def body(ctx):
        await asyncio.gather(job(ctx, 0, 0.2 * (not world.outages["write"])), job(ctx, 1, 0.1))

    world.outages["write"] = 1
    assert (await fleet.states(await fleet.start(fleet.task(body))), world.value) == (
        "COMPLETED",
        2,
    )


# ---- releases


async def test_it_is_released_before_the_run_continues(fleet):
    async def body(ctx):
        await add(ctx)
        await ctx.wait("go")
        await add(ctx)

    handle = await fleet.start(fleet.task(body))
    assert await fleet.holder() is None
    await fleet.go(handle)
    keys = [one.key for one in await fleet.cluster.client.journal.read(handle.task_id)]
    assert (world.value, keys.count("unlock counter")) == (2, 2)


async def test_after_an_exception_the_next_call_releases_it_for_good(fleet):
    async def is_free() -> bool:
        return await current_context().client.locks.get("counter") is None

    async def body(ctx):
        try:
            await add(ctx)
        except ConnectionError:
            world.log.append(await ctx.step(is_free))
            raise

    world.outages["write"] = 1
    handle = await fleet.start(fleet.task(body))
    assert await fleet.states(handle) == "DEAD"
    assert (world.value, set(world.log)) == (0, {"read", True})


async def test_a_failure_that_was_caught_inside_a_released_block_is_not_repeated(fleet):
    async def body(ctx):
        async with ctx.lock("counter"):
            with contextlib.suppress(ConnectionError):
                await ctx.step(write, await ctx.step(read) + 1)
        act("outside")

    world.outages.update(write=1, outside=1)
    assert await fleet.states(await fleet.start(fleet.task(body))) == "COMPLETED"
    assert world.log == ["read", "outside"]


async def test_a_child_that_failed_in_a_released_block_is_not_retried(fleet):
    async def store(ctx, value):
        await ctx.step(write, value)

    child = fleet.task(store, name="child", attempts=1)

    async def body(ctx):
        try:
            async with ctx.lock("counter"):
                await ctx.call(child, await ctx.step(read) + 1)
        finally:  # agentnode: ignore
            await ctx.step(act, "report")

    world.outages["write"] = 1
    handle = await fleet.start(fleet.task(body, attempts=1))
    await fleet.tasks.retry(handle.task_id)
    await fleet.run()
    assert (await fleet.states(handle), world.log) == ("DEAD", ["read", "report"])


async def test_a_branch_inside_a_failed_block_does_not_release_it(fleet):
    async def slow_add(ctx):
        value = await ctx.step(read)
        await ctx.step(pause, 1)
        await ctx.step(write, value + 1)

    async def body(ctx):
        try:
            async with ctx.lock("counter"):
                await asyncio.gather(slow_add(ctx), ctx.step(act, "mail"))
        finally:
            await asyncio.sleep(3)  # as when a connection is closed

    world.outages["mail"] = 1
    handles = await fleet.start(fleet.task(body), None, None)
    assert (await fleet.states(*handles), world.value) == ("COMPLETED COMPLETED", 2)


async def test_a_failed_branch_does_not_hold_up_its_sibling(fleet):
    async def body(ctx):
        found = await asyncio.gather(add(ctx), add(ctx), return_exceptions=True)
        return [one is None for one in found]

    world.outages["write"] = 1
    assert await (await fleet.start(fleet.task(body))).result() == [False, True]


@pytest.mark.slow
@pytest.mark.parametrize("seconds", [0, 5])
async def test_a_cancelled_request_leaves_the_queue(fleet, seconds):
    async def body(ctx):
        attempt = asyncio.ensure_future(add(ctx))
        await (ctx.sleep(seconds * 1_000) if seconds else asyncio.sleep(0))
        attempt.cancel()
        await asyncio.wait([attempt])
        await ctx.wait("go")

    grant = await fleet.locks.acquire("counter")
    handle = await fleet.start(fleet.task(body))
    assert (await fleet.locks.get("counter")).waiter_count == 0
    await fleet.locks.release(grant)
    await fleet.go(handle)
    assert (await fleet.states(handle), world.log) == ("COMPLETED", [])


@pytest.mark.parametrize("fails", [False, True])
async def test_a_branch_that_outlives_its_handler_does_not_act_without_the_lock(fleet, fails):
    left_behind = []

    async def slow() -> None:
        await asyncio.sleep(5)
        world.log.append((await current_context().client.locks.get("counter")).task_id)

    async def branch(ctx):
        async with ctx.lock("counter"):
            await ctx.step(slow)
            await ctx.step(write, 1)

    async def body(ctx):
        left_behind.append(asyncio.ensure_future(branch(ctx)))
        await ctx.step(pause, 1)
        if fails:
            raise ValueError("a bug")

    handle = await fleet.start(fleet.task(body, attempts=1))
    await asyncio.gather(left_behind.pop(), return_exceptions=True)
    assert (world.log, await fleet.holder()) == ([handle.task_id], None)


async def test_a_restart_releases_it(fleet):
    async def body(ctx, count):
        if count:
            await ctx.wait("go")
        async with ctx.lock("counter"):
            ctx.restart(1)

    handle = await fleet.start(fleet.task(body), 0)
    assert (await fleet.states(handle), await fleet.holder()) == ("SUSPENDED", None)


async def test_a_replay_that_parks_keeps_it(fleet):
    async def edited(ctx, ask):
        async with ctx.lock("counter"):
            await ctx.step(read)

    handle = await fleet.start(fleet.task(add), True)
    await fleet.deploy(edited)
    await fleet.go(handle)
    assert (await fleet.states(handle), await fleet.holder()) == ("PARKED", handle.task_id)
    await fleet.deploy(add)
    await fleet.run()
    assert (await fleet.states(handle), world.value) == ("COMPLETED", 1)


async def test_a_block_that_an_operator_has_skipped_is_released(cluster):
    async def body(ctx):
        async with ctx.lock("counter"):
            await ctx.wait("go")
        await ctx.wait("go")

    async def edited(ctx):
        await ctx.wait("go")
        await ctx.wait("go")

    fleet = Fleet(cluster)
    handle = await fleet.start(fleet.task(body))
    await fleet.deploy(edited)
    await fleet.go(handle)
    assert (await fleet.states(handle), await fleet.holder()) == ("PARKED", handle.task_id)
    await fleet.tasks.resolve(handle.task_id, keep=True)
    await fleet.run()
    assert (await fleet.states(handle), await fleet.holder()) == ("SUSPENDED", None)


# ---- wait_ms


@pytest.mark.slow
@pytest.mark.parametrize("wait_ms", [0, 5_000])
async def test_wait_ms_bounds_the_wait_and_a_retry_asks_again(fleet, wait_ms):
    async def body(ctx):
        async with ctx.lock("counter", wait_ms=wait_ms):
            await ctx.step(read)

    grant = await fleet.locks.acquire("counter")
    handle = await fleet.start(fleet.task(body, attempts=2))
    assert f"LockNotAcquiredError: lock 'counter' did not become free within {wait_ms} ms" in (
        await fleet.why(handle)
    )
    await fleet.locks.release(grant)
    await fleet.tasks.retry(handle.task_id)
    await fleet.run()
    assert (await fleet.states(handle), world.log) == ("COMPLETED", ["read"])


async def test_a_timeout_that_was_handled_replays(fleet):
    def body(ctx):
        try:
            with ctx.lock("counter", wait_ms=1_000):
                return "locked"
        except LockNotAcquiredError:
            ctx.wait("go")
            return "busy"

    grant = await fleet.locks.acquire("counter")
    handle = await fleet.start(fleet.task(body))
    await fleet.locks.release(grant)
    await fleet.go(handle)
    assert await handle.result() == "busy"


# ---- tokens


@pytest.mark.slow
@pytest.mark.parametrize("shared", [False, True])
async def test_each_claim_renews_the_token(fleet, shared):
    async def put(grant: TaskLockGrant, value: str) -> None:
        world.log.append(grant.fence)
        await current_context().client.kv.put("key", value, fence=grant.fence)

    async def body(ctx):
        async with ctx.lock("counter", shared=shared) as grant:
            await ctx.step(put, grant, "first")
            await ctx.wait("go")
            await ctx.step(put, grant, "second")
            await ctx.wait("go")

    await fleet.go(await fleet.start(fleet.task(body)))
    old, new = world.log
    assert old.fencing_token < new.fencing_token
    with pytest.raises(StaleFencingTokenError):
        await fleet.cluster.client.kv.put("key", "frozen", fence=old)


async def test_a_handler_cannot_read_the_token_outside_a_step(cluster):
    async def body(ctx):
        async with ctx.lock("counter") as grant:
            await ctx.step(write, grant.fencing_token)

    fleet = Fleet(cluster)
    assert "Pass the grant to the step" in await fleet.why(await fleet.start(fleet.task(body)))


# ---- a lock that was lost


async def died(fleet, handle):
    world.outages["write"] = 3
    await fleet.go(handle)
    assert await fleet.states(handle) == "DEAD"
    return lambda: fleet.tasks.retry(handle.task_id)


async def was_cancelled(fleet, handle):
    await handle.signal("unread")
    await handle.cancel()

    async def resume():
        await fleet.tasks.retry(handle.task_id)
        await handle.signal("go")

    return resume


async def was_released(fleet, handle):
    await fleet.take_away()
    return lambda: handle.signal("go")


losses = pytest.mark.parametrize("lose", [died, was_cancelled, was_released])


@pytest.mark.slow
@losses
async def test_a_run_takes_its_lock_again_if_it_has_had_no_other_holder(fleet, lose):
    handle = await fleet.start(fleet.task(add), True)
    resume = await lose(fleet, handle)
    assert await fleet.holder() is None
    await resume()
    await fleet.run()
    assert (await fleet.states(handle), world.log) == ("COMPLETED", ["read", "write"])


@pytest.mark.slow
@sampled(losses, both_kinds)
async def test_after_another_holder_it_parks_until_the_block_is_run_again(fleet, lose, body):
    handle = await fleet.start(task := fleet.task(body), True)
    resume = await lose(fleet, handle)
    await fleet.start(task, False)
    await resume()
    await fleet.run()
    assert "no longer holds lock 'counter'" in await fleet.why(handle)
    await fleet.tasks.resolve(handle.task_id, keep=True)
    await fleet.run()
    assert (await fleet.states(handle), world.value) == ("PARKED", 1)
    await fleet.tasks.resolve(handle.task_id, rerun=True)
    await fleet.run()
    assert await fleet.holder() == handle.task_id
    await fleet.go(handle)
    assert (await fleet.states(handle), world.value) == ("COMPLETED", 2)


def read_with_key() -> int:
    assert current_context().idempotency_key  # as an SQL transaction does
    return read()


@pytest.mark.slow
@pytest.mark.parametrize("how", ["child", "effect", "keyed step"])
async def test_a_rerun_does_not_silently_keep_an_old_read(fleet, how):
    async def reader(ctx):
        return await ctx.step(read)

    child = fleet.task(reader, name="child")

    async def body(ctx):
        async with ctx.lock("counter"):
            await ctx.once(act, "notify", key="notify")
            if how == "child":
                value = await ctx.call(child)
            else:
                value = await (
                    ctx.once(read, key="read") if how == "effect" else ctx.step(read_with_key)
                )
            await ctx.sleep(minutes(1))
            await ctx.step(write, value + 1)

    handle = await fleet.start(fleet.task(body))
    await fleet.take_away()
    await fleet.locks.release(await fleet.locks.acquire("counter"))
    world.value = 10
    await fleet.run(60)
    await fleet.tasks.resolve(handle.task_id, rerun=True)
    await fleet.run(120)
    assert "was not repeated by the rerun" in await fleet.why(handle)
    assert (world.value, "notify" in await fleet.why(handle)) == (10, False)
    await fleet.tasks.resolve(handle.task_id, keep=True)
    await fleet.run(120)
    assert (await fleet.states(handle), world.value) == ("COMPLETED", 1)


async def test_a_running_attempt_stops_when_an_operator_releases_its_lock(fleet):
    async def body(ctx, seconds):
        async with ctx.lock("counter"):
            value = await ctx.step(read)
            await ctx.step(pause, seconds)
            await ctx.step(write, value + 1)

    slow, quick = await fleet.start(fleet.task(body), 100, 0)
    await fleet.take_away()
    await fleet.run(300)
    assert (await fleet.states(slow, quick), world.value) == ("PARKED COMPLETED", 1)


async def test_a_waiter_that_was_cancelled_queues_again_on_a_retry(fleet):
    first, second = await fleet.start(fleet.task(add), True, False)
    await second.cancel()
    assert (await fleet.locks.get("counter")).waiter_count == 0
    await fleet.tasks.retry(second.task_id)
    await fleet.run()
    await fleet.go(first)
    assert world.value == 2


@pytest.mark.slow
@pytest.mark.parametrize("in_pool", [False, True])
async def test_a_retry_from_a_step_of_a_released_block_parks(fleet, in_pool, monkeypatch):
    monkeypatch.setattr("agentnode.replay.calls.locks._REPLAY_S", 0.05)

    def body(ctx):
        with ctx.lock("counter"), ThreadPoolExecutor(1) as pool:
            value = ctx.step(read) + 1
            pool.submit(ctx.step, write, value).result() if in_pool else ctx.step(write, value)
        raise ValueError("a bug")

    handle = await fleet.start(fleet.task(body, attempts=1))
    entries = await fleet.cluster.client.journal.read(handle.task_id)
    number = next(one.number for one in entries if one.key.startswith("write:"))
    await fleet.tasks.retry(handle.task_id, from_entry=number)
    await fleet.run()
    assert "no longer holds lock 'counter'" in await fleet.why(handle)
    assert world.log == ["read", "write"]


async def test_so_does_one_from_a_block_that_a_helper_task_has_entered(fleet):
    async def body(ctx):
        async with contextlib.AsyncExitStack() as stack:
            await asyncio.gather(*[stack.enter_async_context(ctx.lock(one)) for one in "ab"])
            await ctx.step(write, await ctx.step(read) + 1)
        raise ValueError("a bug")

    handle = await fleet.start(fleet.task(body, attempts=1))
    entries = await fleet.cluster.client.journal.read(handle.task_id)
    number = next(one.number for one in entries if one.key.startswith("write:"))
    await fleet.tasks.retry(handle.task_id, from_entry=number)
    await fleet.run()
    assert "no longer holds lock 'a'" in await fleet.why(handle)
    assert world.log == ["read", "write"]


@both_kinds
async def test_a_block_that_was_added_does_not_replay_an_earlier_read(cluster, body):
    async def unlocked(ctx, ask):
        await ctx.step(read)
        await ctx.wait("go")

    world.__init__()
    fleet = Fleet(cluster)
    handle = await fleet.start(fleet.task(unlocked), True)
    await fleet.workers.stop()
    fleet.agent, fleet.workers = Agent(), None
    await fleet.start(fleet.task(body), False)
    await fleet.go(handle)
    assert "'lock counter' is new, and comes in place of step 'read'" in await fleet.why(handle)
    assert world.log.count("write") == 1


# ---- deadlocks


@pytest.mark.slow
async def test_one_run_of_a_deadlock_fails_with_the_cycle(fleet):
    async def body(ctx, names):
        async with ctx.lock(names[0]):
            await ctx.wait("go")
            async with ctx.lock(names[1]):
                await ctx.step(act, names)

    a, b, c = await fleet.start(fleet.task(body), "ab", "bc", "ca")
    for one in a, b, c:
        await fleet.go(one)
    assert await fleet.states(a, b, c) == "COMPLETED COMPLETED DEAD"
    assert (
        f"deadlock: task {c.task_id} waits for lock 'a', which task {a.task_id} has first; task"
        f" {a.task_id} waits for lock 'b', which task {b.task_id} has first; task {b.task_id}"
    ) in await fleet.why(c)


@pytest.mark.slow
async def test_a_holder_that_awaits_something_else_is_no_deadlock(fleet):
    async def slow_add(ctx):
        async with ctx.lock("counter"):
            value = await ctx.step(read)
            await asyncio.sleep(30)
            await ctx.step(write, value + 1)

    async def body(ctx):
        await asyncio.gather(slow_add(ctx), slow_add(ctx))

    handle = await fleet.start(fleet.task(body))
    await fleet.run(60)
    assert (await fleet.states(handle), world.value) == ("COMPLETED", 2)


async def test_nor_is_a_thread_that_does(fleet):
    def job(ctx, number):
        with ctx.lock("counter"):
            value = ctx.step(read, key=f"read {number}")
            ctx.client.topics.read("empty", wait_ms=2_000)
            ctx.step(write, value + 1)

    def body(ctx):
        with ThreadPoolExecutor(2) as pool, clock_held(fleet.cluster):
            jobs = [pool.submit(job, ctx, number) for number in (0, 1)]
            next(as_completed(jobs))
        for one in jobs:
            one.result()

    await fleet.cluster.client.topics.create("empty")
    handle = await fleet.start(fleet.task(body))
    await handle.result()
    assert (await fleet.states(handle), world.value) == ("COMPLETED", 2)


@pytest.mark.slow
async def test_a_deadlock_is_found_when_a_writer_reaches_the_head_of_the_queue(fleet):
    """The last reader waits behind a client, which gives up, and readers, which are admitted.
    Until then, the writer is too far back in the queue for the search."""

    async def body(ctx, role):
        if role == "first reader":
            async with ctx.lock("counter", shared=True):
                await ctx.wait("go")
                async with ctx.lock("other"):
                    return
        async with contextlib.AsyncExitStack() as held:
            if role == "last reader":
                await held.enter_async_context(ctx.lock("other"))
            await held.enter_async_context(ctx.lock("counter", shared=role != "writer"))

    task = fleet.task(body)
    first = await fleet.start(task, "first reader")
    client = asyncio.create_task(fleet.locks.acquire("counter", wait_ms=50_000))
    await fleet.cluster.settle()
    others = await fleet.start(task, *["reader"] * 7, "writer", "last reader")
    await fleet.go(first)
    assert await client is None
    await fleet.run()
    assert await fleet.states(first, *others) == "DEAD" + " COMPLETED" * 9


async def test_a_branch_that_can_proceed_is_no_deadlock(fleet):
    async def hold(ctx, name):
        async with ctx.lock(name):
            await ctx.wait("go")

    async def want(ctx, name):
        await ctx.sleep(1_000)
        async with ctx.lock(name):
            await ctx.step(act, name)

    async def body(ctx, names):
        await asyncio.gather(hold(ctx, names[0]), want(ctx, names[1]))

    handles = await fleet.start(fleet.task(body), "ab", "ba")
    assert await fleet.states(*handles) == "SUSPENDED SUSPENDED"
    await fleet.go(*handles)
    assert await fleet.states(*handles) == "COMPLETED COMPLETED"


@pytest.mark.slow
@pytest.mark.parametrize("shared", [False, True])
async def test_a_block_inside_another_of_the_same_lock_is_a_deadlock(fleet, shared):
    def body(ctx):
        with ctx.lock("counter", shared=shared), ctx.lock("counter"):
            pass

    assert "which it holds itself" in await fleet.why(await fleet.start(fleet.task(body)))


@pytest.mark.slow
@pytest.mark.parametrize("children", [1, 20])
async def test_a_child_that_waits_for_the_lock_of_its_parent_fails(fleet, children):
    child = fleet.task(add, name="child")

    async def body(ctx):
        async with ctx.lock("counter"):
            await asyncio.gather(*[ctx.call(child) for _ in range(children)])

    parent = await fleet.start(fleet.task(body, attempts=1))
    assert f"task {parent.task_id} waits for its child" in await fleet.why(parent)


async def test_so_does_a_task_of_a_child_workflow(fleet):
    @fleet.agent.task()
    async def node(ctx: Context) -> None:
        await add(ctx)

    @fleet.agent.workflow()
    def flow():
        return node.node()

    async def body(ctx):
        async with ctx.lock("counter"):
            await ctx.call(flow)

    assert "deadlock: task" in await fleet.why(await fleet.start(fleet.task(body, attempts=1)))


async def test_a_cycle_without_a_wait_for_a_lock_fails_no_run(fleet):
    async def body(ctx):
        async with ctx.lock("counter"):
            await ctx.wait(f"$task:{ctx.task_id}")

    assert await fleet.states(await fleet.start(fleet.task(body))) == "SUSPENDED"


async def test_a_child_may_wait_for_a_parent_that_does_not_wait_for_it(fleet):
    child = fleet.task(add, name="child")

    async def body(ctx):
        async with ctx.lock("counter"):
            started = await ctx.start(child)
            await ctx.wait("go")
        await started.result()

    await fleet.go(parent := await fleet.start(fleet.task(body)))
    assert (await fleet.states(parent), world.value) == ("COMPLETED", 1)


# ---- what cannot be right


async def test_a_fork_must_begin_outside_a_block(fleet):
    await fleet.go(handle := await fleet.start(fleet.task(add), True))
    entries = await fleet.cluster.client.journal.read(handle.task_id)
    inside = next(one.number for one in entries if one.key.startswith("read"))
    with pytest.raises(InvalidArgumentError, match="to take the lock again"):
        await fleet.tasks.fork(handle.task_id, after=inside)
    fork = await fleet.tasks.fork(handle.task_id, after=len(entries))
    await fleet.run()
    assert (await fleet.states(fork), world.value) == ("COMPLETED", 1)


async def test_a_hedged_task_cannot_take_it(fleet):
    child = fleet.task(add, name="child")

    async def body(ctx):
        await ctx.call(child.options(hedge_after_ms=1_000))

    handle = await fleet.start(fleet.task(body, attempts=1))
    assert "a hedged task cannot use ctx.lock" in await fleet.why(handle)


async def test_a_step_cannot_take_it(fleet):
    async def inner() -> None:
        await add(current_context())

    async def body(ctx):
        await ctx.step(inner)

    assert "a step cannot suspend" in await fleet.why(await fleet.start(fleet.task(body)))


async def test_its_signal_cannot_be_forged(fleet):
    _, waiter = await fleet.start(fleet.task(add), True, False)
    (name,) = (await fleet.tasks.get(waiter.task_id)).waits_for
    with pytest.raises(InvalidArgumentError, match="reserved for"):
        await waiter.signal(name, {"fencing_token": 1})


@pytest.mark.slow
@pytest.mark.parametrize("is_collected", [True, False])
async def test_the_lock_of_an_abandoned_generator_is_not_taken_for_a_lost_one(fleet, is_collected):
    async def pages(ctx):
        async with ctx.lock("counter"):
            yield await ctx.step(read)

    async def body(ctx):
        await anext(generator := pages(ctx))
        if is_collected or "a" not in world.log:
            del generator
        await ctx.step(act, "a")
        await ctx.wait("go")
        await ctx.step(act, "b")

    handle = await fleet.start(fleet.task(body))
    assert await fleet.holder() is None
    await fleet.go(handle)
    if is_collected:
        assert (await fleet.states(handle), world.log) == ("COMPLETED", ["read", "a", "b"])
    else:
        assert "aclosing" in await fleet.why(handle)
        assert "another holder" not in await fleet.why(handle)


@pytest.mark.slow
@pytest.mark.parametrize(("lost", "other"), [("outer", "counter"), ("counter", "outer")])
async def test_a_retry_that_parks_for_a_lost_lock_leaves_its_other_locks_free(fleet, lost, other):
    async def body(ctx):
        async with ctx.lock("outer"):
            await add(ctx, ask=True)

    async def intrude():
        async with fleet.locks.lock(lost):
            world.value += 10

    handle = await fleet.start(fleet.task(body))
    await handle.cancel()
    await intrude()
    await fleet.tasks.retry(handle.task_id)
    await fleet.go(handle)
    assert (await fleet.states(handle), await fleet.holder(other)) == ("PARKED", None)
    await fleet.deploy(body)
    await fleet.run()
    assert (await fleet.states(handle), await fleet.holder(other)) == ("PARKED", None)

    await fleet.tasks.resolve(handle.task_id, rerun=True)
    await fleet.run()
    await fleet.take_away(lost)  # this time, the run has held the other lock throughout
    await intrude()
    await fleet.go(handle)
    assert (await fleet.states(handle), await fleet.holder(other)) == ("PARKED", handle.task_id)
    await fleet.tasks.resolve(handle.task_id, rerun=True)
    await fleet.go(handle)
    assert (await fleet.states(handle), world.value) == ("COMPLETED", 21)
