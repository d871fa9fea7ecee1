"""Handlers that use anyio: its deadlines in a replay, and its threads in virtual time."""

import asyncio
import contextlib
import time

import anyio
import pytest
from structlog.testing import capture_logs

from agentnode import Agent, Context
from coord.testing import crash_everywhere


async def slow(ctx):
    await ctx.step(asyncio.sleep, 9_000)


async def with_deadline(*branches):
    with anyio.move_on_after(10):
        async with anyio.create_task_group() as group:
            for one in branches:
                group.start_soon(one)


async def throttled_step(ctx, found):
    await asyncio.sleep(3)
    found.append(await ctx.step(str, "found"))


async def parsed_result(ctx, found):
    text = await ctx.step(str, "found")
    await asyncio.sleep(3)
    found.append(text)


async def cancelled_later(ctx, found):
    await asyncio.sleep(3)
    found.append("found")
    await ctx.step(asyncio.sleep, 8_000)


def agent_with(body):
    """Return an agent whose task runs `body`, suspends, and returns what its replay has found."""
    agent = Agent()

    @agent.task()
    async def search(ctx: Context) -> list[str]:
        found = []
        await body(ctx, found)
        await ctx.sleep(60_000)
        return found

    return agent, search


async def replayed(cluster, body):
    agent, search = agent_with(body)
    cluster.work(agent)
    return await (await search.submit()).result()


@pytest.mark.parametrize("lookup", [throttled_step, parsed_result, cancelled_later])
async def test_a_branch_keeps_what_it_had_found(cluster, lookup):
    async def body(ctx, found):
        await with_deadline(lambda: slow(ctx), lambda: lookup(ctx, found))

    assert await replayed(cluster, body) == ["found"]


@pytest.mark.parametrize(("step_s", "expected"), [(1, ["found"]), (9, [])])
async def test_an_asyncio_timeout_cancels_only_the_branches_that_it_had(cluster, step_s, expected):
    async def lookup(ctx, found):
        text = await ctx.step(asyncio.sleep, step_s, "found")
        await asyncio.sleep(3)
        found.append(text)

    async def body(ctx, found):
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(10):
                await asyncio.gather(slow(ctx), lookup(ctx, found))

    assert await replayed(cluster, body) == expected


async def test_a_cancelled_branch_that_overtakes_a_finished_one_parks_the_run(cluster):
    async def lookup(ctx, found, name, step_s, after_s):
        await ctx.step(asyncio.sleep, step_s)
        await asyncio.sleep(after_s)
        found.append(name)

    async def body(ctx, found):
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(10):
                branches = lookup(ctx, found, "a", 1, 5), lookup(ctx, found, "b", 9, 2)
                await asyncio.gather(slow(ctx), *branches)

    agent, search = agent_with(body)
    cluster.work(agent)
    handle = await search.submit()
    await cluster.advance(120)
    assert "had cancelled finishes before it" in (await handle.info()).parked
    await cluster.client.tasks.resolve(handle.task_id, keep=True)
    assert await handle.result() == ["b"]


async def test_replay_does_not_wait_for_the_deadline_of_a_single_call(cluster):
    durations_s = []

    async def body(ctx, _):
        began_s = anyio.current_time()
        with anyio.move_on_after(30):
            await slow(ctx)
        durations_s.append(round(anyio.current_time() - began_s))

    with capture_logs() as logs:
        await replayed(cluster, body)
    assert durations_s == [30, 0]
    assert not [one for one in logs if one["log_level"] == "warning"]


async def test_a_branch_outside_the_scope_keeps_its_result(cluster):
    async def body(ctx, found):
        lookup = asyncio.create_task(parsed_result(ctx, found))
        with anyio.move_on_after(10):
            await slow(ctx)
        lookup.cancel()

    assert await replayed(cluster, body) == ["found"]


async def test_a_scope_that_was_cancelled_early_has_not_timed_out(cluster):
    async def body(ctx, found):
        async def win():
            await parsed_result(ctx, found)
            scope.cancel()

        try:
            with anyio.fail_after(60) as scope:
                async with anyio.create_task_group() as group:
                    group.start_soon(slow, ctx)
                    group.start_soon(win)
        except TimeoutError:
            found.append("timed out")

    assert await replayed(cluster, body) == ["found"]


async def test_the_error_of_a_group_is_not_replayed_as_its_deadline(cluster):
    async def reject():
        await anyio.sleep(1)
        raise ValueError

    async def body(ctx, found):
        try:
            async with anyio.create_task_group() as group:
                group.cancel_scope.deadline = anyio.current_time() + 60
                group.start_soon(slow, ctx)
                group.start_soon(reject)
        except* ValueError:
            found.append("rejected")

    assert await replayed(cluster, body) == ["rejected"]


@pytest.mark.slow
async def test_the_branches_survive_a_crash_at_every_point():
    async def body(ctx, found):
        await with_deadline(lambda: slow(ctx), lambda: throttled_step(ctx, found))

    async def test(cluster):
        assert await replayed(cluster, body) == ["found"]

    assert await crash_everywhere(test) >= 4


async def test_the_clock_waits_for_a_thread_of_anyio(cluster):
    start = cluster.now
    await anyio.to_thread.run_sync(time.sleep, 0.05)
    assert cluster.now == start
