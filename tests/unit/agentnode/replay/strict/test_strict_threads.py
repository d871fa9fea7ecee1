"""Timeouts, locks and failures in the thread pool of a plain handler."""

import asyncio
import concurrent.futures
import contextlib
import queue
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.strict import act, world

WAITS = {
    "result": lambda future: future.result(timeout=0.01),
    "immediately": lambda future: future.exception(timeout=0),
    "wait": lambda future: concurrent.futures.wait([future], timeout=0.01),
    "as_completed": lambda future: next(concurrent.futures.as_completed([future], timeout=0.05)),
    "queue": lambda future: queue.Queue().get(timeout=0.01),
}


async def ended(app, states=("COMPLETED", "DEAD")):
    """Virtual time does not wait for the threads of a pool."""
    while not (task := await app.get()).parked and task.state.name not in states:
        await app.cluster.advance(10)


@pytest.mark.slow
@pytest.mark.parametrize("has_begun", [True, False])
@pytest.mark.parametrize("how", WAITS)
async def test_a_timeout_around_a_job_is_rejected(app, how, has_begun):
    def report(ctx):
        begun, timed_out = threading.Event(), threading.Event()

        def slow():
            begun.set()
            timed_out.wait()

        def job():
            if not has_begun:
                slow()
            ctx.step(slow)

        with ThreadPoolExecutor(1) as pool:
            future = pool.submit(job)
            begun.wait()
            with contextlib.suppress(Exception):
                WAITS[how](future)
            timed_out.set()
        return "late"

    await app.deploy(report)
    await ended(app)
    assert "Set the timeout inside the step" in await app.error()


async def test_timeouts_that_hide_no_durable_call_are_allowed(app):
    def poll():
        with contextlib.suppress(queue.Empty):
            queue.Queue().get(timeout=0.001)

    def report(ctx):
        with ThreadPoolExecutor(1) as pool:
            first = pool.submit(ctx.step, act, "a").result(timeout=600)
        threading.Event().wait(0.001)
        ctx.step(poll)
        ctx.sleep(10_000)
        return first

    def without_pool(ctx):
        poll()
        ctx.step(act, "b")
        ctx.sleep(10_000)
        return "b"

    for handler, result in (report, "a"), (without_pool, "b"):
        app.task = None
        await app.deploy(handler)
        await ended(app)
        assert await app.result() == result


async def test_a_timeout_in_a_slow_replay_replays_again(app):
    is_slow = []

    def report(ctx):
        may_call = threading.Event()

        def job():
            may_call.wait()
            return ctx.step(act, "a")

        with ThreadPoolExecutor(1) as pool:
            future, timeout = pool.submit(job), is_slow.pop() if is_slow else None
            try:
                if timeout is None:
                    may_call.set()
                answer = future.result(timeout)
            except TimeoutError:
                answer = "late"
            finally:
                may_call.set()
        ctx.wait("go")
        return answer

    await app.deploy(report)
    await ended(app, ["SUSPENDED"])
    is_slow.append(0.001)
    await app.signal()
    await ended(app)
    assert (await app.result(), world.ledger, is_slow) == ("a", ["a"], [])


@pytest.mark.slow
@pytest.mark.parametrize("kind", [threading.Lock, threading.RLock, threading.Semaphore])
@pytest.mark.parametrize("is_inside", [False, True])
async def test_a_lock_belongs_inside_the_step(app, kind, is_inside):
    def save_all(ctx):
        lock, together = kind(), threading.Barrier(2)

        def save(item):
            with lock:
                return act(item)

        def job(item):
            together.wait()
            if is_inside:
                return ctx.step(save, item)
            with lock:
                return ctx.step(act, item)

        with ThreadPoolExecutor(2) as pool:
            return list(pool.map(job, "ab"))

    await app.deploy(save_all)
    await ended(app)
    if is_inside:
        assert await app.result() == ["a", "b"]
    else:
        assert "while they hold 'lock'" in await app.error()


@pytest.mark.slow
@pytest.mark.parametrize("remedy", ["inside the step's function", "the size of the pool"])
async def test_a_run_that_failed_for_its_lock_continues_with_the_remedy(app, remedy):
    def save_all(ctx, how):
        lock, together = threading.Lock(), threading.Barrier(1 if "pool" in how else 2)

        def save(item):
            with lock:
                return act(item)

        def job(item):
            together.wait()
            if how:
                return ctx.step(act if "pool" in how else save, item)
            with lock:
                return ctx.step(act, item)

        with ThreadPoolExecutor(together.parties) as pool:
            return list(pool.map(job, "ab"))

    await app.deploy(save_all, "")
    await follow(app, remedy, save_all, remedy)
    assert (await app.result(), len(world.ledger)) == (["a", "b"], 3)


@pytest.mark.slow
async def test_a_run_that_failed_for_its_timeout_continues_with_the_remedy(app):
    def waiting(ctx):
        with ThreadPoolExecutor(1) as pool:
            pool.submit(ctx.step, act, "a").result()
            WAITS["queue"](None)

    async def corrected(ctx):
        async with asyncio.timeout(10**6):
            return await ctx.step(act, "a")

    await app.deploy(waiting)
    await follow(app, "use asyncio.timeout", corrected)
    assert await app.result() == "a"


async def follow(app, remedy, *corrected):
    await ended(app)
    assert remedy in (error := await app.error())
    assert "retry --from STEP" in error
    await app.deploy(*corrected)
    await app.retry(from_entry=1)
    await ended(app)


@pytest.mark.parametrize("read", ["last", "result", "exception", "after joining"])
async def test_only_a_handler_that_has_read_a_future_answers_its_failure(app, read):
    def upload(ctx):
        with ThreadPoolExecutor(1) as pool:
            future = pool.submit(ctx.step, act, "upload")
            if not world.ledger:  # in the first attempt, the job fails before the next call
                concurrent.futures.wait([future])
            if read in ("result", "exception"):
                with contextlib.suppress(ConnectionError):
                    getattr(future, read)()
            if read == "after joining":
                pool.shutdown()
            ctx.step(act, "other")
            return future.result()

    world.outages["upload"] = 1
    await app.deploy(upload)
    await ended(app)
    if read in ("last", "after joining"):
        assert (await app.result(), world.ledger) == ("upload", ["other", "upload"])
    else:
        assert "is final" in await app.error()
        assert world.ledger == ["other"]


@pytest.mark.slow
async def test_a_thread_that_replays_its_lock_block_late_is_no_deadlock(app, monkeypatch):
    may_start, has_lock = threading.Event(), threading.Event()

    def body(ctx):
        def holder():
            may_start.wait(timeout=600)
            with ctx.lock("ledger", key="holder"):
                has_lock.set()
                ctx.wait("go")
                return ctx.step(act, "holder")

        def waiter():
            has_lock.wait()
            with ctx.lock("ledger", key="waiter"):
                return ctx.step(act, "waiter")

        with ThreadPoolExecutor(2) as pool:
            return [one.result() for one in [pool.submit(holder), pool.submit(waiter)]]

    may_start.set()
    await app.deploy(body)
    await ended(app, ["SUSPENDED"])
    may_start.clear()
    await app.task.signal("go")
    with monkeypatch.context() as patch:  # the clock would stop for the late thread
        patch.setattr("coord.testing.virtual_time._THREAD_PATIENCE_S", 0.01)
        await app.cluster.advance(30)
    may_start.set()
    await ended(app)
    assert await app.result() == world.ledger == ["holder", "waiter"]
