"""`coord task submit --jsonl` against a real node: interrupted, and run again."""

from __future__ import annotations

import asyncio
import signal
import sys
from asyncio.subprocess import PIPE, Process
from pathlib import Path

import pytest

from coord.client import Client
from tests.support.rpc import local_node

pytestmark = pytest.mark.integration

COUNT = 3_000


async def submit(address: str, *arguments: str) -> Process:
    return await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", "coord.cli", "--endpoints", address, "task", "submit"),
        *("-q", "q", "--key-prefix", "night:", "--jsonl", *arguments),
        stdin=PIPE,
        stdout=PIPE,
        stderr=PIPE,
    )


async def submitted(client: Client) -> int:
    return sum(queue.submitted_total for queue in await client.queues.list())


@pytest.mark.slow
async def test_a_run_after_an_interruption_submits_the_rest_and_nothing_twice(
    tmp_path: Path,
) -> None:
    lines = [b'{"payload": %d}\n' % n for n in range(COUNT)]
    file = tmp_path / "tasks.jsonl"
    file.write_bytes(b"".join(lines))
    async with local_node() as node, Client(node.address) as client:
        first = await submit(node.address, "-")
        assert first.stdin is not None
        first.stdin.write(b"".join(lines[:1_200]))
        await first.stdin.drain()
        while await submitted(client) < 1_200:
            assert first.returncode is None
            await asyncio.sleep(0.02)
        first.send_signal(signal.SIGINT)
        _, said = await asyncio.wait_for(first.communicate(), 30)
        assert first.returncode == 130
        assert b"submitted so far; continue with --from-line" in said

        second = await submit(node.address, str(file))
        out, said = await asyncio.wait_for(second.communicate(), 30)
        assert (second.returncode, said) == (0, b"")
        assert out == b"3,000 tasks submitted, 1,200 of them by an earlier command\n"
        assert await submitted(client) == COUNT
