"""The agent run, and an agent that waits for a message, for `agentnode run`."""

from __future__ import annotations

import asyncio
import os
import socket

from agentnode import Agent, Context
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
