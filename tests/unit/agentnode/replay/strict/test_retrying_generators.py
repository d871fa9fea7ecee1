"""A `ctx.retrying` block inside a generator applies to the generator, and not to its consumer."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager, suppress

from agentnode import Retry, current_context
from tests.support.strict import world


def fail(name: str) -> None:
    world.ledger.append(name)
    raise ConnectionError


async def tries(name: str) -> int:
    with suppress(ConnectionError):
        await current_context().step(fail, name)
    return world.ledger.count(name)


def block(attempts):
    return current_context().retrying(Retry(attempts, backoff_initial_ms=1))


async def produce():
    with block(3):
        yield await tries("first")
        yield await asyncio.create_task(tries("in its task"))
        yield await in_own_block()
        yield await tries("last")


async def in_own_block():
    with block(4):
        return await tries("in a helper")


async def test_an_async_generator_keeps_its_policy_to_itself(app):
    async def body(ctx):
        items = produce()
        seen = [await anext(items), await tries("consumer")]
        consumer = asyncio.create_task(tries("consumer's task"))
        seen += [await anext(items), await consumer]
        with block(2):
            seen += [await anext(items), *[one async for one in items], await tries("own block")]
        return [*seen, await tries("afterwards")]

    await app.deploy(body)
    assert await app.result() == [3, 1, 3, 1, 4, 3, 2, 1]


async def test_a_context_manager_lends_its_block(app):
    @asynccontextmanager
    async def patiently():
        with block(3):
            yield

    async def body(ctx):
        async with patiently():
            inside = await tries("inside")
        return [inside, await tries("outside")]

    await app.deploy(body)
    assert await app.result() == [3, 1]


async def test_a_plain_generator_and_its_thread_pool(app):
    def body(ctx):
        def count(name):
            try:
                ctx.step(fail, name)
            except ConnectionError:
                return world.ledger.count(name)

        def items(pool):
            with block(3):
                yield count("own")
                yield pool.submit(count, "own pool").result()

        with ThreadPoolExecutor(1) as pool:
            return [
                [one, pool.submit(count, f"{at}").result()] for at, one in enumerate(items(pool))
            ]

    await app.deploy(body)
    assert await app.result() == [[3, 1], [3, 1]]
