"""A tool that pays refunds, killed at every line of its execution: no refund is paid twice, and
where nobody knows whether it was paid, the task says so."""

from __future__ import annotations

import asyncio
import json
import multiprocessing
import signal
from collections import Counter
from multiprocessing.context import ForkServerContext
from pathlib import Path

import pytest

from coord.client import Client, TaskSpec, TaskState
from coord.core.base.levels import HIGHEST_LEVEL
from tests.support import refund_tool
from tests.support.refund_tool import QUEUE
from tests.support.rpc import local_node
from tests.support.waiting import eventually

pytestmark = pytest.mark.integration

UNFINISHED = (TaskState.SCHEDULED, TaskState.READY, TaskState.CLAIMED)


@pytest.fixture(scope="module")
def processes() -> ForkServerContext:
    """New processes are forked from one that has loaded everything and has no client."""
    context = multiprocessing.get_context("forkserver")
    context.set_forkserver_preload(["pytest", refund_tool.__name__])
    return context


async def run(
    processes: ForkServerContext, address: str, book: Path, line: int = 0, tasks: int = 1
) -> int:
    """Run the tool, and kill it at this line; how many lines it has run, or `line`."""
    lines = processes.Value("i", line)
    tool = processes.Process(target=refund_tool.serve, args=(address, str(book), lines, tasks))
    tool.start()
    await asyncio.to_thread(tool.join)
    assert tool.exitcode == (-signal.SIGKILL if lines.value == line else 0)
    return int(lines.value)


@pytest.mark.parametrize(
    "times",
    [
        pytest.param(25, marks=pytest.mark.timeout(120)),
        pytest.param(1_000, marks=[pytest.mark.long, pytest.mark.timeout(1_800)]),
    ],
)
@pytest.mark.slow
async def test_no_refund_is_paid_twice(
    processes: ForkServerContext, tmp_path: Path, times: int
) -> None:
    book = tmp_path / "book"
    book.touch()
    async with local_node() as node, Client(node.address, timeout_ms=60_000) as client:
        await eventually(lambda: node.server.state_machine.state.level == HIGHEST_LEVEL)
        await client.tasks.submit(QUEUE, b'"first"')
        lines = await run(processes, node.address, book)
        orders = [f"order {number}" for number in range(times)]
        specs = [TaskSpec(QUEUE, json.dumps(order).encode()) for order in orders]
        tasks = dict(zip(orders, await client.tasks.submit_many(specs), strict=True))
        killed = 0
        for number in range(times):
            line = 1 + max(number, number * lines // times) % lines  # all of them, or evenly spread
            killed += await run(processes, node.address, book, line) == line
        assert killed > 0.9 * times

        for session in await client.sessions.list(limit=2 * times):
            if session.tasks_held:
                await client.sessions.close(session.session_id)
        left = await client.tasks.list(QUEUE, UNFINISHED, limit=times)
        await run(processes, node.address, book, -1, tasks=len(left))
        paid = Counter(book.read_text().splitlines())
        results = {
            order: json.loads(await client.tasks.result(t.task_id)) for order, t in tasks.items()
        }
    assert set(paid.values()) == {1}, "paid twice"
    for order, result in results.items():
        assert result == "ask the bank" or (result, paid[order]) == (f"paid {len(order)}", 1)
    assert "ask the bank" in results.values()
