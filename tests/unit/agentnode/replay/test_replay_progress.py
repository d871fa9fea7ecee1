"""Which part of its past a run must follow after a checkpoint, in other branches and on a retry."""

import asyncio
import itertools
import runpy
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.deploys import Deploys


@pytest.fixture
async def app(cluster):
    return Deploys(cluster)


@pytest.mark.slow
@pytest.mark.parametrize("rest", ["send", "write", "compose"])
async def test_a_loop_may_skip_the_calls_that_followed_its_checkpoint(app, rest):
    async def body(ctx):
        for page in range(ctx.checkpoint_json(0), 3):
            text = await ctx.step(app.write, page)
            ctx.save_checkpoint(page + 1)
            await (ctx.send("out", text) if rest == "send" else ctx.step(getattr(app, rest), text))
            await ctx.once(app.pay, page, key=f"pay {page}")
            await ctx.sleep(5_000, key=f"rest {page}")

    await app.deploy(body)
    await app.result()
    assert [one for one in app.calls if "pay" in one] == ["pay 0", "pay 1", "pay 2"]


async def test_a_loop_may_save_its_checkpoint_before_the_work(app):
    async def body(ctx):
        for page in range(ctx.checkpoint_json(0), 3):
            ctx.save_checkpoint(page + 1)
            await ctx.send("out", await ctx.step(app.write, page))
            await ctx.sleep(5_000, key=f"rest {page}")

    await app.deploy(body)
    await app.result()
    assert app.calls == ["write 0", "write 1", "write 2"]


async def test_a_checkpoint_that_holds_the_prompt_does_not_hide_its_change(app):
    async def body(ctx, prompt):
        ctx.save_checkpoint(prompt)
        await ctx.step(app.write, prompt)
        await ctx.wait("approved")

    await app.deploy(body, "brief")
    await app.deploy(body, "generous")
    await app.signal()
    assert "step 'write'" in await app.parked()


async def with_background_task(ctx, app, logged):
    async def one(function, item):
        await ctx.step(function, item)

    background = asyncio.create_task(asyncio.Event().wait())
    try:
        await asyncio.gather(*[one(app.log, item) for item in logged])
        await ctx.wait("approved")
        await asyncio.gather(one(app.pay, "a"), one(app.log, "paid"))
    finally:
        background.cancel()


def with_two_pools(ctx, app, logged):
    with ThreadPoolExecutor(1) as pool:
        pool.submit(ctx.step, app.write, "a")
        list(pool.map(lambda item: ctx.step(app.log, item), logged))
    ctx.wait("approved")
    with ThreadPoolExecutor(1) as pool:
        list(pool.map(ctx.step, [app.pay, app.log], ["a", "paid"]))


def with_one_pool(ctx, app, logged):
    with ThreadPoolExecutor(1) as pool:
        list(pool.map(lambda item: ctx.step(app.write, item), ["kept", *logged]))
        ctx.wait("approved")
        list(pool.map(ctx.step, [app.pay, app.log], ["a", "paid"]))


@pytest.mark.slow
@pytest.mark.parametrize("handler", [with_background_task, with_two_pools, with_one_pool])
async def test_removed_steps_do_not_hinder_branches_after_the_commitment(app, handler):
    await app.deploy(handler, app, "ab")
    await app.deploy(handler, app, "")
    await app.signal()
    await app.result()
    assert app.calls[-2:] == ["pay a", "log paid"]


async def test_a_thread_that_lags_behind_the_approval_is_still_compared(app):
    def body(ctx, prompt, lags):
        approved = threading.Event()

        def draft():
            if lags:
                approved.wait()
            return ctx.step(app.write, prompt)

        with ThreadPoolExecutor(1) as pool:
            text = pool.submit(draft)
            if not lags:
                text.result()
            try:
                ctx.wait("approved")
            finally:
                approved.set()
            return text.result()

    await app.deploy(body, "brief", False)
    await app.deploy(body, "generous", True)
    await app.signal()
    assert "step 'write'" in await app.parked()


@pytest.mark.slow
async def test_steps_that_get_the_time_do_not_each_wait_for_the_other_branches(app):
    clock = itertools.count()

    async def body(ctx):
        lock = asyncio.Lock()

        async def one(item):
            async with lock:
                await ctx.step(app.log, (item, next(clock)))

        await asyncio.gather(*map(one, range(20)))
        await ctx.wait("approved")
        return "done"

    await app.deploy(body)
    await app.signal()
    assert await app.result() == "done"


async def test_keep_serves_a_step_that_was_renamed_in_a_loop(app):
    async def body(ctx, function):
        texts = [await ctx.step(function, item) for item in "abc"]
        await ctx.wait("approved")
        return texts

    await app.deploy(body, app.write)
    await app.deploy(body, app.compose)
    await app.signal()
    assert len((await app.tasks.preview_resolve(app.task.task_id)).pairs) == 3
    await app.resolve(keep=True)
    assert await app.result() == ["a 1", "b 2", "c 3"]


@pytest.mark.slow
async def test_one_keep_serves_a_step_that_got_a_key_before_its_approval(app):
    async def body(ctx, key):
        return await ctx.approve("reply", await ctx.step(app.write, "a", key=key))

    await app.deploy(body, None)
    await app.deploy(body, "draft")
    await app.task.decide("reply")
    await app.cluster.advance(1)
    await app.resolve(keep=True)
    assert await app.result() == "a 1"


@pytest.mark.slow
@pytest.mark.parametrize("width", [2, 4])
@pytest.mark.parametrize("edit", ["add", "rename"])
async def test_an_edit_may_give_the_branches_another_argument(app, edit, width):
    async def body(ctx, edit):
        semaphore = asyncio.Semaphore(width)

        async def one(item, edit):
            async with semaphore:
                if edit == "add":
                    await ctx.step(asyncio.sleep, 1 + 12 * (item % 2))
                text = await ctx.step(app.compose if edit == "rename" else app.write, item)
                await ctx.once(app.log, item, key=f"shown {item}")
                await ctx.step(app.pay, text)

        await asyncio.gather(*[one(item, edit) for item in range(4)])
        await ctx.wait("approved")

    await app.deploy(body, "")
    await app.deploy(body, edit)
    await app.signal()
    if edit == "rename":
        assert "was skipped" in await app.parked()
        await app.deploy(body, "")
    await app.result()
    assert sum("pay" in one for one in app.calls) == 4


BATCH = """
import asyncio
from agentnode import Agent, Context, Retry
agent, PROMPT = Agent(), {!r}

@agent.task(retry=Retry(1))
async def batch(ctx: Context):
    [error] = await asyncio.gather(ctx.step(outages.check), return_exceptions=True)
    text = await ctx.step(write, PROMPT)
    await ctx.wait("approved")
    if error:
        raise error
    return text
"""


async def test_a_retry_keeps_what_was_approved_after_the_failure(app, cluster, tmp_path):
    class Outages(list):
        def check(self):
            if self:
                raise self.pop()

    names = {"outages": Outages([OSError("down")]), "write": app.write}

    def release(prompt):
        (file := tmp_path / "batch.py").write_text(BATCH.format(prompt))
        return runpy.run_path(str(file), names)

    old, new = release("brief"), release("generous")
    async with cluster.work(old["agent"]):
        app.task = await old["batch"].submit()
        await cluster.advance(1)
        await app.signal()
    async with cluster.work(new["agent"]):
        await app.tasks.retry(app.task.task_id)
        await cluster.advance(1)
        assert "step 'write'" in await app.parked()
    cluster.work(old["agent"])
    assert await app.task.result() == "brief 1"
