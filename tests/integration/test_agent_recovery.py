"""A subscriber and an agent in handler processes, through a failure and a restored backup."""

from __future__ import annotations

import asyncio
import os
from pathlib import Path

import pytest

from coord.client import InvalidArgumentError, TaskFailedError
from tests.support.agent_processes import agent
from tests.support.backup_files import restore_into
from tests.support.coord_command import coord_here
from tests.support.disk_nodes import DiskNodes

APP = """
from pathlib import Path
from agentnode import Agent, Context, Retry

agent = Agent()


@agent.subscribe("orders", subscription="forward", process=True)
async def forward(ctx: Context, item: str) -> None:
    await ctx.send("done", await ctx.request("cart", item))


@agent.mailbox("cart", process=True, retry=Retry(1))
async def cart(ctx: Context, items: tuple[str, ...] = ()) -> None:
    message = await ctx.receive_message(returns=str)
    await ctx.step(lambda: ctx.idempotency_key, key="read key")
    assert message.value != "jam" or Path("stocked").exists()
    await ctx.reply(message, items := (*items, message.value))
    ctx.restart(items)
"""


@pytest.mark.slow
async def test_a_backup_has_the_state_and_the_dead_letter(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "shop.py").write_text(APP)
    async with DiskNodes(tmp_path) as nodes:
        await nodes.serving()
        flags, folder = ("--endpoints", *nodes.endpoints()), str(tmp_path / "backup")

        async def run(*words: str) -> str:
            return (await asyncio.to_thread(coord_here, capsys, *words, *flags)).stdout

        async with nodes.client() as client, agent(tmp_path, "run", "shop.py", *flags):
            await client.topics.publish("orders", "tea")
            assert await client.mailboxes.receive("done", wait_ms=60_000)
            with pytest.raises(TaskFailedError):
                await client.mailboxes.request("cart", "jam")
        await run("backup", "create", folder)
        await nodes.stop()
        restore_into(nodes, *[Path(folder, name) for name in os.listdir(folder)])
        (tmp_path / "stocked").touch()
        await nodes.serving()
        await run("cluster", "resume")
        async with nodes.client() as client, agent(tmp_path, "run", "shop.py", *flags):
            with pytest.raises(InvalidArgumentError, match="--repeat-effects"):
                await client.mailboxes.redrive("cart")
            assert "1" in await run("mailbox", "redrive", "cart", "--all", "--repeat-effects")
            await client.topics.publish("orders", "ham")
            done = await client.mailboxes.receive("done", wait_ms=60_000)
            assert done is not None
            assert done.json() == ["tea", "jam", "ham"]
