"""Durable calls in handlers that skip work because of a checkpoint."""

import asyncio
import itertools

import pytest
from structlog.testing import capture_logs

from agentnode import Agent, Context
from coord.testing import crash_everywhere
from tests.support.deploys import Deploys


@pytest.fixture
async def app(cluster):
    return Deploys(cluster)


@pytest.fixture
def warnings():
    with capture_logs() as logs:
        yield lambda: [one["event"] for one in logs if "checkpoint" in one["event"]]


async def answer(app, values):
    for value in values:
        await app.task.signal("go", value)
        await app.cluster.advance(5)


async def counted(ctx):
    seen = ctx.checkpoint_json([])
    for _ in range(len(seen), 5):
        seen.append(await ctx.wait("go"))
        ctx.save_checkpoint(seen)
    return "".join(seen)


def blocking(ctx):
    seen = ctx.checkpoint_json("")
    while len(seen) < 5:
        seen += ctx.wait("go")
        ctx.save_checkpoint(seen)
    return seen


async def endless(ctx):
    seen = ctx.checkpoint_json([])
    while True:
        ctx.save_checkpoint(seen)
        seen.append(await ctx.wait("go"))
        if len(seen) == 5:
            return "".join(seen)


async def in_helper(ctx):
    async def extend(text):
        return text + await ctx.wait("go")

    seen = ctx.checkpoint_json("")
    while len(seen) < 5:
        seen = await extend(seen)
        ctx.save_checkpoint(seen)
    return seen


async def before_and_after(ctx):
    seen = ctx.checkpoint_json("")
    first = await ctx.wait("go")
    while len(seen) < 3:
        seen += await ctx.wait("go")
        ctx.save_checkpoint(seen)
    return first + seen + await ctx.wait("go")


async def in_pairs(ctx):
    first = await ctx.wait("go")
    seen = ctx.checkpoint_json("")
    while len(seen) < 4:
        seen += "".join(await asyncio.gather(ctx.wait("go"), ctx.wait("go")))
        ctx.save_checkpoint(seen)
    return first + seen


async def in_stages(ctx):
    seen = ctx.checkpoint_json("")
    if not seen:
        seen = await ctx.wait("go") + await ctx.wait("go")
        ctx.save_checkpoint(seen)
        await ctx.sleep(1_000)
    return seen + await ctx.wait("go") + await ctx.wait("go") + await ctx.wait("go")


async def never_reads(ctx):
    seen = ""
    while len(seen) < 5:
        seen += await ctx.wait("go")
        ctx.save_checkpoint(seen)
    return seen


@pytest.mark.parametrize(
    "body",
    [counted, blocking, endless, in_helper, before_and_after, in_pairs, in_stages, never_reads],
)
async def test_each_round_gets_its_own_signal(app, body, warnings):
    await app.deploy(body)
    await answer(app, "abcde")
    assert await app.result() == "abcde"
    assert not warnings()


@pytest.mark.parametrize("on_change", ["park", "rerun"])
async def test_the_rounds_continue_across_deploys(app, on_change):
    for body, values in (counted, "a"), (endless, "bcd"), (counted, "e"):
        await app.deploy(body, on_change=on_change)
        await answer(app, values)
    assert await app.result() == "abcde"


async def from_the_top(ctx):
    done, seen = ctx.checkpoint_json(0), ""
    for page in range(3):
        seen += await ctx.wait("go")
        ctx.save_checkpoint(max(done, page + 1))
    return seen


async def passes_finished_rounds(ctx):
    state, seen = ctx.checkpoint_json({"pages": 3, "done": 0}), ""
    for page in range(state["pages"]):
        seen += await ctx.wait("go")
        if page < state["done"]:
            continue
        ctx.save_checkpoint({**state, "done": page + 1})
    return seen


async def saves_elsewhere(ctx):
    done, seen, save = ctx.checkpoint_json(0), "", ctx.save_checkpoint
    for page in range(3):
        seen += await ctx.wait("go")
        save(max(done, page + 1))
    return seen


@pytest.mark.parametrize("body", [from_the_top, passes_finished_rounds, saves_elsewhere])
async def test_any_other_loop_replays_from_the_top_with_a_warning(app, body, warnings):
    await app.deploy(body)
    await answer(app, "abc")
    assert await app.result() == "abc"
    assert "wait 'go' replays the outcome of an equal call" in warnings()[0]


async def test_a_loop_whose_helper_saves_the_checkpoint_is_reported(app, warnings):
    async def body(ctx):
        def finish(page):
            ctx.save_checkpoint(page + 1)

        for page in range(ctx.checkpoint_json(0), 2):
            await ctx.sleep(1_000, key=f"rest {page}")
            await ctx.send("out", "done")
            finish(page)

    await app.deploy(body)
    assert "step 'send' replays the outcome of an equal call" in warnings()[0]


async def test_a_loop_that_repeats_its_saved_round_replays_it(app):
    async def body(ctx):
        for page in range(ctx.checkpoint_json(0), 3):
            await ctx.step(app.pay, page)
            ctx.save_checkpoint(page)
            await ctx.sleep(1_000, key=f"rest {page}")

    await app.deploy(body)
    await app.result()
    assert app.calls == ["pay 0", "pay 1", "pay 2"]


async def test_each_round_needs_its_own_approval(app):
    async def body(ctx):
        for page in range(ctx.checkpoint_json(0), 3):
            await ctx.sleep(100)
            await ctx.approve("next", "Pay the next batch?")
            await ctx.step(app.pay, page)
            ctx.save_checkpoint(page + 1)

    await app.deploy(body)
    for approved in range(3):
        assert len(app.calls) == approved
        await app.tasks.decide(app.task.task_id, "next", approve=True)
        await app.cluster.advance(5)
    await app.result()


async def test_each_round_sleeps_after_its_checkpoint(app):
    times = []

    async def body(ctx):
        for page in range(ctx.checkpoint_json(0), 4):
            times.append(app.cluster.now)
            ctx.save_checkpoint(page + 1)
            await ctx.sleep(5_000)

    await app.deploy(body)
    assert [round((b - a).total_seconds()) for a, b in itertools.pairwise(times)] == [5, 5, 5]


async def test_equal_calls_on_skipped_lines_do_not_hinder_the_run(app):
    async def body(ctx):
        for page in range(ctx.checkpoint_json(0), 3):
            await ctx.sleep(1_000)
            await ctx.step(app.log, "round")
            ctx.save_checkpoint(page + 1)
            await ctx.sleep(2_000)
        await ctx.sleep(4_000)
        return (app.cluster.now - began).total_seconds()

    began = app.cluster.now
    await app.deploy(body)
    assert round(await app.result()) == 13
    assert app.calls == ["log round"] * 3


async def test_messages_and_updates_count_once_at_every_crash_point():
    agent = Agent()

    @agent.task()
    async def add_up(ctx: Context) -> None:
        for page in range(ctx.checkpoint_json(0), 3):
            amount = await ctx.receive("in")
            await ctx.board.named("b").update("sum", lambda n, more=amount: n + more, default=0)
            ctx.save_checkpoint(page + 1)

    async def scenario(cluster):
        cluster.work(agent)
        handle = await add_up.submit()
        for amount in 1, 10, 100:
            await cluster.client.mailboxes.send("in", amount)
        await handle.result()
        assert await cluster.client.boards.named("b").get("sum") == 111

    await crash_everywhere(scenario)


async def drafts(ctx, app, reads):
    if reads:
        ctx.checkpoint_json()
    text = await ctx.step(app.write, "brief")
    ctx.save_checkpoint("drafted")
    await ctx.wait("approved")
    await ctx.sleep(1_000)
    return text


async def edited(ctx, app, reads, step, prompt):
    if reads:
        ctx.checkpoint_json()
    text = await ctx.step(getattr(app, step), prompt)
    ctx.save_checkpoint("drafted")
    await ctx.wait("approved")
    await ctx.sleep(1_000)
    return text


@pytest.mark.parametrize("reads", [False, True])
@pytest.mark.parametrize("edit", [("write", "generous"), ("compose", "brief")])
@pytest.mark.parametrize("remedy", ["rollback", "keep", "rerun"])
async def test_a_changed_step_before_the_checkpoint_parks_the_run(app, reads, edit, remedy):
    await app.deploy(drafts, app, reads)
    await app.deploy(edited, app, reads, *edit)
    await app.signal()
    assert "step 'write'" in await app.parked()
    if remedy == "rollback":
        await app.deploy(drafts, app, reads)
    else:
        await app.resolve(**{remedy: True})
    if remedy == "rerun":
        await app.signal()
    assert (await app.result() == "brief 1") == (remedy != "rerun")


async def test_a_changed_setting_after_reading_the_checkpoint_is_reported(app, warnings):
    await app.deploy(edited, app, True, "write", "brief")
    await app.deploy(edited, app, True, "write", "generous")
    await app.signal()
    assert "ran with other arguments than before the checkpoint" in warnings()[0]


async def test_each_round_has_its_own_steps_children_and_watches(app):
    async def body(ctx):
        seen, board = ctx.checkpoint_json([]), ctx.board.named("b")
        while len(seen) < 3:
            await board.set("text", await ctx.step(app.write, "same"))
            await ctx.call(app.child, "same")
            seen.append((await board.watch("text")).value)
            ctx.save_checkpoint(seen)
        return seen

    await app.deploy(body)
    assert await app.result() == ["same 1", "same 2", "same 3"]
    assert app.calls == ["write same", "child same"] * 3


async def test_the_stage_after_a_checkpoint_is_not_a_change(app):
    async def first_stage(ctx):
        ctx.checkpoint_json()
        await ctx.step(app.write, "outline")
        await ctx.wait("approved")
        ctx.save_checkpoint("outlined")
        await ctx.sleep(100_000)

    async def second_stage(ctx):
        assert ctx.checkpoint
        text = await ctx.step(app.write, "text")
        await ctx.wait("published")
        return text

    await app.deploy(first_stage)
    await app.signal()
    await app.deploy(second_stage, seconds=100)
    await app.signal("published")
    assert await app.result() == "text 2"


async def test_the_worker_warns_about_output_and_charges_that_a_checkpoint_loses(cluster, warnings):
    agent = Agent()

    @agent.task(durable_output=True)
    async def pages(ctx: Context) -> None:
        for page in range(ctx.checkpoint_json(0), 2):
            ctx.emit(page)
            ctx.charge("usd", 1)
            ctx.save_checkpoint(page + 1)
            await ctx.sleep(1_000)

    cluster.work(agent)
    await (await pages.submit()).result()
    assert "charges outside a step" in warnings()[0]
    assert "durable output" in warnings()[1]
