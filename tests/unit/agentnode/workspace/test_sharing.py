"""Files that outlive a run, or pass between a parent and its children."""

import asyncio

import pytest

from agentnode import Context, FileSnapshot, PermanentError
from coord.testing import crash_everywhere
from tests.support.workspaces import Fleet, append, contents, world


async def turn(ctx, text):
    async with ctx.workspace("chat/7") as root:
        await ctx.step(append, root, "notes", text)
        if text == "?":
            await ctx.wait("go")
        if text == "!":
            raise PermanentError("no")
        return await ctx.step(contents, root)


def plain_turn(ctx, text):
    with ctx.workspace("chat/7") as root:
        ctx.step(append, root, "notes", text)
        if text == "?":
            ctx.wait("go")
        if text == "!":
            raise PermanentError("no")
        return ctx.step(contents, root)


@pytest.mark.slow
@pytest.mark.parametrize("body", [turn, plain_turn])
async def test_runs_take_turns_in_a_named_workspace(fleet, body):
    task = fleet.task(body)
    _, waiting, failing, last = [await fleet.start(task, text) for text in "a?!b"]
    assert world.ran == ["a", "?"]
    await fleet.signal(waiting)
    assert "no" in await fleet.error(failing)
    assert await fleet.result(last) == {"notes": "a?b"}


async def test_a_named_workspace_outlives_the_runs_that_wrote_it(fleet):
    @fleet.agent.task()
    async def short_lived(ctx: Context, text: str):
        return await turn(ctx, text)

    await fleet.start(short_lived, "a", seconds=7_200)
    assert not await fleet.cluster.client.blobs.list(owned=True)
    assert await fleet.result(await fleet.start(short_lived, "b")) == {"notes": "ab"}


@pytest.mark.slow
@pytest.mark.parametrize("sample", [8, pytest.param(None, marks=pytest.mark.long)])
async def test_a_crash_at_any_point_adds_a_turn_once(disk, sample):
    async def scenario(cluster):
        fleet = Fleet(cluster)
        task = fleet.task(turn, attempts=9)
        await fleet.start(task, "a")
        assert await fleet.result(await fleet.start(task, "b")) == {"notes": "ab"}

    assert await crash_everywhere(scenario, sample=sample) >= (sample or 11)


@pytest.mark.slow
async def test_a_restart_keeps_only_named_workspaces(fleet):
    @fleet.agent.task()
    async def rounds(ctx: Context, number: int):
        async with ctx.workspace("kept") as kept, ctx.workspace() as own:
            for root in (kept, own):
                await ctx.step(append, root, "a", str(number))
            if number < 3:
                ctx.restart(number + 1)
            return [await ctx.step(contents, root) for root in (kept, own)]

    assert await fleet.result(await fleet.start(rounds, 1)) == [{"a": "123"}, {"a": "3"}]


@pytest.mark.slow
async def test_children_try_fixes_and_the_parent_takes_one(fleet):
    @fleet.agent.task()
    async def attempt(ctx: Context, files: FileSnapshot, fix: str) -> FileSnapshot:
        async with ctx.workspace() as root:
            await ctx.restore_files(root, files)
            await ctx.step(append, root, "code", fix)
            return await ctx.snapshot_files(root)

    async def body(ctx):
        async with ctx.workspace("repository") as root:
            await ctx.step(append, root, "code", "bug")
            files = await ctx.snapshot_files(root)
            fixed = await asyncio.gather(*[ctx.call(attempt, files, fix) for fix in "12345"])
            await ctx.step(append, root, "scratch", "x")
            await ctx.restore_files(root, fixed[3])
            await ctx.step(append, root, "code", "!")
            await ctx.wait("go")
            return await ctx.step(contents, root)

    await fleet.signal(handle := await fleet.start(body))
    assert await fleet.result(handle) == {"code": "bug4!"}


@pytest.mark.slow
async def test_a_snapshot_of_a_purged_task_is_an_error(fleet):
    @fleet.agent.task()
    async def take(ctx: Context, _: None) -> FileSnapshot:
        async with ctx.workspace() as root:
            await ctx.step(append, root, "a", "1")
            return await ctx.snapshot_files(root)

    @fleet.agent.task()
    async def use(ctx: Context, files: FileSnapshot):
        async with ctx.workspace() as root:
            await ctx.restore_files(root, files)

    files = await fleet.result(await fleet.start(take))
    await fleet.run(7_200)
    assert "no longer exist" in await fleet.error(await fleet.start(use, files))
