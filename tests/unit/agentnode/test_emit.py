"""`ctx.emit`: what handlers show of their results while they run."""

from __future__ import annotations

import asyncio
import json
import sys

import pytest

from agentnode import AsyncTaskContext, ExecRunner, Registry, TaskCancelledError, TaskContext
from agentnode.runners.in_process import RegistryRunner, Runner
from coord.client import TaskState
from tests.support.agentnode import FakeClient, FakeTask, running_worker
from tests.support.waiting import eventually


async def run_one(runner: Runner | Registry, kind: str = "") -> FakeTask:
    client = FakeClient()
    client.tasks = type(client.tasks)(max_attempts=1)
    task = client.tasks.add(type=kind)
    async with running_worker(client, runner):
        await eventually(lambda: task.state in {"completed", "dead"}, 20)
    return task


def registry() -> Registry:
    handlers = Registry()

    @handlers.task()
    def thread(_: None, ctx: TaskContext) -> str:
        for word in ("one ", "two"):
            ctx.emit(word)
        return "one two"

    @handlers.task()
    async def coroutine(_: None, ctx: AsyncTaskContext) -> None:
        ctx.emit({"step": 1})
        ctx.emit(b"\x00")

    @handlers.task()
    def wrong(_: None, ctx: TaskContext) -> list[str]:
        errors = []
        for chunk in (float("inf"), object(), "x" * 70_000):
            try:
                ctx.emit(chunk)
            except (TypeError, ValueError) as error:
                errors.append(type(error).__name__)
        return errors

    return handlers


async def test_both_forms_of_handlers_emit() -> None:
    assert (await run_one(registry(), "thread")).output == [b"one ", b"two"]
    assert (await run_one(registry(), "coroutine")).output == [b'{"step": 1}', b"\x00"]


async def test_a_chunk_that_cannot_be_encoded_or_is_too_large_raises() -> None:
    task = await run_one(registry(), "wrong")
    assert json.loads(task.results[0]) == ["ValueError", "TypeError", "ValueError"]
    assert task.output == []


async def test_an_attempt_that_was_given_up_stops_at_its_next_chunk() -> None:
    handlers, ended = Registry(), asyncio.Event()
    loop = asyncio.get_running_loop()

    @handlers.task()
    def endless(_: None, ctx: TaskContext) -> None:
        try:
            while True:
                ctx.emit("more")
                ctx.cancelled.wait(0.001)
        except TaskCancelledError:
            loop.call_soon_threadsafe(ended.set)
            raise

    client = FakeClient()
    task = client.tasks.add()
    async with running_worker(client, RegistryRunner(handlers)):
        await eventually(lambda: task.output)
        client.tasks.tell_lost(task, TaskState.CANCELLED)
        await asyncio.wait_for(ended.wait(), 10)


@pytest.mark.parametrize(
    ("line", "chunk"),
    [
        ('{"emit": "wörd "}', "wörd ".encode()),
        ('{"emit": {"a": [1]}}', b'{"a": [1]}'),
        ('{"emit": null}', b"null"),
        ('{"emit": NaN}', None),
        ('{"emit": "x"', None),
    ],
)
async def test_a_command_emits_by_a_line_on_standard_error(line: str, chunk: bytes | None) -> None:
    code = f"import sys; sys.stderr.buffer.write({('@agentnode ' + line).encode()!r} + b'\\n')"
    task = await run_one(ExecRunner([sys.executable, "-c", code]))
    assert (task.state, task.output) == ("completed", [] if chunk is None else [chunk])
