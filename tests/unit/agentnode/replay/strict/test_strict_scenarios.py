"""Common concurrent programs that must replay unchanged under the strict rules. Most end with a
wait, so that a replay has to reach every record."""

import asyncio
import contextlib
from collections import Counter

import pytest

from agentnode import Retry, as_completed, current_context, seconds
from tests.support.strict import act, app, slowly, world

__all__ = ["app"]
PATIENTLY = Retry(5, backoff_initial_ms=seconds(10), backoff_multiplier_permille=1_000)


async def finish(app, body, crash_after=None):
    """Run a program, replay all of it, and return its result, which must not have changed."""
    results = []

    async def then_wait(ctx):
        results.append(await body(ctx))
        await ctx.wait("done")
        return results[-1]

    await app.deploy(then_wait, seconds=crash_after or 120)
    if crash_after:
        await app.crash(180)
    await app.signal("done")
    result = await app.result()
    assert results == [result] * len(results)
    assert len(results) > 1
    return result


def happened_once() -> bool:
    return set(Counter(world.ledger).values()) == {1}


async def test_nested_fan_outs_keep_their_values(app):
    async def leaf(ctx, group, item):
        await ctx.step(slowly, f"leaf {group} {item}", (group * 7 + item * 3) % 4)
        return await ctx.step(slowly, f"after {group} {item}", group)

    async def fan_out(ctx, group):
        await asyncio.gather(*(leaf(ctx, group, item) for item in range(3)))
        return await ctx.step(act, "label", group, await ctx.uuid())

    async def body(ctx):
        return await asyncio.gather(fan_out(ctx, 3), fan_out(ctx, 1))

    labels = await finish(app, body, crash_after=2.5)
    assert sorted(labels) == sorted(one for one in world.ledger if one.startswith("label"))
    assert len(world.ledger) == 14
    assert happened_once()


async def test_results_keep_their_order_of_completion(app):
    async def body(ctx):
        steps = [ctx.step(slowly, str(delay), delay) for delay in (4, 1, 3, 2)]
        return [await one for one in asyncio.as_completed(steps)]

    assert await finish(app, body, crash_after=2.5) == ["1", "2", "3", "4"]
    assert happened_once()


async def test_the_loser_of_a_race_continues_and_runs_once(app):
    async def body(ctx):
        slow, fast = (asyncio.create_task(ctx.step(slowly, str(at), at)) for at in (5, 1))
        done, _ = await asyncio.wait([slow, fast], return_when=asyncio.FIRST_COMPLETED)
        return [await ctx.step(act, "won", done.pop().result()), await slow]

    assert await finish(app, body) == ["won 1", "5"]
    assert world.ledger == ["1", "won 1", "5"]


@pytest.mark.parametrize(("signal_after", "state"), [(2, "busy"), (7, "idle")])
async def test_a_signal_sees_the_state_that_it_saw_first(app, signal_after, state):
    async def body(ctx):
        now = "busy"

        async def work():
            nonlocal now
            await ctx.step(slowly, "work", 5)
            now = "idle"

        async def listen():
            await ctx.wait("ask")
            return await ctx.step(act, now)

        _, answer = await asyncio.gather(work(), listen())
        await ctx.wait("go")
        return answer

    await app.deploy(body, seconds=signal_after)
    await app.signal("ask")
    await app.signal()
    assert await app.result() == state
    assert happened_once()


async def test_the_survivors_of_a_failed_gather_run_once(app):
    async def body(ctx):
        tasks = [asyncio.create_task(ctx.step(slowly, str(at), at)) for at in (1, 2, 3)]
        with contextlib.suppress(ConnectionError):
            await asyncio.gather(*tasks)
        ended = await asyncio.gather(*tasks, return_exceptions=True)
        return [one for one in ended if isinstance(one, str)]

    world.outages["1"] = 1
    assert await finish(app, body, crash_after=2.5) == world.ledger == ["2", "3"]


async def test_workers_that_share_a_queue_repeat_only_the_failed_items(app):
    async def body(ctx):
        items = list("abcdef")

        async def worker():
            while items:
                await ctx.step(slowly, items.pop(0), 1)

        for error in await asyncio.gather(*(worker() for _ in range(3)), return_exceptions=True):
            if error:
                raise error

    world.outages.update("ab")
    await finish(app, body)
    assert sorted(world.ledger) == list("abcdef")


async def test_a_heartbeat_does_not_make_a_failure_final(app):
    async def body(ctx):
        async def beat():
            while True:
                await ctx.sleep(seconds(2))
                await ctx.step(act, "beat")

        heartbeat = asyncio.create_task(beat())
        try:
            return await ctx.step(slowly, "job", 5)
        finally:
            heartbeat.cancel()

    world.outages["job"] = 1
    assert await finish(app, body) == "job"


async def test_a_compensation_on_an_exit_stack_makes_a_failure_final(app):
    async def body(ctx):
        async with contextlib.AsyncExitStack() as undo:
            await ctx.step(act, "reserve")
            undo.push_async_callback(ctx.once, act, "release", key="release")
            await ctx.step(act, "ship")
            undo.pop_all()

    world.outages["ship"] = 1
    await app.deploy(body)
    assert "is final" in await app.error()
    assert world.ledger == ["reserve", "release"]


async def test_an_exception_group_can_be_passed_to_a_step(app):
    async def body(ctx):
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(ctx.step(slowly, "slow", 5))
                group.create_task(ctx.step(slowly, "fast", 1))
        except* ConnectionError as errors:
            report = await ctx.step(act, "alert", *errors.exceptions)
        return report

    world.outages["fast"] = 1
    assert [await finish(app, body)] == world.ledger == ["alert fast is down"]


async def test_children_keep_their_order_of_completion(app):
    async def body(ctx):
        handles = [await ctx.start(app.child, name) for name in "abc"]
        return [
            await ctx.step(act, "got", await one.result()) async for one in as_completed(handles)
        ]

    assert sorted(await finish(app, body)) == ["got a", "got b", "got c"]
    assert happened_once()


async def test_a_step_after_a_retried_fan_out_gets_all_results(app):
    async def body(ctx):
        permits = asyncio.Semaphore(2)

        async def upload(name):
            async with permits:
                return await ctx.step(slowly, name, 1)

        with ctx.retrying(PATIENTLY):
            return await ctx.step(act, "index", *await asyncio.gather(*map(upload, "abcd")))

    world.outages.update("bbd")
    assert await finish(app, body, crash_after=5) == "index a b c d"
    assert happened_once()


async def test_equal_steps_count_their_tries_separately(app):
    async def body(ctx):
        with ctx.retrying(PATIENTLY):
            steps = [ctx.step(act, "ping"), ctx.step(act, "ping")]
        return list(map(str, await asyncio.gather(*steps, return_exceptions=True)))

    world.outages["ping"] = 100
    assert await finish(app, body, crash_after=15) == ["ping is down"] * 2
    assert world.outages["ping"] == 90


async def test_a_sleep_can_win_against_a_step_that_is_backing_off(app):
    async def body(ctx):
        with ctx.retrying(PATIENTLY):
            step = asyncio.create_task(ctx.step(act, "call"))
        timer = asyncio.create_task(ctx.sleep(seconds(17)))
        await asyncio.wait([step, timer], return_when=asyncio.FIRST_COMPLETED)
        return await ctx.step(act, "gave up" if step.cancel() else "answered")

    world.outages["call"] = 4
    assert [await finish(app, body, crash_after=5)] == world.ledger == ["gave up"]


async def test_an_unfinished_step_keeps_its_inner_outcomes_through_a_backoff(app):
    async def outer():
        ctx = current_context()
        return [await ctx.step(act, "first"), await ctx.step(act, "second")]

    async def body(ctx):
        with ctx.retrying(PATIENTLY):
            return await ctx.step(outer)

    world.outages["second"] = 2
    assert await finish(app, body, crash_after=5) == world.ledger == ["first", "second"]
