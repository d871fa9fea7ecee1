"""Long runs from the caller's side, including the user of a chat."""

from __future__ import annotations

import asyncio
import itertools
import socket
from collections.abc import Awaitable, Callable

from bench.apps.shapes import CHAT, REPLY_DELAY_MS
from bench.errors import BenchError
from bench.harness.job import Job
from bench.harness.load import Operation

Send = Callable[[str, str], Awaitable[object]]
"""Sends a message to the address that a chat has named."""


def shaped_runs(job: Job, run: Callable[[str, int], Awaitable[int]], send: Send) -> Operation:
    """Return the operation that performs one run of `job.batch` rounds, and verifies its result.
    `run` gets a new name, and the port of the chat's user."""
    numbers = itertools.count()

    async def converse(user: socket.socket) -> None:
        for _ in range(job.batch):
            reply_to = await asyncio.get_running_loop().sock_recv(user, 1_024)
            await asyncio.sleep(REPLY_DELAY_MS / 1_000)
            await send(reply_to.decode(), "And then?")

    async def shaped_run(_: int) -> int:
        name = f"{job.name}-{next(numbers)}"
        with socket.socket(type=socket.SOCK_DGRAM) as user:
            user.bind(("127.0.0.1", 0))
            user.setblocking(False)
            async with asyncio.TaskGroup() as group:
                if job.shape == CHAT:
                    group.create_task(converse(user))
                if await run(name, user.getsockname()[1]) != job.batch:
                    raise BenchError(f"run {name} did not finish {job.batch} rounds")
        return 1

    return shaped_run
