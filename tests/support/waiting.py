"""Waiting for something to come true, with a deadline instead of a sleep."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, TypeVar

from coord.common import clock

if TYPE_CHECKING:
    from coord.client import Client, Task

Answer = TypeVar("Answer")


async def eventually(
    condition: Callable[[], object], timeout_s: float = 60.0, what: str = "the condition"
) -> None:
    """Return once `condition` holds; fail the test if it does not in time."""
    loop = asyncio.get_running_loop()
    began = loop.time()
    while not condition():
        waited_s = loop.time() - began
        assert waited_s < timeout_s, f"did not come true within {timeout_s} s: {what}"
        # Polling every 5 ms costs 1 to 3 % of a core. Virtual durations must stay exact.
        await asyncio.sleep(0.025 if waited_s > 1 and clock.now_s is time.monotonic else 0.005)


async def task_reaches(
    client: Client, task_id: str, condition: Callable[[Task], object], timeout_s: float = 60.0
) -> None:
    """Return once `condition` holds for a task."""
    deadline = (loop := asyncio.get_running_loop()).time() + timeout_s
    while not condition(task := await client.tasks.get(task_id)):
        assert loop.time() < deadline, f"not reached within {timeout_s} s: {task}"
        await asyncio.sleep(0.025)


async def once_accepted(
    call: Callable[[], Awaitable[Answer]], refusal: str, timeout_s: float = 10.0
) -> Answer:
    """Return the answer to a call, which is repeated as long as its error has these words."""
    loop = asyncio.get_running_loop()
    deadline = loop.time() + timeout_s
    while True:
        try:
            return await call()
        except Exception as error:
            if refusal not in str(error) or loop.time() >= deadline:
                raise
        await asyncio.sleep(0.01)
