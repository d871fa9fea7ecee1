"""The handlers of the conformance suite for the Python SDK: docs/reference/conformance.md."""

from __future__ import annotations

import asyncio
import json
import os
import time
from collections.abc import Iterator
from contextvars import ContextVar
from pathlib import Path
from typing import Any

from agentnode import (
    Agent,
    ApprovalRejectedError,
    Context,
    Operation,
    PermanentError,
    TaskFailedError,
    TaskLockGrant,
    UnfinishedSideEffectError,
    WaitTimeoutError,
    current_context,
)

_attempt: ContextVar[int] = ContextVar("attempt")


def _note_attempt(operation: Operation) -> Iterator[None]:
    """A handler may read its attempt only in a step, and `work` must report in every attempt."""
    _attempt.set(operation.attempt)
    yield


agent = Agent(queue="conformance", middleware=[_note_attempt])


async def report(point: str, value: Any = None) -> str:
    """Report to the suite's ledger, and return its answer."""
    ctx = current_context()
    assert ctx is not None
    token = str(ctx.fence.fencing_token)
    line = {"task_id": ctx.task_id, "token": token, "point": point, "value": value}
    host, port = os.environ["CONFORMANCE_LEDGER"].split(":")
    reader, writer = await asyncio.open_connection(host, int(port))
    try:
        writer.write(json.dumps(line).encode() + b"\n")
        answer: dict[str, str] = json.loads(await reader.readline())
    finally:
        writer.close()
    if "error" in answer:
        raise RuntimeError(answer["error"])
    return answer["value"]


@agent.task()
async def parts(_: Any) -> list[str]:
    return [
        *("tasks", "leases", "failover", "concurrency", "blocking", "cancellation", "draining"),
        *("output", "steps", "effects", "sleeps", "signals", "approvals", "children", "replay"),
        *("locks", "stopping"),
    ]


@agent.task()
async def echo(value: Any) -> Any:
    return value


@agent.task()
async def work(_: Any) -> str:
    return await report("work", _attempt.get())


@agent.task()
async def refuse(message: str) -> str:
    raise PermanentError(message)


@agent.task()
async def block(path: str) -> str:
    answer = await report("block")
    await asyncio.sleep(0)  # closes the report's connection
    _block_until_exists(Path(path))
    return answer


def _block_until_exists(path: Path) -> None:
    while not path.exists():
        time.sleep(0.02)


@agent.task()
async def patient(_: Any) -> None:
    try:
        await report("started")
        await asyncio.Event().wait()
    except asyncio.CancelledError:
        await report("cancelled")
        raise


@agent.task()
async def talk(ctx: Context, _: Any) -> str:
    ctx.emit("one")
    ctx.emit({"two": 2})
    answer = await report("talk")
    ctx.emit(answer)
    return answer


@agent.task()
async def steps(ctx: Context, _: Any) -> list[str]:
    return [await ctx.step(report, "step", number) for number in (1, 2, 3)]


@agent.task()
async def effect(ctx: Context, _: Any) -> str:
    await report("before")
    try:
        outcome = await ctx.once(report, "effect", key="effect")
    except UnfinishedSideEffectError:
        outcome = "unknown"
    await report("after", outcome)
    return outcome


@agent.task()
async def nap(ctx: Context, duration_ms: int) -> str:
    await ctx.sleep(duration_ms)
    return await report("awake")


@agent.task()
async def listen(ctx: Context, timeout_ms: int) -> list[Any]:
    await ctx.step(report, "start")
    received = []
    for _ in range(2):
        try:
            received.append(await ctx.wait("go", timeout_ms=timeout_ms))
        except WaitTimeoutError:
            received.append("timeout")
    await report("after", received)
    return received


@agent.task()
async def review(ctx: Context, _: Any) -> str:
    draft = await ctx.step(report, "draft")
    try:
        await ctx.approve("review", draft)
    except ApprovalRejectedError as rejection:
        return f"rejected by {rejection.by}"
    return await report("publish", draft)


@agent.task()
async def parent(ctx: Context, child: str) -> str:
    try:
        result = await (ctx.call(work, "no") if child == "work" else ctx.call(refuse, "no"))
    except TaskFailedError:
        result = "failed"
    await report("after", result)
    return result


@agent.task()
async def planned(ctx: Context, _: Any) -> None:
    for name in (await report("plan")).split(","):
        if name == "review":
            await ctx.approve("review", "text")
        else:
            await ctx.once(report, name, key=name)


@agent.task()
async def locked(ctx: Context, name: str) -> str:
    async with ctx.lock(name) as grant:
        read = await ctx.step(report, "read")
        written = await ctx.step(_write, read, grant)
    return await report("after", written)


async def _write(read: str, grant: TaskLockGrant) -> str:
    return await report("write", [read, str(grant.fencing_token)])


@agent.task()
async def stubborn(ctx: Context, name: str) -> str:
    async with ctx.lock(name):
        return await ctx.step(_report_in_thread, "stubborn")


async def _report_in_thread(point: str) -> str:
    return await asyncio.to_thread(lambda: asyncio.run(report(point)))
