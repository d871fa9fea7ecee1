"""Steps that overlap in one workspace."""

import asyncio
import contextlib
import os

import pytest

from agentnode import Retry
from tests.support.workspaces import append, append_slowly, contents, slow_disk, world


def gathering(*steps, policy=None):
    async def body(ctx):
        async with ctx.workspace() as root:
            with ctx.retrying(policy or Retry(1)):
                await asyncio.gather(*[ctx.step(one[0], root, *one[1:]) for one in steps])
            return await ctx.step(contents, root)

    return body


async def think(root, seconds):
    world.ran.append("think")
    await asyncio.sleep(seconds)


async def in_process(root, name, text, seconds):
    """A write that Python does not see."""
    os.system(f"printf {text} >> {root}/{name}")  # noqa: ASYNC221
    world.ran.append(text)
    await asyncio.sleep(seconds)
    if world.outages[text] > 0:
        world.outages[text] -= 1
        raise ConnectionError(text)


@pytest.mark.slow
async def test_a_finished_step_does_not_record_half_of_another(fleet):
    body = gathering((append_slowly, "a", "1", 4), (in_process, "b", "2", 20))
    handle = await fleet.start(body, seconds=10)
    assert not await fleet.entries(handle, "append")
    fleet.workers.kill()
    await fleet.run()
    assert await fleet.result(handle) == {"a": "1", "b": "2"}


async def test_steps_do_not_wait_for_each_other_while_no_file_has_changed(fleet):
    handle = await fleet.start(gathering((think, 1), (think, 20)), seconds=10)
    assert len(await fleet.entries(handle, "think")) == 1


async def test_only_the_failed_step_of_a_group_is_taken_back(fleet):
    world.outages["1"] = 1
    steps = [(append_slowly, f"dir/{text}", text, 4) for text in "123"]
    assert await fleet.result(await fleet.start(gathering(*steps))) == {
        f"dir/{n}": n for n in "123"
    }
    assert sorted(world.ran) == ["1", "1", "2", "3"]


async def test_tries_in_a_group_take_back_only_their_own_changes(fleet):
    world.outages.update({"1": 2, "3": 1})
    steps = [(append_slowly, f"dir/{text}", text, 4) for text in "123"]
    handle = await fleet.start(
        fleet.task(gathering(*steps, policy=Retry(3, backoff_initial_ms=10)), attempts=1)
    )
    assert await fleet.result(handle) == {f"dir/{n}": n for n in "123"}
    assert sorted(world.ran) == list("111233")


async def ask(question):
    await asyncio.sleep(2)
    if world.outages["ask"] > 0:
        world.outages["ask"] -= 1
        raise ConnectionError("the model is down")


async def test_a_step_without_files_is_repeated_alone_beside_a_subprocess(fleet):
    async def body(ctx):
        async with ctx.workspace() as root:
            await asyncio.gather(ctx.step(in_process, root, "a", "1", 4), ctx.step(ask, "why"))
            return await ctx.step(contents, root)

    world.outages["ask"] = 1
    assert (await fleet.result(await fleet.start(body)), world.ran) == ({"a": "1"}, ["1"])


SUBPROCESSES = (in_process, "a", "1", 4), (in_process, "b", "2", 6)


async def test_a_try_whose_changes_are_unknown_repeats_its_group(fleet):
    world.outages["1"] = 1
    handle = await fleet.start(gathering(*SUBPROCESSES, policy=Retry(3, backoff_initial_ms=10)))
    assert (await fleet.result(handle), sorted(world.ran)) == ({"a": "1", "b": "2"}, list("1122"))


async def test_a_failure_whose_changes_are_unknown_parks_the_retry(fleet):
    world.outages["1"] = 1
    handle = await fleet.start(gathering(*SUBPROCESSES))
    assert "step 'in_process' runs again, but the files" in await fleet.parked(handle)
    await fleet.tasks.resolve(handle.task_id, rerun=True)
    await fleet.run()
    assert await fleet.result(handle) == {"a": "1", "b": "2"}


async def test_an_operator_can_repeat_such_a_step_on_what_it_left(fleet):
    world.outages["1"] = 1
    handle = await fleet.start(gathering(*SUBPROCESSES))
    await fleet.tasks.resolve(handle.task_id, keep=True)
    await fleet.run()
    assert await fleet.result(handle) == {"a": "11", "b": "2"}


async def test_a_retry_from_a_step_repeats_its_group(fleet):
    async def body(ctx):
        await gathering(*SUBPROCESSES)(ctx)
        async with ctx.workspace() as root:
            await ctx.step(append, root, "c", "3")
            return await ctx.step(contents, root)

    world.outages["3"] = 1
    handle = await fleet.start(fleet.task(body, attempts=1))
    second = (await fleet.entries(handle, "in_process"))[1]
    await fleet.tasks.retry(handle.task_id, from_entry=second)
    await fleet.run()
    assert await fleet.result(handle) == {"a": "1", "b": "2", "c": "3"}


async def test_a_branch_keeps_the_workspace_after_its_block_has_failed(fleet):
    async def body(ctx):
        async def branch(root):
            with ctx.retrying(Retry(2, backoff_initial_ms=1_000)):
                await ctx.step(in_process, root, "a", "1", 0)
            await ctx.step(in_process, root, "a", "2", 0)

        with contextlib.suppress(ConnectionError):
            async with ctx.workspace() as root:
                other = asyncio.create_task(branch(root))
                await ctx.step(ask, "why")
        await other
        async with ctx.workspace() as root:
            return await ctx.step(contents, root)

    world.outages.update({"1": 1, "ask": 1})
    assert await fleet.result(await fleet.start(body)) == {"a": "12"}


async def test_a_step_may_write_after_its_inner_step_while_another_one_starts(fleet):
    async def body(ctx):
        async def outer(root):
            await ctx.step(append_slowly, root, "a", "1", 8)
            await asyncio.sleep(0.005)
            append(root, "a", "2")

        async def branch(root):
            await ctx.step(append_slowly, root, "b", "3", 4)
            await ctx.step(append, root, "b", "4")

        async with ctx.workspace() as root:
            await asyncio.gather(branch(root), ctx.step(outer, root))
            return await ctx.step(contents, root)

    with slow_disk(lambda: 0.1):
        assert await fleet.result(await fleet.start(body)) == {"a": "12", "b": "34"}


async def test_a_restore_waits_for_a_step_that_is_just_starting(fleet):
    async def body(ctx):
        async def undo(root, files):
            await asyncio.sleep(0.05)
            await ctx.restore_files(root, files)

        async with ctx.workspace() as root:
            await ctx.step(append, root, "a", "1")
            files = await ctx.snapshot_files(root)
            await ctx.step(append, root, "a", "2")
            await asyncio.gather(ctx.step(append_slowly, root, "b", "3", 4), undo(root, files))
            return await ctx.step(contents, root)

    with slow_disk(lambda: 0.1):
        assert await fleet.result(await fleet.start(body)) == {"a": "1"}


async def test_a_draining_worker_records_an_effect_that_was_waiting(fleet):
    async def body(ctx):
        async with ctx.workspace() as root:
            effect = ctx.once(append_slowly, root, "a", "1", 2, key="effect")
            await asyncio.gather(effect, ctx.step(append_slowly, root, "b", "2", 100))
            return await ctx.step(contents, root)

    handle = await fleet.start(body, seconds=5)
    await fleet.deploy(body)
    await fleet.run(120)
    assert await fleet.result(handle) == {"a": "1", "b": "2"}


@pytest.mark.slow
async def test_a_step_that_waits_for_a_held_outcome_is_reported(fleet, capsys):
    written = asyncio.Event()

    async def after_the_write(root):
        await written.wait()

    async def body(ctx):
        async with ctx.workspace() as root:
            waiting = asyncio.create_task(ctx.step(after_the_write, root, key="waiting"))
            await ctx.step(append_slowly, root, "a", "1", 2)
            written.set()
            await waiting

    await fleet.start(body, seconds=400)
    assert "step 'append_slowly' has waited 300 s for step 'waiting'" in capsys.readouterr().out
    written.set()


@pytest.mark.slow
@pytest.mark.parametrize("failing", "12")
async def test_a_file_that_a_subprocess_may_share_is_not_taken_back_alone(fleet, failing):
    world.outages[failing] = 1
    steps = (in_process, "a", "1", 4), (append_slowly, "a", "2", 4)
    handle = await fleet.start(gathering(*steps, policy=Retry(3, backoff_initial_ms=10)))
    assert await fleet.result(handle) == {"a": "12"}


async def test_an_outer_step_cannot_hide_its_subprocess_behind_a_sibling(fleet):
    async def body(ctx):
        async def outer(root):
            await asyncio.sleep(1)
            await in_process(root, "a", "1", 0)
            await ctx.step(think, root, 1)

        async with ctx.workspace() as root:
            await asyncio.gather(ctx.step(outer, root), ctx.step(think, root, 5))

    assert "may have changed 'a'" in await fleet.error(await fleet.start(body))
