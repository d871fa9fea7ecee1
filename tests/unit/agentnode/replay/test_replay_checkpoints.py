"""Durable calls in handlers that skip work because of a checkpoint."""

import asyncio
import contextlib

import pytest
from structlog.testing import capture_logs

from agentnode import Agent, ApprovalRejectedError, Context
from tests.support.cross_products import sampled
from tests.support.deploys import Deploys
from tests.support.offline import verdicts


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


async def resuming(ctx, keyed):
    seen = ctx.checkpoint_json("")
    while len(seen) < 2:
        seen += await ctx.wait("go", key=f"go {len(seen)}" if keyed else None)
        ctx.save_checkpoint(seen)
    return seen


def blocking(ctx, keyed):
    seen = ctx.checkpoint_json("")
    while len(seen) < 2:
        seen += ctx.wait("go", key=f"go {len(seen)}" if keyed else None)
        ctx.save_checkpoint(seen)
    return seen


async def spawned(ctx, keyed):
    return await asyncio.create_task(resuming(ctx, keyed))


@pytest.mark.slow
@sampled(
    pytest.mark.parametrize("on_change", ["park", "rerun"]),
    pytest.mark.parametrize("keyed", [True, False]),
    pytest.mark.parametrize("body", [resuming, blocking, spawned]),
)
async def test_a_resumed_loop_does_not_get_an_earlier_round(app, warnings, body, keyed, on_change):
    await app.deploy(body, keyed, on_change=on_change)
    await answer(app, "ab")
    if keyed:
        assert (await app.result(), warnings()) == ("ab", [])
    elif on_change == "park":
        assert "key that includes the round" in await app.parked()
    else:
        assert await app.result() == "aa"
        assert ["key that includes the round" in one for one in warnings()] == [True]


@pytest.mark.parametrize("reads", [True, False])
async def test_a_loop_that_starts_at_the_top_replays_every_round(app, warnings, reads):
    async def body(ctx):
        done, seen = reads and ctx.checkpoint_json(0), ""
        for page in range(3):
            seen += await ctx.wait("go")
            ctx.save_checkpoint(max(done, page + 1))
        return seen

    await app.deploy(body)
    await answer(app, "abc")
    assert await app.result() == "abc"
    assert not warnings()


async def test_a_loop_with_distinct_rounds_continues_across_a_deploy(app, warnings):
    async def before(ctx):
        for page in range(ctx.checkpoint_json(0), 3):
            await ctx.step(app.pay, page)
            ctx.save_checkpoint(page + 1)
            await ctx.wait("go", key=f"go {page}")

    async def refactored(ctx):
        page = ctx.checkpoint_json(0)
        while page < 3:
            await ctx.step(app.pay, page)
            page += 1
            ctx.save_checkpoint(page)
            await ctx.wait("go", key=f"go {page - 1}")

    await app.deploy(before)
    await app.deploy(refactored)
    await answer(app, "abc")
    await app.result()
    assert (app.calls, warnings()) == (["pay 0", "pay 1", "pay 2"], [])


async def test_a_loop_whose_helper_saves_the_checkpoint_is_parked(app):
    async def body(ctx):
        def finish(page):
            ctx.save_checkpoint(page + 1)

        for page in range(ctx.checkpoint_json(0), 2):
            await ctx.sleep(1_000, key=f"rest {page}")
            await ctx.send("out", "done")
            finish(page)

    await app.deploy(body)
    assert "step 'send' in body matches entry" in await app.parked()


async def test_a_loop_that_repeats_its_saved_round_replays_it(app):
    async def body(ctx):
        for page in range(ctx.checkpoint_json(0), 3):
            await ctx.step(app.pay, page)
            ctx.save_checkpoint(page)
            await ctx.sleep(1_000, key=f"rest {page}")

    await app.deploy(body)
    await app.result()
    assert app.calls == ["pay 0", "pay 1", "pay 2"]


@pytest.mark.slow
@pytest.mark.parametrize("on_change", ["park", "rerun"])
@pytest.mark.parametrize("is_distinct", [True, False])
async def test_no_round_reuses_an_approval(app, warnings, is_distinct, on_change):
    async def body(ctx):
        await ctx.approve("start", "Begin?")
        for page in range(ctx.checkpoint_json(0), 2):
            with contextlib.suppress(ApprovalRejectedError):
                await ctx.approve("next", page if is_distinct else "Pay the next batch?")
                await ctx.step(app.pay, page)
            ctx.save_checkpoint(page + 1)

    await app.deploy(body, on_change=on_change)
    for name, approve in ("start", True), ("next", True), ("next", False):
        await app.tasks.decide(app.task.task_id, name, approve=approve)
        await app.cluster.advance(5)
    assert app.calls == ["pay 0"]
    if is_distinct:
        await app.result()
        assert not warnings()
    else:
        assert "include the round in the name" in (await app.task.info()).last_error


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


@pytest.mark.slow
@sampled(
    pytest.mark.parametrize("reads", [False, True]),
    pytest.mark.parametrize("edit", [("write", "generous"), ("compose", "brief")]),
    pytest.mark.parametrize("remedy", ["rollback", "keep", "rerun"]),
)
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
    assert "ran with other arguments than before the checkpoint" in "".join(warnings())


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
            await ctx.sleep(1_000, key=f"rest {page}")

    cluster.work(agent)
    await (await pages.submit()).result()
    assert "charges outside a step" in warnings()[0]
    assert "durable output" in warnings()[1]


# ---- an equal call in every round


def read_settings_of(app):
    def read_settings():
        app.calls.append("settings")
        return app.settings.pop(0)

    return read_settings


async def equal_step(ctx, app):
    for page in range(ctx.checkpoint_json(0), 3):
        await ctx.step(read_settings_of(app))
        await ctx.step(app.pay, page)
        await ctx.sleep(1_000, key=f"within {page}")
        ctx.save_checkpoint(page + 1)


def equal_step_in_a_thread(ctx, app):
    for page in range(ctx.checkpoint_json(0), 3):
        ctx.step(read_settings_of(app))
        ctx.step(app.pay, page)
        ctx.save_checkpoint(page + 1)
        ctx.sleep(1_000, key=f"after {page}")


@pytest.mark.parametrize("body", [equal_step, equal_step_in_a_thread])
async def test_a_resumed_loop_runs_an_equal_step_once_in_each_round(app, body):
    app.settings = [100, 100, 100]
    await app.deploy(body, app)
    await app.result()
    assert app.calls == [call for page in range(3) for call in ("settings", f"pay {page}")]
    assert (await app.task.info()).attempt == 1


async def test_an_equal_step_with_another_outcome_parks_a_resumed_loop(app):
    app.settings = [100, 50]
    await app.deploy(equal_step_in_a_thread, app)
    assert "key that includes the round" in await app.parked()
    await app.deploy(equal_step_in_a_thread, app)
    assert await app.parked()
    assert app.calls == ["settings", "pay 0", "settings"]


async def test_check_does_not_report_such_a_loop_as_parked(app):
    async def body(ctx):
        for page in range(ctx.checkpoint_json(0), 2):
            await ctx.step(app.log, "round")
            await ctx.step(app.pay, page)
            ctx.save_checkpoint(page + 1)
            await ctx.wait("approved", key=f"go {page}")

    await app.deploy(body)
    assert await verdicts(app.cluster.client, app.agent) == {"undecided": 1}


@pytest.mark.slow
async def test_a_resumed_loop_writes_the_board_again(app):
    async def body(ctx):
        board = ctx.board.named("status")
        for page in range(ctx.checkpoint_json(0), 3):
            await board.set("phase", "copying")
            await ctx.wait("go", key=f"go {page}")
            await board.set("phase", "idle")
            ctx.save_checkpoint(page + 1)
            await ctx.sleep(1_000, key=f"rest {page}")

    await app.deploy(body)
    for _ in range(3):
        assert await app.cluster.client.boards.named("status").get("phase") == "copying"
        await app.signal("go")
    await app.result()
    assert await app.cluster.client.boards.named("status").get("phase") == "idle"


async def test_a_loop_that_starts_at_the_top_does_not_repeat_an_equal_step(app):
    async def body(ctx):
        done = ctx.checkpoint_json(0)
        for page in range(3):
            await ctx.step(app.log, "round")
            await ctx.sleep(1_000, key=f"rest {page}")
            ctx.save_checkpoint(max(done, page + 1))

    await app.deploy(body)
    await app.result()
    assert app.calls == ["log round"] * 3
