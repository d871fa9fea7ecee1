"""What handlers of real workers emit, as readers get it; also from a process of their own."""

from __future__ import annotations

import json
import signal
import uuid
from pathlib import Path

import pytest

from coord.client import Client, OutputChunk, OutputEnd, OutputEvent, OutputReset, TaskState
from tests.support.agent_processes import agent
from tests.support.rpc import local_node

pytestmark = pytest.mark.integration

HANDLERS = """
import asyncio, os
from agentnode import AsyncTaskContext, Registry

registry = Registry()


@registry.task()
async def write(words: list[str], ctx: AsyncTaskContext) -> int:
    ctx.emit({"pid": os.getpid()})
    for word in words:
        ctx.emit(word)
    if ctx.handover is None:
        await asyncio.sleep(60)
    return len(words)


@registry.task(durable_output=True)
async def durable(words: list[str], ctx: AsyncTaskContext) -> None:
    async def say(part: list[str]) -> None:
        for word in part:
            ctx.emit(word)
        if ctx.attempt == 1 and part[-1] == words[-1]:
            ctx.emit("unfinished")
            await asyncio.sleep(60)

    await ctx.step(say, words[: len(words) // 2])
    await ctx.step(say, words[len(words) // 2 :])
    await ctx.sleep(10)
"""


@pytest.mark.slow
async def test_half_an_answer_of_a_dead_worker_is_reset_and_comes_again_whole(
    tmp_path: Path,
) -> None:
    """The second attempt runs in a separate process, because the task may lose no more leases."""
    (tmp_path / "handlers.py").write_text(HANDLERS)
    words = [f"word {number} " for number in range(3_000)]
    queue = f"q-{uuid.uuid4().hex[:8]}"
    async with local_node() as node, Client(node.address) as client:
        task = await client.tasks.submit(
            queue, json.dumps(words).encode(), type="write", max_lost_leases=2
        )
        run = ["run", "handlers.py", "--queues", queue, "--endpoints", node.address]
        events: list[OutputEvent] = []
        async with agent(tmp_path, *run, "--lease-ttl-ms", "1000") as first:
            async for event in client.tasks.stream(task.task_id):
                events.append(event)
                if len(events) == 1:
                    first.signal(signal.SIGKILL)
                    break
        async with agent(tmp_path, *run) as second:
            last = events[-1]
            assert isinstance(last, OutputChunk)
            rest = [event async for event in client.tasks.stream(task.task_id, after=last)]
    while isinstance(rest[0], OutputChunk):  # what had still come from the first attempt
        assert rest.pop(0).fencing_token == last.fencing_token
    reset, head, *chunks, end = rest
    assert isinstance(reset, OutputReset)
    assert isinstance(head, OutputChunk)
    assert head.value["pid"] != second.pid
    assert [chunk.value for chunk in chunks if isinstance(chunk, OutputChunk)] == words
    assert end == OutputEnd(TaskState.COMPLETED, "")


@pytest.mark.long
async def test_durable_output_survives_a_killed_worker(tmp_path: Path) -> None:
    """The later runs are in a separate process, and the output overflows every buffer."""
    (tmp_path / "handlers.py").write_text(HANDLERS)
    words = [f"word {number} " for number in range(30_000)]
    queue = f"q-{uuid.uuid4().hex[:8]}"
    async with local_node() as node, Client(node.address) as client:
        task = await client.tasks.submit(
            queue, json.dumps(words).encode(), type="durable", max_lost_leases=2
        )
        run = ["run", "handlers.py", "--queues", queue, "--endpoints", node.address]
        early = client.tasks.stream(task.task_id)
        async with agent(tmp_path, *run, "--lease-ttl-ms", "3000") as first:
            seen = [await anext(early) for _ in range(len(words) + 1)]
            first.signal(signal.SIGKILL)
        async with agent(tmp_path, *run):
            reset, *rest = [event async for event in early]
        late = [event async for event in client.tasks.stream(task.task_id)]
    assert [getattr(event, "value", event) for event in seen] == [*words, "unfinished"]
    assert isinstance(reset, OutputReset)
    for events in rest, late:
        values = [getattr(event, "value", event) for event in events]
        assert values == [*words, OutputEnd(TaskState.COMPLETED, "")]
