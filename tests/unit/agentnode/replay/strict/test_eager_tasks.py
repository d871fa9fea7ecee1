"""A strict handler under `asyncio.eager_task_factory`."""

import asyncio
from contextvars import ContextVar

from tests.support.strict import act


async def test_tasks_start_eagerly_and_replay_in_the_same_order(app):
    """A later start would swap the values in journals that release 0.6.0 has recorded."""
    seen, in_handler = [], ContextVar("in_handler", default=False)
    loop = asyncio.get_running_loop()
    usual = loop.get_task_factory()

    def factory(loop, work, **options):  # the in-memory cluster needs its own
        chosen = asyncio.eager_task_factory if in_handler.get() else usual
        return chosen(loop, work, **options)

    async def body(ctx):
        in_handler.set(True)
        started = []

        async def label(item):
            started.append(item)
            return item, await ctx.uuid(), await ctx.step(act, item)

        tasks = [asyncio.create_task(label(n)) for n in range(6)]
        assert started == list(range(6))
        done, _ = await asyncio.wait(tasks)
        others = [await one for one in asyncio.as_completed([label(n) for n in range(12)])]
        seen.append([one.result() for one in done] + others)
        for _ in range(3):
            await ctx.sleep(60_000)

    loop.set_task_factory(factory)
    await app.deploy(body, seconds=300)
    await app.result()
    assert seen == [seen[0]] * 4
