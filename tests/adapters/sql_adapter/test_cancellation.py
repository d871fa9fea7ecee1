"""A handler never concludes from a cancellation that a committed transaction has not happened."""

import asyncio

import anyio
import pytest

from agentnode import TaskFailedError, service
from coord.integrations.sql import transaction
from tests.adapters.sql_adapter.test_doubt import Faults, Impatient, original
from tests.adapters.sql_adapter.test_lost_writes import commit_without_record, resume
from tests.support.databases import book
from tests.support.deploys import Deploys

pytestmark = pytest.mark.slow


async def cancels_at_once(ctx, engine):
    """The call has moved, so it lets the other branch choose first, and is cancelled meanwhile."""
    other = asyncio.create_task(asyncio.sleep(0.5))
    try:
        async with asyncio.timeout(0):
            return await transaction(ctx, engine, book, "tea")
    except TimeoutError:
        return "not booked"
    finally:
        await other


@pytest.mark.parametrize("has_committed", [False, True])
async def test_a_call_that_is_cancelled_early_asks_the_database(
    cluster, lite, monkeypatch, has_committed
):
    deploys = await commit_without_record(cluster, lite, monkeypatch, original)
    if not has_committed:
        lite.reset()
    await resume(deploys, cancels_at_once, lite.engine)
    expected = (1, ["tea"]) if has_committed else ("not booked", [])
    assert (await deploys.result(), lite.texts()) == expected


@service
class Delay:
    def __init__(self, seconds):
        self.seconds = seconds


async def delayed(ctx, engine, shape, delay):
    async def prepare_and_book():
        await asyncio.sleep(delay.seconds)
        return await transaction(ctx, engine, book, "tea")

    try:
        async with asyncio.timeout(200):
            await (
                ctx.step(prepare_and_book)
                if shape == "step"
                else asyncio.gather(prepare_and_book())
            )
    except TimeoutError:
        return "not booked"
    return "booked"


async def test_a_branch_that_is_cancelled_before_its_call_parks_the_run(cluster, lite, monkeypatch):
    deploys = await commit_without_record(cluster, lite, monkeypatch, delayed, "branch", Delay(0))
    await resume(deploys, delayed, lite.engine, "branch", Delay(300))
    assert "'book'" in await deploys.parked()


async def test_a_step_that_times_out_before_its_call_fails_the_attempt(cluster, lite, monkeypatch):
    deploys = await commit_without_record(cluster, lite, monkeypatch, delayed, "step", Delay(0))
    await resume(deploys, delayed, lite.engine, "step", Delay(300))
    with pytest.raises(TaskFailedError, match="a timeout has expired around"):
        await deploys.result()
    await resume(deploys, delayed, lite.engine, "step", Delay(0))
    assert (await deploys.result(), lite.texts()) == ("booked", ["tea"])


@service
class Slow:
    """A handler that books under a timeout, together with work that is slow at first."""

    def __init__(self, engine):
        self.engine, self.seconds = engine, 300

    async def work(self) -> None:
        await asyncio.sleep(self.seconds)

    def book(self, ctx):
        return transaction(ctx, self.engine, book, "tea")

    async def gather(self, ctx):
        await asyncio.gather(self.book(ctx), ctx.step(self.work))

    async def task_group(self, ctx):
        async with asyncio.TaskGroup() as group:
            group.create_task(self.book(ctx))
            group.create_task(self.work())

    async def anyio_group(self, ctx):
        async def book():
            await self.book(ctx)

        async with anyio.create_task_group() as group:
            group.start_soon(book)
            group.start_soon(self.work)

    async def step(self, ctx):
        async def outer():
            await self.book(ctx)
            await self.work()

        await ctx.step(outer)

    async def afterwards(self, ctx):
        await asyncio.gather(self.book(ctx))
        await ctx.step(self.work)

    async def handle(self, ctx, shape):
        try:
            if shape == "wait_for":
                await asyncio.wait_for(asyncio.gather(self.book(ctx), ctx.step(self.work)), 200)
            elif shape == "wait":
                tasks = [asyncio.create_task(one) for one in (self.book(ctx), self.work())]
                _, (pending,) = await asyncio.wait(tasks, timeout=200)
                pending.cancel()
                return "timed out"
            elif shape.startswith("anyio:"):
                with anyio.fail_after(200):
                    await getattr(self, shape.removeprefix("anyio:"))(ctx)
            else:
                async with asyncio.timeout(200):
                    await getattr(self, shape)(ctx)
        except TimeoutError:
            return "timed out"
        return "booked"


HIDING = ["gather", "task_group", "anyio_group", "step"]


@pytest.mark.parametrize("shape", [*HIDING, "wait_for", *(f"anyio:{one}" for one in HIDING)])
async def test_a_timeout_that_hides_a_commit_fails_the_attempt(cluster, lite, shape):
    deploys, slow = Deploys(cluster), Slow(lite.engine)
    await deploys.deploy(slow.handle, shape, seconds=400)
    with pytest.raises(TaskFailedError, match="a timeout has expired around"):
        await deploys.result()
    slow.seconds = 1
    await resume(deploys, slow.handle, shape)
    assert (await deploys.result(), lite.texts()) == ("booked", ["tea"])


@pytest.mark.parametrize("shape", ["afterwards", "anyio:afterwards", "wait"])
async def test_a_handler_that_has_the_outcome_may_catch_a_timeout(cluster, lite, shape):
    deploys = Deploys(cluster)
    await deploys.deploy(Slow(lite.engine).handle, shape, seconds=400)
    assert (await deploys.result(), lite.texts()) == ("timed out", ["tea"])


async def test_a_handler_may_cancel_its_scope_before_the_deadline(cluster, lite):
    deploys, slow = Deploys(cluster), Slow(lite.engine)

    async def handle(ctx):
        async def book():
            await slow.book(ctx)
            scope.cancel()

        with anyio.move_on_after(900) as scope:
            async with anyio.create_task_group() as group:
                group.start_soon(book)
                group.start_soon(slow.work)
        return "booked"

    await deploys.deploy(handle)
    assert (await deploys.result(), lite.texts()) == ("booked", ["tea"])


@pytest.mark.parametrize("is_durable", [False, True])
async def test_a_timeout_around_a_gather_during_the_commit(cluster, lite, monkeypatch, is_durable):
    deploys, slow, impatient = Deploys(cluster), Slow(lite.engine), Impatient()

    async def handle(ctx):
        try:
            async with asyncio.timeout(3_600) as impatient.timeout:
                other = ctx.step(slow.work) if is_durable else slow.work()
                await asyncio.gather(slow.book(ctx), other)
        except TimeoutError:
            return "timed out"
        return "booked"

    Faults(lite.engine, monkeypatch).after_commit.append(impatient.expire_from_thread)
    await deploys.deploy(handle)
    with pytest.raises(TaskFailedError, match="a timeout has expired around step 'book'"):
        await deploys.result()
    await resume(deploys, handle)
    assert (await deploys.result(), lite.texts()) == ("booked", ["tea"])


async def test_a_timeout_around_a_gather_before_the_commit_can_be_caught(cluster, lite):
    deploys, impatient = Deploys(cluster), Impatient()

    def slow(session) -> None:
        book(session, "tea")
        impatient.expire_from_thread()
        asyncio.run_coroutine_threadsafe(asyncio.sleep(0), impatient.loop).result()

    async def handle(ctx):
        try:
            async with asyncio.timeout(3_600) as impatient.timeout:
                await asyncio.gather(transaction(ctx, lite.engine, slow), asyncio.sleep(300))
        except TimeoutError:
            await ctx.wait("approved")
            return "timed out"
        return "booked"

    await deploys.deploy(handle)
    await deploys.signal()
    assert (await deploys.result(), lite.texts()) == ("timed out", [])
