"""Code that changes while a run is in flight never changes what the outside world has seen."""

import asyncio
import contextlib
import itertools
import runpy

import pytest

from agentnode import Agent, WaitTimeoutError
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
        elif name == "sleep":
            await ctx.sleep(45_000)
        else:
            last = await ctx.step(getattr(app, name), argument) or last
    return last


async def test_an_edited_prompt_parks_the_run_before_the_step_until_a_rollback(app):
    await app.deploy(refund, app, "brief")
    await app.deploy(edited, app)
    await app.signal()
    assert "step 'write' in edited has other arguments than in entry 1" in await app.parked()
    await app.deploy(refund, app, "brief")
    assert await app.result() == "brief 1"
    assert app.calls == ["write brief", "pay brief 1"]


@pytest.mark.parametrize("handler", [refund, blocking_refund])
async def test_a_changed_setting_parks_the_run_once_the_outcome_differs(app, handler):
    await app.deploy(handler, app, "brief")
    for _ in range(2):
        await app.deploy(handler, app, "generous")
        await app.signal()
        assert "another outcome" in await app.parked()
    await app.deploy(handler, app, "brief")
    assert await app.result() == "brief 1"
    assert app.calls == ["write brief", "pay brief 1", "write generous"]


async def test_an_edited_constant_counts_as_changed_code(cluster, tmp_path):
    paid, file = [], tmp_path / "shop.py"

    def release(cents):
        file.write_text(
            f"from agentnode import Agent, Context\nagent, CENTS = Agent(), {cents}\n"
            "@agent.task()\nasync def bill(ctx: Context):\n"
            "    await ctx.step(pay, CENTS)\n    await ctx.wait('approved')\n"
        )
        return runpy.run_path(str(file), {"pay": paid.append})

    old, new = release(100), release(200)
    async with cluster.work(old["agent"]):
        task = await old["bill"].submit()
        await cluster.advance(1)
    cluster.work(new["agent"])
    await task.signal("approved")
    await cluster.advance(1)
    assert (await cluster.client.tasks.explain(task.task_id)).reasons == ("PARKED",)
    assert paid == [100]


async def test_a_step_that_gets_the_time_continues_while_its_outcome_is_the_same(app):
    clock = itertools.count()

    async def body(ctx):
        for _ in range(3):
            await ctx.step(app.log, next(clock))
            await ctx.wait("approved")
        return "done"

    await app.deploy(body)
    for _ in range(3):
        await app.signal()
    assert await app.result() == "done"


async def _timed_out(wait):
    with contextlib.suppress(WaitTimeoutError):
        await wait


COMMITMENTS = {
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
@pytest.mark.parametrize("kind", COMMITMENTS)
async def test_every_commitment_protects_the_steps_before_it(app, kind):
    async def body(ctx, prompt):
        draft = await ctx.step(app.write, prompt)
        await COMMITMENTS[kind](ctx, app)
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


@pytest.mark.slow
@pytest.mark.parametrize(
    ("old", "new", "result"),
    [
        ("write a, wait", "log x, write a, wait", "a 1"),
        ("log x, write a, wait", "write a, wait, log y, pay z", "a 1"),
        ("log x, write a, wait", "write a, log x, wait", "a 1"),
        ("write a, wait", "write a, write b, wait", "b 2"),
        ("write a, send x, wait", "write a, log x, wait", "a 1"),
        ("write a, sleep, wait", "write b, sleep, wait", "b 2"),
        ("send x, write a, sleep, wait", "send x, write b, sleep, wait", "b 2"),
    ],
)
async def test_changes_that_leave_the_past_intact_continue(app, old, new, result):
    await app.deploy(steps, app, *old.split(", "))
    await app.deploy(steps, app, *new.split(", "))
    await app.signal()
    assert await app.result() == result


@pytest.mark.slow
@pytest.mark.parametrize(
    ("new", "reason"),
    [
        ("compose a, send x, wait", "'compose' in steps is new, and step 'write' of entry 1"),
        ("compose a, wait other", "'compose' in steps is new"),
        ("compose a", "'compose' in steps is new"),
        ("write b, write a, send x, wait", "'write' in steps has other arguments"),
        ("write a, send y, wait", "'send' in steps has other arguments"),
        ("send x, send y, write b, wait", "'send' in steps is new, and wait 'approved' of entry"),
    ],
)
async def test_other_changes_park_on_every_worker_and_can_be_rolled_back(app, new, reason):
    await app.deploy(steps, app, "write a", "send x", "wait")
    for _ in range(2):
        await app.deploy(steps, app, *new.split(", "))
        await app.signal()
        assert reason in await app.parked()
    await app.deploy(steps, app, "write a", "send x", "wait")
    assert await app.result() == "a 1"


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


@pytest.mark.slow
@pytest.mark.parametrize("is_signal", [True, False])
async def test_concurrent_waits_without_a_note_count_unless_they_are_sleeps(app, is_signal):
    async def body(ctx, prompt):
        draft = await ctx.step(app.write, prompt)
        await asyncio.gather(
            ctx.wait("approved") if is_signal else ctx.sleep(70_000), ctx.sleep(80_000)
        )
        return draft

    await app.deploy(body, "a", on_change="rerun")  # it writes the journal of release 0.3.0
    await app.deploy(body, "b")
    if is_signal:
        await app.signal()
    await app.deploy(body, "b")
    assert await app.parked() if is_signal else await app.result() == "b 2"


async def test_a_step_that_rejected_code_recorded_never_becomes_the_past(app):
    old, new = ([f"write {one}", "wait", "wait second"] for one in "ab")
    await app.deploy(steps, app, *old)
    await app.deploy(steps, app, *new)
    await app.signal()
    await app.deploy(steps, app, *old)
    await app.deploy(steps, app, *new)
    await app.signal("second")
    assert await app.parked()


async def test_a_rollback_cannot_revive_a_draft_that_was_replaced_before_the_approval(app):
    for prompt in "aba":
        await app.deploy(steps, app, f"write {prompt}", "sleep", "wait")
    await app.signal()
    assert await app.parked()
    await app.deploy(steps, app, "write b", "sleep", "wait")
    assert await app.result() == "b 2"


async def test_an_added_step_is_protected_by_the_next_commitment(app):
    await app.deploy(steps, app, "log x", "wait", "wait second")
    await app.deploy(steps, app, "write a", "log x", "wait", "wait second")
    await app.signal()
    await app.deploy(steps, app, "write b", "log x", "wait", "wait second")
    await app.signal("second")
    assert await app.parked()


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


async def test_a_retry_may_leave_out_what_the_failed_attempt_reported(app):
    async def body(ctx, number):
        try:
            await ctx.step(app.write, int(number))
            await ctx.send("inbox", "done")
        except ValueError:
            await ctx.step(app.write, "apology")
            await ctx.send("inbox", "failed")
            raise
        return "done"

    await app.deploy(body, "no number")
    await app.deploy(body, "1")
    await app.tasks.retry(app.task.task_id)
    assert await app.result() == "done"


async def test_steps_with_a_key_and_steps_inside_finished_ones_are_not_compared(app):
    async def body(ctx, prompt, *more):
        async def outer() -> str:
            return await ctx.step(app.write, prompt)

        texts = [await ctx.step(app.write, one) for one in more]
        texts += [await ctx.step(outer), await ctx.step(app.write, prompt, key="draft")]
        await ctx.wait("approved")
        return texts

    await app.deploy(body, "a")
    await app.deploy(body, "b", "c")
    await app.signal()
    assert await app.result() == ["c 3", "a 1", "a 2"]


async def test_a_resumed_loop_is_compared_from_its_checkpoint(app):
    async def body(ctx, prompt):
        for page in range(ctx.checkpoint_json(0), 3):
            text = await ctx.step(app.write, f"{prompt}{page}")
            await ctx.wait("approved", key=f"page {page}")
            ctx.save_checkpoint(page + 1)
        return text

    await app.deploy(body, "a")
    await app.signal()
    await app.deploy(body, "b")
    await app.signal()
    assert await app.parked()
    await app.deploy(body, "a")
    await app.signal()
    assert (await app.result()).startswith("a2")


async def test_on_change_rerun_repeats_the_changed_steps(app):
    await app.deploy(refund, app, "brief")
    await app.deploy(edited, app, on_change="rerun")
    await app.signal()
    assert await app.result() == "generous 2"
    with pytest.raises(ValueError, match="on_change must be 'park' or 'rerun'"):
        Agent(on_change="keep")


async def test_parking_runs_no_cleanup_and_lets_a_running_effect_finish(app):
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
    assert app.calls == ["write a/1", "write b/1", "write mail/5"]
    await app.deploy(body, "a")
    await app.result()
    assert app.calls[3:] == ["log cleanup"]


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


# ---- operators


@pytest.mark.slow
@pytest.mark.parametrize(("how", "result"), [("keep", "Dear Ann"), ("rerun", "Hi Ann")])
async def test_other_content_for_an_approval_needs_an_operator(app, how, result):
    async def body(ctx, greeting):
        return await ctx.approve("letter", f"{greeting} Ann")

    await app.deploy(body, "Dear")
    await app.deploy(body, "Hi")
    await app.task.decide("letter")
    await app.cluster.advance(1)
    assert "'approve letter' in body has other content" in await app.parked()
    await app.resolve(**{how: True})
    if how == "rerun":
        assert (await app.task.status()).name == "SUSPENDED"
        await app.task.decide("letter")
    assert await app.result() == result


@pytest.mark.parametrize("new", ["write", "compose"])
async def test_keep_gives_all_changed_calls_their_recorded_outcomes(app, new):
    await app.deploy(steps, app, "write a", "write b", "wait", "wait second")
    await app.deploy(steps, app, f"{new} c", f"{new} d", "wait", "wait second")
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


async def test_keep_does_not_guess_between_branches_that_it_cannot_tell_apart(app):
    await app.deploy(fan_out, app, with_pool, "a")
    await app.deploy(fan_out, app, with_pool, "b")
    await app.signal()
    await app.resolve(keep=True)
    assert "--keep cannot tell" in await app.parked()


async def test_keep_does_not_give_one_outcome_to_an_inserted_call_and_to_its_own(app):
    await app.deploy(steps, app, "write a", "wait")
    await app.deploy(steps, app, "write b", "write a", "wait")
    await app.signal()
    await app.resolve(keep=True)
    assert "was given entry 1" in await app.parked()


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
