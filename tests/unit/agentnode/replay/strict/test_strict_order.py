"""Unchanged, deterministic code observes its outcomes in journal order, and never parks."""

import asyncio
from concurrent.futures import ThreadPoolExecutor

import anyio
import pytest

from tests.support.strict import act, slowly, world, write


async def test_a_timeout_does_not_lose_the_results_before_it(app):
    async def research(ctx):
        found = []

        async def one(delay, seconds):
            await asyncio.sleep(delay)
            found.append(await ctx.step(slowly, f"search {seconds}", seconds))

        try:
            async with asyncio.timeout(10):
                await asyncio.gather(one(0, 60), one(1, 1), one(2, 2), one(3, 70))
        except TimeoutError:
            await ctx.wait("go")
        return found

    await app.deploy(research)
    await app.signal()
    assert await app.result() == ["search 1", "search 2"]


@pytest.mark.slow
@pytest.mark.parametrize("how", ["timeout", "wait_for", "anyio"])
async def test_a_recorded_timeout_fires_without_waiting(app, how):
    async def late(ctx):
        try:
            if how == "wait_for":
                await asyncio.wait_for(ctx.step(slowly, "a", 900), 600)
            elif how == "anyio":
                with anyio.fail_after(600):
                    await ctx.step(slowly, "a", 900)
            else:
                async with asyncio.timeout(600):
                    await ctx.step(slowly, "a", 900)
        except TimeoutError:
            await ctx.wait("go")
            return "timed out"

    await app.deploy(late, seconds=700)
    await app.signal()
    assert await app.result() == "timed out"


async def test_the_loser_of_a_race_is_made_before_it_is_cancelled(app):
    async def race(ctx):
        async def limited():
            await asyncio.sleep(2)
            await ctx.once(slowly, "loser", 30, key="loser")

        tasks = [asyncio.create_task(one) for one in (ctx.step(slowly, "winner", 5), limited())]
        await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        tasks[1].cancel()
        await ctx.wait("go")

    await app.deploy(race)
    await app.signal()
    await app.result()
    assert world.ledger == ["winner"]


async def test_branches_behind_a_rate_limiter_keep_their_order_and_their_values(app):
    async def staggered(ctx):
        seen = []

        async def one(first, pause):
            await ctx.step(slowly, "first", first)
            await asyncio.sleep(pause)
            seen.append([first, str(await ctx.uuid())])

        await asyncio.gather(one(4, 1), one(1, 3), one(2, 200))
        await ctx.step(act, "saw", seen)
        await ctx.wait("go")

    await app.deploy(staggered, seconds=300)
    await app.signal()
    await app.cluster.advance(minutes=20)
    await app.result()
    assert (await app.get()).attempt == 1


async def test_replays_that_hold_each_others_permits_try_again(app):
    shared = asyncio.Semaphore(2)

    async def fan_out(ctx):
        async def one(name, seconds):
            await asyncio.sleep(0.01 * len(name))
            async with shared:
                await ctx.step(slowly, name, seconds)

        await asyncio.gather(one("a", 5), one("bb", 1))
        await ctx.wait("go")

    await app.deploy(fan_out)
    other = await app.work.submit()
    await app.cluster.advance(60)
    await asyncio.gather(app.task.signal("go"), other.signal("go"))
    await app.cluster.advance(minutes=5)
    await app.result()
    await other.result(timeout_ms=1)
    assert (await app.get()).attempt == 1
    assert sorted(world.ledger) == ["a", "a", "bb", "bb"]


async def test_threads_replay_equal_and_different_calls(app):
    def fan_out(ctx, last):
        with ThreadPoolExecutor(3) as pool:
            found = list(pool.map(lambda name: ctx.step(act, name), ["a", "a", "b", "c", last]))
        ctx.wait("go")
        return found

    # Virtual time does not wait for the threads of a pool, so any fixed time may be too short.
    await app.deploy(fan_out, "d")
    while (await app.get()).state.name != "SUSPENDED":
        await app.cluster.advance(60)
    await app.deploy(fan_out, "z")
    await app.signal()
    while not (task := await app.get()).parked and not task.finished:
        await app.cluster.advance(60)
    assert "step 'act'" in await app.parked()
    await app.deploy(fan_out, "d")
    assert await app.task.result() == ["a", "a", "b", "c", "d"]
    assert len(world.ledger) == 5


async def test_an_equal_effect_shares_its_outcome_and_an_equal_step_does_not(app):
    async def twice(ctx):
        for _ in range(2):
            await ctx.once(act, "effect", key="k")
            await ctx.step(act, "step", key="k")
        await ctx.wait("go")

    await app.deploy(twice)
    await app.signal()
    await app.result()
    assert world.ledger == ["effect", "step", "step"]


@pytest.mark.parametrize("collect", [list, iter])
async def test_as_completed_starts_its_coroutines_in_the_same_order(app, collect):
    async def label_all(ctx):
        permits = asyncio.Semaphore(2)

        async def label(item):
            async with permits:
                return item, await ctx.uuid()

        work = collect([label(item) for item in range(12)])
        act("labels", sorted([await one for one in asyncio.as_completed(work)]))
        await ctx.wait("go")

    await app.deploy(label_all)
    await app.signal()
    await app.result()
    assert world.ledger == world.ledger[:1] * 2


async def test_the_tasks_that_wait_returns_keep_their_order(app):
    async def save_all(ctx):
        pending = {asyncio.create_task(ctx.step(str, item)) for item in range(20)}
        while pending:
            done, pending = await asyncio.wait(pending, return_when=asyncio.FIRST_COMPLETED)
            for task in done:
                await ctx.step(slowly, task.result(), 1)
        await ctx.wait("go")

    await app.deploy(save_all)
    await app.signal()
    await app.result()
    assert sorted(map(int, world.ledger)) == list(range(20))


async def test_a_changed_fan_out_behind_a_semaphore_parks_after_one_stall(app):
    async def write_all(ctx, prompt):
        permits = asyncio.Semaphore(1)

        async def one(item):
            async with permits:
                await ctx.step(write, f"{prompt} {item}")

        await asyncio.gather(one(1), one(2))
        await ctx.wait("go")

    await app.deploy(write_all, "old")
    await app.deploy(write_all, "new")
    await app.signal()
    assert "another value for its argument 'prompt'" in await app.parked()


async def test_a_result_does_not_wait_for_a_cleanup_that_follows_it(app):
    async def unsubscribe():
        act("unsubscribe")
        if world.ledger.count("unsubscribe") == 1:
            await app.cluster.crash()

    async def answer(ctx):
        async def listen():
            try:
                await ctx.wait("stop")
            finally:  # agentnode: ignore
                await ctx.once(unsubscribe, key="unsubscribe", repeatable=True)

        listener = asyncio.create_task(listen())
        await ctx.step(slowly, "unrelated", 1)
        return listener.done()

    await app.deploy(answer)
    assert await app.result() is False
    assert "unsubscribe" in world.ledger
