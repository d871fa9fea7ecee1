"""Strict runs that Python 3.11 has recorded. There, `Optional[int]` had the same digest as the list
["Optional"], and `int | None` the same as None. `tests/compat` has real recordings."""

import asyncio
from contextlib import suppress

import pytest

from tests.support.strict import act, world

FORMER, UNION = ["Optional"], int | None


def ask(schema: object) -> str:
    return act("ask", len(world.ledger))


async def asks_in_turn(ctx, *schemas):
    found = [await ctx.step(ask, one) for one in schemas]
    await ctx.wait("go")
    return found


async def test_a_union_does_not_stand_for_other_data(app):
    await app.deploy(asks_in_turn, ["Union"])
    await app.deploy(asks_in_turn, UNION)
    await app.signal()
    assert "another value for its argument 'schema'" in await app.parked()


@pytest.mark.parametrize("recorded", [(FORMER, None), (None, FORMER)])
async def test_calls_that_only_their_spelling_told_apart_park_the_run(app, recorded):
    await app.deploy(asks_in_turn, *recorded)
    await app.deploy(asks_in_turn, UNION, UNION)
    await app.signal()
    assert await app.parked()
    assert world.ledger == ["ask 0", "ask 1"]


async def test_many_unions_in_both_spellings_need_an_operator(app):
    await app.deploy(asks_in_turn, [*[FORMER] * 6, None])
    await app.deploy(asks_in_turn, [str | None for _ in range(7)])
    await app.signal()
    assert await app.parked()
    await app.resolve(keep=True)
    assert await app.result() == world.ledger == ["ask 0"]


async def test_equal_calls_continue_under_the_recorded_digest(app):
    async def body(ctx, schema):
        found = await asyncio.gather(ctx.step(ask, schema), ctx.step(act, "other"))
        await ctx.wait("go")
        found.append(await ctx.step(ask, schema))
        await ctx.wait("again")
        return found

    await app.deploy(body, FORMER)
    await app.deploy(body, UNION)
    await app.signal()
    await app.signal("again")
    assert sorted(await app.result()) == sorted(world.ledger)
    assert len(world.ledger) == 3


async def test_an_unknown_outcome_is_not_repeated_under_another_key(app):
    def wire(schema: object) -> str:
        return act("wire")

    async def body(ctx, schema):
        with suppress(ConnectionError):
            await ctx.once(wire, schema, key="first")
        await ctx.wait("go")
        await ctx.once(wire, schema, key="second")

    world.outages["wire"] = 1
    await app.deploy(body, FORMER)
    await app.deploy(body, UNION)
    await app.signal()
    assert "could act twice" in await app.parked()
    assert world.ledger == []


async def asks_twice(ctx, in_task, times=2):
    """On Python 3.11, `wait_for` ran its argument in a task."""
    first = ctx.step(ask, None)
    found = [await (asyncio.create_task(first) if in_task else asyncio.wait_for(first, 600))]
    found += [await ctx.step(ask, None) for _ in range(times - 1)]
    await ctx.wait("go")
    return found


async def test_a_call_gets_the_record_of_a_task_that_no_longer_exists(app):
    await app.deploy(asks_twice, True)
    await app.deploy(asks_twice, False)
    await app.signal()
    assert await app.result() == world.ledger == ["ask 0", "ask 1"]


async def test_the_record_that_it_gives_back_is_still_required(app):
    await app.deploy(asks_twice, True)
    await app.deploy(asks_twice, False, 1)
    await app.signal()
    assert "step 'ask' of entry 2" in await app.parked()


async def test_without_wait_for_a_call_does_not_get_the_record_of_a_removed_task(app):
    async def body(ctx, helps):
        if helps:
            await asyncio.create_task(ctx.uuid())
        await ctx.step(ask, str(await ctx.uuid()))
        await ctx.wait("go")

    await app.deploy(body, True)
    await app.deploy(body, False)
    await app.signal()
    assert await app.parked()
    await app.resolve(keep=True)
    await app.result()
    assert world.ledger == ["ask 0"]
