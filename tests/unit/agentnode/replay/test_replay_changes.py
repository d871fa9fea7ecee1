"""Code that changes while a run is in flight never changes what the outside world has seen."""

import asyncio
import contextlib
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from agentnode import WaitTimeoutError
from tests.support.deploys import Deploys


@pytest.fixture
async def app(cluster):
    return Deploys(cluster)


async def refund(ctx, app, prompt):
    draft = await ctx.step(app.write, prompt)
    await ctx.step(app.pay, draft)
    await ctx.wait("approved")
    return draft


async def edited(ctx, app):
    draft = await ctx.step(app.write, "generous")
    await ctx.step(app.pay, draft)
    await ctx.wait("approved")
    return draft


def blocking_refund(ctx, app, prompt):
    draft = ctx.step(app.write, prompt)
    ctx.step(app.pay, draft)
    ctx.wait("approved")
    return draft


async def steps(ctx, app, *names):
    """Make the named calls in order, and return the outcome of the last step that has one."""
    last = None
    for name, _, argument in (one.partition(" ") for one in names):
        if name == "wait":
            await ctx.wait(argument or "approved")
        elif name == "send":
            await ctx.send("inbox", argument)
        else:
            last = await ctx.step(getattr(app, name), argument) or last
    return last


async def _timed_out(wait):
    with contextlib.suppress(WaitTimeoutError):
        await wait


LATER_CALLS = {
    "effect": lambda ctx, app: ctx.once(app.log, "mail", key="mail"),
    "send": lambda ctx, app: ctx.send("inbox", "hello"),
    "publish": lambda ctx, app: ctx.publish("news", "hello"),
    "board": lambda ctx, app: ctx.board.named("team").set("state", "drafted"),
    "child": lambda ctx, app: ctx.start(app.child, "hello"),
    "timed out": lambda ctx, app: _timed_out(ctx.wait("veto", timeout_ms=45_000)),
    "timed out with key": lambda ctx, app: _timed_out(ctx.wait("a", timeout_ms=45_000, key="k")),
    "pending": lambda ctx, app: asyncio.gather(ctx.wait("approved"), ctx.sleep(45_000)),
    "message": lambda ctx, app: ctx.receive("own"),
    "message with key": lambda ctx, app: ctx.receive("own", key="answer"),
}


@pytest.mark.slow
@pytest.mark.parametrize("kind", LATER_CALLS)
async def test_a_changed_step_parks_the_run_whichever_call_follows_it(app, kind):
    async def body(ctx, prompt):
        draft = await ctx.step(app.write, prompt)
        await LATER_CALLS[kind](ctx, app)
        await ctx.sleep(45_000)
        return draft

    await app.cluster.client.topics.create("news")
    await app.deploy(body, "brief")
    await app.deploy(body, "generous")
    await app.cluster.client.mailboxes.send("own", "yes")
    for _ in range(2):
        await app.deploy(body, "generous")
        assert "step 'write'" in await app.parked()
    await app.deploy(body, "brief")
    await app.cluster.client.mailboxes.send("own", "yes")
    if kind == "pending":
        await app.signal()
    assert await app.result() == "brief 1"


async def test_a_wait_protects_its_draft_through_a_cancellation_and_a_retry(app):
    await app.deploy(refund, app, "brief")
    await app.task.cancel()
    await app.deploy(edited, app)
    await app.tasks.retry(app.task.task_id)
    await app.signal()
    await app.deploy(edited, app)
    assert await app.parked()
    await app.deploy(refund, app, "brief")
    assert await app.result() == "brief 1"


async def test_a_fallback_in_an_exception_handler_is_protected(app):
    async def body(ctx, prompt):
        try:
            await ctx.step(int, "no number")
        except ValueError:
            await ctx.step(app.write, prompt)
        await ctx.wait("approved")

    await app.deploy(body, "brief")
    await app.deploy(body, "generous")
    await app.signal()
    assert await app.parked()


async def test_parking_runs_no_cleanup(app):
    async def body(ctx, prompt):
        async def mail():
            await ctx.wait("approved")
            await ctx.once(app.slowly, "mail", 5, key="mail")

        try:
            await asyncio.gather(ctx.step(app.slowly, prompt, 1), mail())
        finally:  # agentnode: ignore
            await ctx.step(app.log, "cleanup")

    await app.deploy(body, "a")
    await app.deploy(body, "b")
    await app.signal()
    assert await app.parked()
    assert app.calls == ["write a/1"]
    await app.deploy(body, "a")
    await app.result()
    assert app.calls[1:] == ["write mail/5", "log cleanup"]


# ---- concurrency

SECONDS = (9, 1, 3, 7, 2, 5, 4, 6)


async def gathered(ctx, item):
    return await asyncio.gather(*map(item, SECONDS))


async def with_semaphore(ctx, item):
    permits = asyncio.Semaphore(2)

    async def limited(seconds):
        async with permits:
            return await item(seconds)

    return await asyncio.gather(*map(limited, SECONDS))


async def staggered(ctx, item):
    started = []
    for seconds in SECONDS:
        started.append(asyncio.create_task(item(seconds)))
        await asyncio.sleep(1)
    return await asyncio.gather(*started)


async def with_pool(ctx, item):
    todo, done = list(SECONDS), {}

    async def work():
        while todo:
            seconds = todo.pop(0)
            await asyncio.sleep(0.1)
            done[seconds] = await item(seconds)

    await asyncio.gather(work(), work(), work())
    return [done[one] for one in SECONDS]


async def fan_out(ctx, app, spread, prompt):
    async def item(seconds):
        text = await ctx.step(app.slowly, prompt, seconds)
        await ctx.step(app.pay, text)
        await ctx.send("inbox", text)
        return text

    texts = await spread(ctx, item)
    await ctx.wait("approved")
    return texts


@pytest.mark.slow
@pytest.mark.parametrize("spread", [gathered, with_semaphore, staggered, with_pool])
async def test_a_fan_out_survives_a_crash_and_is_parked_by_an_edit(app, spread):
    await app.deploy(fan_out, app, spread, "a", seconds=6.5)
    app.workers.kill()
    await app.deploy(fan_out, app, spread, "a", seconds=120)
    assert (await app.task.status()).name == "SUSPENDED"
    await app.deploy(fan_out, app, spread, "b")
    await app.signal()
    assert await app.parked()
    await app.deploy(fan_out, app, spread, "a")
    paid = sorted(one.removeprefix("pay ") for one in app.calls if one.startswith("pay"))
    assert sorted(await app.result()) == paid


async def test_a_step_renamed_in_a_branch_parks_the_run_before_its_parent_acts(app):
    async def body(ctx, function):
        async def branch(prompt):
            return await ctx.step(function, prompt)

        texts = await asyncio.gather(branch("a"), branch("b"))
        await ctx.wait("approved")
        await ctx.step(app.pay, texts)

    await app.deploy(body, app.write)
    await app.deploy(body, app.compose)
    await app.signal()
    assert await app.parked()
    assert not [one for one in app.calls if one.startswith("pay")]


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


# ---- operators


@pytest.mark.slow
@pytest.mark.parametrize(("how", "result"), [("keep", "Dear Ann"), ("rerun", "Hi Ann")])
async def test_other_content_for_an_approval_needs_a_rollback_or_a_new_decision(app, how, result):
    async def body(ctx, greeting):
        return await ctx.approve("letter", f"{greeting} Ann")

    await app.deploy(body, "Dear")
    await app.deploy(body, "Hi")
    await app.task.decide("letter")
    await app.cluster.advance(1)
    assert "'approve letter' has another value for content" in await app.parked()
    await app.resolve(**{how: True})
    if how == "rerun":
        assert (await app.task.status()).name == "SUSPENDED"
        request = await app.task.wait_for_approval("letter")
        await app.task.decide("letter", request_id=request.request_id)
    else:
        assert "--keep never skips a decision" in await app.parked()
        await app.deploy(body, "Dear")
    assert await app.result() == result


async def test_keep_gives_all_changed_calls_their_recorded_outcomes(app):
    await app.deploy(steps, app, "write a", "write b", "wait", "wait second")
    await app.deploy(steps, app, "write c", "write d", "wait", "wait second")
    await app.signal()
    await app.resolve(keep=True)
    await app.signal("second")
    assert await app.result() == "b 2"


async def test_keep_pairs_concurrent_steps_by_their_start_and_keeps_their_order(app):
    seen = []

    async def body(ctx, prompt):
        calls = [asyncio.create_task(ctx.step(app.slowly, prompt, one)) for one in SECONDS]
        finished = [await one for one in asyncio.as_completed(calls)]
        seen.append([finished, [one.result() for one in calls]])
        await ctx.wait("approved")
        return seen[-1]

    await app.deploy(body, "a")
    await app.deploy(body, "b")
    await app.signal()
    await app.resolve(keep=True)
    assert await app.result() == seen[0]


async def test_keep_does_not_give_one_outcome_to_an_inserted_call_and_to_its_own(app):
    await app.deploy(steps, app, "write a", "wait")
    await app.deploy(steps, app, "write b", "write a", "wait")
    await app.signal()
    await app.resolve(keep=True)
    assert "step 'write' is new" in await app.parked()


async def test_rerun_asks_again_and_names_what_it_does_not_undo(app):
    await app.deploy(steps, app, "log x", "write a", "send same", "send a", "wait")
    await app.deploy(steps, app, "log x", "write b", "send same", "send b", "wait")
    await app.signal()
    change = await app.tasks.preview_resolve(app.task.task_id)
    assert [one.number for one in change.passes] == [3, 4]
    await app.resolve(rerun=True)
    assert (await app.task.status()).name == "SUSPENDED"
    await app.signal()
    assert await app.result() == "b 2"
    assert app.calls == ["log x", "write a", "write b"]
    assert (await app.cluster.client.mailboxes.send("inbox", "next")).offset == 4


async def test_keep_serves_a_step_that_was_renamed_in_a_loop(app):
    async def body(ctx, function):
        texts = [await ctx.step(function, item) for item in "abc"]
        await ctx.wait("approved")
        return texts

    await app.deploy(body, app.write)
    await app.deploy(body, app.compose)
    await app.signal()
    change = await app.tasks.preview_resolve(app.task.task_id)
    assert (len(change.pairs), len(change.later)) == (1, 2)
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


# ---- ctx.patched


async def with_patch(ctx, app):
    return await refund(ctx, app, "generous" if await ctx.patched("tone") else "brief")


def blocking_with_patch(ctx, app):
    return blocking_refund(ctx, app, "generous" if ctx.patched("tone") else "brief")


@pytest.mark.slow
@pytest.mark.parametrize("new", [with_patch, blocking_with_patch])
async def test_a_patch_serves_old_and_new_runs(app, new):
    await app.deploy(refund, app, "brief")
    await app.deploy(new, app)
    await app.signal()
    assert await app.result() == "brief 1"
    for later, result in ((new, app), "generous 2"), ((refund, app, "generous"), "generous 3"):
        app.task = None
        await app.deploy(new, app)
        await app.deploy(*later)
        await app.signal()
        assert await app.result() == result


async def test_a_patch_applies_to_an_old_run_that_has_not_reached_it(app):
    async def old(ctx):
        await ctx.sleep(45_000)

    async def new(ctx):
        before = await ctx.patched("before")
        await ctx.sleep(45_000)
        after = await asyncio.gather(ctx.patched("after"), ctx.patched("after"))
        await ctx.step(app.log, "x")
        await ctx.wait("approved")
        return [before, *after]

    await app.deploy(old)
    await app.deploy(new)
    await app.signal()
    assert await app.result() == [False, True, True]
