"""With no option and no key, a deploy does not change what an approved run does."""

import asyncio
import os

import pytest

from coord.client import Client
from coord.client.embedded_store import close_stores, use_store
from tests.support.agent_processes import agent

APP = """
from agentnode import Agent, Context

agent = Agent()

async def quote() -> int:
    return 50 * {unit}

async def pay(amount: int) -> int:
    return amount // {unit}

@agent.task()
async def buy(ctx: Context) -> int:
    return await ctx.step(pay, await ctx.approve("price", await ctx.step(quote)))
"""


@pytest.mark.slow
async def test_a_run_on_the_embedded_store_finishes_on_its_own_code(tmp_path):
    def deployed(unit):
        (folder := tmp_path / str(unit)).mkdir()
        (folder / "shop.py").write_text(APP.format(unit=unit))
        return agent(folder, "run", "shop.py", env=os.environ | {"COORD_DIR": str(directory)})

    directory = tmp_path / "store"
    try:
        async with use_store(directory) as store, Client(store.endpoint) as client:
            task_id = (await client.tasks.submit("default", b"", type="buy")).task_id
            async with deployed(100), asyncio.timeout(60):
                while not await client.tasks.approvals(task_id):  # noqa: ASYNC110
                    await asyncio.sleep(0.05)
            await client.tasks.decide(task_id, "price", approve=True, by="ann")
            async with deployed(1):
                assert await client.tasks.result(task_id, timeout_ms=60_000) == b"50"
    finally:
        close_stores()
    assert (directory / "release.key").stat().st_mode & 0o077 == 0
