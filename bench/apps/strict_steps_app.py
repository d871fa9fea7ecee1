"""A process that runs the `strict-steps` scenario: the same handler on a strict and a default
worker. The nodes are other processes, so their CPU time does not count.

Each line of standard input describes one run, and each line of standard output has its figures."""

from __future__ import annotations

import asyncio
import json
import logging
import statistics
import sys
import time
from dataclasses import dataclass, field
from typing import Any

import structlog
import uvloop

from agentnode import Agent, Context, gather
from coord.client import Client

RUNS = 8  # in a batch, concurrently
STEPS = 30  # of each run
MESSAGE = "word " * 200

Message = dict[str, str]


async def look_up(customer: str, number: int) -> int:
    return number + 1


async def scalars(ctx: Context, customer: str) -> int:
    total = 0
    for _ in range(STEPS):
        total = await ctx.step(look_up, customer, total)
    return total


async def ask_model(conversation: list[Message]) -> Message:
    return {"role": "assistant", "content": f"{len(conversation)} {MESSAGE}"}


async def messages(ctx: Context, customer: str) -> int:
    conversation = [{"role": "user", "content": customer}]
    for _ in range(STEPS):
        conversation.append(await ctx.step(ask_model, conversation))
    return len(conversation) - 1


@dataclass
class Assistant:
    customer: str
    model: str = "large"
    temperature: float = 0.2
    instructions: str = MESSAGE
    tools: list[str] = field(default_factory=lambda: ["search", "refund", "escalate"])

    async def answer(self, number: int) -> int:
        return number + 1


async def method(ctx: Context, customer: str) -> int:
    assistant, total = Assistant(customer), 0
    for _ in range(STEPS):
        total = await ctx.step(assistant.answer, total)
    return total


async def fan_out(ctx: Context, customer: str) -> int:
    return max(await asyncio.gather(*(ctx.step(look_up, customer, at) for at in range(STEPS))))


HANDLERS: dict[str, Any] = {one.__name__: one for one in (scalars, messages, method, fan_out)}


async def _cpu_us_per_step(task: Any) -> float:
    """Run a batch. The time includes each step's share of submitting and claiming its run."""
    began_s = time.process_time()
    results = await gather(*await task.map(f"customer {number}" for number in range(RUNS)))
    cpu_s = time.process_time() - began_s
    if results != [STEPS] * RUNS:
        raise AssertionError(f"runs of {STEPS} steps returned {results}")
    return cpu_s * 1e6 / (RUNS * STEPS)


async def measure(client: Client, queue: str, handler: str, pairs: int) -> dict[str, float]:
    """Return medians over pairs of batches. The two modes take turns to go first, so that other
    load on the machine affects both alike. The first pair is a warm-up."""
    strict, default = Agent(queue=f"{queue}-strict", strict=True), Agent(queue=f"{queue}-default")
    strict_us: list[float] = []
    default_us: list[float] = []
    modes = [
        (strict.task()(HANDLERS[handler]), strict_us),
        (default.task()(HANDLERS[handler]), default_us),
    ]
    async with (
        strict.connect(client),
        default.connect(client),
        strict.serve(slots=RUNS),
        default.serve(slots=RUNS),
    ):
        for _ in range(pairs + 1):
            for task, times in modes:
                times.append(await _cpu_us_per_step(task))
            modes.reverse()
    del strict_us[0], default_us[0]
    ratios = [one / other for one, other in zip(strict_us, default_us, strict=True)]
    return {
        "of_default": statistics.median(ratios),
        "strict_us": statistics.median(strict_us),
        "default_us": statistics.median(default_us),
    }


async def serve() -> None:
    loop = asyncio.get_running_loop()
    while line := await loop.run_in_executor(None, sys.stdin.readline):
        run = json.loads(line)
        async with Client(run.pop("endpoints"), kind="worker") as client:
            figures = await measure(client, **run)
        sys.stdout.write(json.dumps({"figures": figures}) + "\n")
        sys.stdout.flush()


if __name__ == "__main__":
    structlog.configure(
        wrapper_class=structlog.make_filtering_bound_logger(logging.CRITICAL),
        logger_factory=structlog.PrintLoggerFactory(sys.stderr),
    )
    uvloop.run(serve())
