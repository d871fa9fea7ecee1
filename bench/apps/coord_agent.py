"""The agent run, long runs, and an agent that waits for a message, for `agentnode run`."""

from __future__ import annotations

import asyncio
import os
import socket

from agentnode import Agent, Context
from bench.apps import shapes
from bench.apps.agent_work import QUEUE, STEPS, think

LINGER_S = 3.0

# An older checkout may run this agent, and must follow the same replay rules.
agent = Agent(strict=True, record_inputs="BENCH_RECORD_INPUTS" in os.environ)


@agent.task(queue=QUEUE)
async def agent_run(
    ctx: Context, run: str, size: int, suspend: bool = False, call_s: float = 0.0
) -> str:
    text = ""
    for step in range(STEPS):
        text = await ctx.step(think, run, step, size, call_s)
    if suspend:
        await ctx.wait("resume")
    return text


@agent.task(queue=QUEUE)
async def tool(number: int, takes_ms: int) -> int:
    if takes_ms:
        await asyncio.sleep(takes_ms / 1_000)
    return 1


@agent.task(queue=QUEUE)
async def shaped_run(ctx: Context, run: str, shape: str, rounds: int, port: int) -> int:
    if shape == shapes.FAN_OUT:
        return sum(await asyncio.gather(*[ctx.call(tool, number, 0) for number in range(rounds)]))
    if shape == shapes.CHAT:
        history: list[str] = []
        for _ in range(rounds):
            history.append(await ctx.step(shapes.answer, run, history, port, ctx.task_id))
            history.append(await ctx.wait("message"))
        return len(history) // 2
    takes_ms = shapes.SLOW_CHILD_MS if shape == shapes.SLOW_CHILD else 0
    for number in range(rounds):
        await ctx.step(think, run, number, shapes.STEP_BYTES)
        if shape == shapes.SLEEP:
            await ctx.sleep(shapes.SLEEP_MS)
        else:
            await ctx.call(tool, number, takes_ms)
    return rounds


@agent.task(queue=QUEUE)
async def waiting_run(ctx: Context, run: str, sizes: list[int]) -> None:
    """The steps do not depend on `run`, so the benchmark can copy their keys to other runs."""
    for step in range(STEPS):
        await ctx.step(think, "model", step, sizes[step % len(sizes)], 0.0)
    await ctx.wait("resume")


@agent.task(queue=QUEUE)
async def listen(ctx: Context, mailbox: str) -> None:
    """Report a message, which is a loopback port, without a write to the cluster."""
    port = await ctx.receive(mailbox, returns=int)
    with socket.socket(type=socket.SOCK_DGRAM) as report:
        report.sendto(b"!", ("127.0.0.1", port))
    await asyncio.sleep(LINGER_S)  # so that its completion does not delay the next message
