"""What an operator's decisions do to a failed effect and to the children under a lost lock."""

from contextlib import suppress

import pytest

from agentnode import Agent, Context, Retry
from coord.client import TaskFailedError
from coord.client.tasks.parked import consequences
from tests.support.pages import Shell
from tests.support.strict import act, world


async def pushes(ctx, branch, repeatable=True):
    pushed = await ctx.once(act, branch, key="push", repeatable=repeatable)
    await ctx.wait("go")
    return pushed


def pushes_in_thread(ctx, branch):
    pushed = ctx.once(act, branch, key="push", repeatable=True)
    ctx.wait("go")
    return pushed


async def looks_up_branch(ctx, branch):
    return await pushes(ctx, await ctx.step(str.lower, branch))


async def park_with(app, body, branch, *settings):
    await app.deploy(body, branch, *settings)
    await app.retry()
    assert await app.parked()
    return await app.tasks.preview_resolve(app.task.task_id)


@pytest.mark.parametrize(
    ("body", "rerun"),
    [(pushes, True), (pushes, False), (pushes_in_thread, True), (looks_up_branch, True)],
)
async def test_a_failed_repeatable_effect_runs_with_corrected_arguments(app, body, rerun):
    world.outages["main"] = 99
    await app.deploy(body, "main")
    change = await park_with(app, body, "master")
    assert "runs again with the current arguments" in consequences(change, rerun=rerun)[-1]
    await app.resolve(rerun=rerun, keep=not rerun)
    await app.deploy(body, "master")
    await app.signal()
    assert (await app.result(), world.ledger) == ("master", ["master"])


async def test_a_rerun_does_not_repeat_an_effect_whose_failure_was_handled(app):
    async def body(ctx, branch):
        branch = await ctx.step(str.lower, branch)
        try:
            pushed = await ctx.once(act, branch, key="push", repeatable=True)
        except ConnectionError:
            pushed = await ctx.step(act, "alert")
        await ctx.wait("go")
        return pushed

    world.outages["main"] = 99
    await app.deploy(body, "main")
    await app.deploy(body, "master")
    await app.signal()
    await app.resolve(rerun=True)
    assert "another key" in await app.parked()
    assert world.ledger == ["alert"]


@pytest.mark.parametrize("last_decision", ["rerun", "keep"])
async def test_each_correction_needs_its_own_decision(app, last_decision):
    world.outages.update(main=99, trunk=99, mian=99)
    await app.deploy(pushes, "main")
    for branch in "trunk", "mian", "master":
        change = await park_with(app, pushes, branch)
        assert "--rerun runs it with the new arguments" in change.reason
        assert "runs again with the current arguments" in consequences(change, rerun=False)[0]
        assert not world.ledger
        await app.resolve(**{last_decision if branch == "master" else "rerun": True})
    await app.signal()
    assert (await app.result(), world.ledger) == ("master", ["master"])


async def test_a_rerun_does_not_repeat_an_effect_that_is_not_repeatable(app):
    world.outages["main"] = 99
    await app.deploy(pushes, "main", False)
    await park_with(app, pushes, "master", False)
    await app.resolve(rerun=True)
    assert "another key" in await app.parked()
    assert not world.ledger


async def test_a_rerun_does_not_repeat_an_effect_that_has_succeeded(app):
    await app.deploy(pushes, "main")
    await app.deploy(pushes, "master")
    await app.signal()
    await app.resolve(rerun=True)
    assert "another key" in await app.parked()
    assert world.ledger == ["main"]


@pytest.mark.parametrize("form", ["result", "step", "failure"])
async def test_a_rerun_does_not_trust_a_child_that_found_nothing_before_the_lock_was_lost(
    app, cluster, form
):
    agent, seats = Agent(), {}

    def holder() -> str | None:
        return seats.get("1A")

    @agent.task(retry=Retry(1))
    async def look(ctx: Context) -> str | None:
        if form == "failure":
            return seats["1A"]
        found = await ctx.step(holder)
        if form == "step":
            await ctx.step(act, "log")
        return found

    @agent.task(retry=Retry(1))
    async def book(ctx: Context) -> None:
        async with ctx.lock("seats"):
            found = None
            with suppress(*[TaskFailedError] * (form == "failure")):
                found = await ctx.call(look)
            if found is None:
                await ctx.step(act, "book")

    world.outages["log" if form == "step" else "book"] = 1
    cluster.work(agent)
    app.task = await book.submit()
    await cluster.advance(60)
    await cluster.client.locks.release(await cluster.client.locks.acquire("seats"))
    seats["1A"] = "ann"
    await app.retry()
    await app.resolve(rerun=True)
    await cluster.advance(60)
    assert "book" not in world.ledger
    assert "was not repeated by the rerun" in await app.parked()
    said = await Shell(cluster.client.endpoints).run(f"coord task explain {app.task.task_id}")
    assert "after the other holder" in said
    assert "rollback" not in said


async def test_the_preview_of_keep_says_that_an_inserted_step_runs(app):
    async def body(ctx, pulls):
        if pulls:
            await ctx.step(act, "pull")
        await pushes(ctx, "main")

    world.outages["main"] = 99
    await app.deploy(body, False)
    change = await park_with(app, body, True)
    assert "run the new call" in consequences(change, rerun=False)[0]
