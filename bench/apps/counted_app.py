"""The agent of the `counts` scenario. As a program, it is the caller: it reads one order per line,
`[operation, size, in_flight, rounds]`, and answers each when it is done."""

from __future__ import annotations

import asyncio
import json
import sys

import uvloop

from agentnode import Agent, Context
from bench.apps.agent_work import STEPS, think
from coord.client import Client, TaskSpec

_BATCH = 32
_SESSION_TTL_MS = 600_000

agent = Agent(queue="counted")


@agent.task()
async def converse(ctx: Context, run: str, size: int, steps: int) -> str:
    text = ""
    for step in range(steps):
        text = await ctx.step(think, run, step, size)
    return text


async def _run(number: int, size: int, steps: int) -> None:
    handle = await converse.submit(f"run-{number}", size, steps)
    if len(await handle.result()) != (size if steps else 0):
        raise RuntimeError(f"run {number} returned a wrong result")


async def _batch(client: Client, size: int) -> None:
    await client.tasks.submit_many([TaskSpec("batch", b"x" * size) for _ in range(_BATCH)])
    tasks = await client.tasks.claim(["batch"], max_tasks=_BATCH)
    if len(tasks) != _BATCH:
        raise RuntimeError(f"claimed {len(tasks)} tasks instead of {_BATCH}")
    await client.tasks.complete_many([(task, b"done") for task in tasks])


async def _carry_out(client: Client, operation: str, size: int, numbers: range) -> None:
    if operation == "write":
        await client.kv.put("counted", b"x" * size)
    elif operation == "lock":
        async with client.locks.lock("counted"):
            pass
    elif operation == "batch":
        await _batch(client, size)
    elif len(numbers) == 1:
        await _run(numbers[0], size, STEPS if operation == "run" else 0)
    else:
        await asyncio.gather(*(_run(n, size, STEPS if operation == "run" else 0) for n in numbers))


async def _serve() -> None:
    orders = asyncio.StreamReader()
    protocol = asyncio.StreamReaderProtocol(orders)
    await asyncio.get_running_loop().connect_read_pipe(lambda: protocol, sys.stdin)
    done = 0
    async with Client(sys.argv[1], session_ttl_ms=_SESSION_TTL_MS) as client, agent.connect(client):
        async for line in orders:
            operation, size, in_flight, rounds = json.loads(line)
            for _ in range(rounds):
                await _carry_out(client, operation, size, range(done, done + in_flight))
                done += in_flight
            sys.stdout.write('{"done": true}\n')
            sys.stdout.flush()


if __name__ == "__main__":
    with asyncio.Runner(loop_factory=uvloop.Loop) as runner:
        runner.run(_serve())
