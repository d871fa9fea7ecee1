"""The CPU time that `metered` adds to a model call: `python -m bench.profiling.metering`.

A worker in this process calls the real `openai` client, whose transport answers from memory after
20 ms, so that each start is reported on its own. The node is another process, and does not count.
Batches of plain and metered calls alternate, and the median of their differences is reported."""

from __future__ import annotations

import asyncio
import itertools
import json
import statistics
import tempfile
import time
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import httpx2
import openai

from agentnode import Agent, Context
from coord.client import Budget, Client
from coord.integrations.usage import metered
from coord.localcluster import LocalCluster, free_base_port

BATCHES = 9
LOADS = ((1, 20), (20, 3))  # the tasks that run concurrently, and the calls of each
# The characters of the prompt, and the chunks of the stream, if any.
SHAPES = {
    "4 KB prompt": (4_000, 0),
    "340 KB prompt": (340_000, 0),
    "4 KB prompt, 200 chunks": (4_000, 200),
}
_HEAD = {"id": "c", "created": 1, "model": "gpt-4.1", "object": "chat.completion"}
_USAGE = {"prompt_tokens": 1_000, "completion_tokens": 200, "total_tokens": 1_200}


def _event(**fields: object) -> bytes:
    return f"data: {json.dumps({**_HEAD, **fields})}\n\n".encode()


_PIECE = _event(choices=[{"index": 0, "delta": {"content": "word "}, "finish_reason": None}])
_END = _event(choices=[{"index": 0, "delta": {}, "finish_reason": "stop"}], usage=_USAGE)


async def _answer(request: httpx2.Request) -> httpx2.Response:
    async def events() -> AsyncIterator[bytes]:
        for one in *[_PIECE] * chunks, _END, b"data: [DONE]\n\n":
            yield one

    await asyncio.sleep(0.02)
    if chunks := int(request.headers["chunks"]):
        return httpx2.Response(200, headers={"content-type": "text/event-stream"}, content=events())
    choices = [{"index": 0, "message": {"role": "assistant", "content": "word " * 200}}]
    return httpx2.Response(200, json={**_HEAD, "choices": choices, "usage": _USAGE})


agent = Agent()
_http = httpx2.AsyncClient(transport=httpx2.MockTransport(_answer))
_plain = openai.AsyncOpenAI(api_key="none", base_url="http://127.0.0.1:9", http_client=_http)
_clients: dict[bool, Any] = {False: _plain, True: metered(_plain, "tokens")}


@agent.task(limits={"tokens": 2_000})
async def converse(ctx: Context, shape: str, is_metered: bool, calls: int) -> None:
    """Make each call in a step."""
    chars, chunks = SHAPES[shape]
    messages = [{"role": "user", "content": "word " * 400}] * (chars // 2_000)

    async def ask(_number: int) -> None:
        response = await _clients[is_metered].chat.completions.create(
            model="gpt-4.1",
            messages=messages,
            stream=bool(chunks),
            extra_headers={"chunks": str(chunks)},
        )
        if chunks:
            async for _ in response:
                pass

    for number in range(calls):
        await ctx.step(ask, number)


async def _cpu_ms_per_call(shape: str, is_metered: bool, tasks: int, calls: int) -> float:
    began_s = time.process_time()
    handles = [converse.submit(shape, is_metered, calls) for _ in range(tasks)]
    await asyncio.gather(*(one.result() for one in await asyncio.gather(*handles)))
    return (time.process_time() - began_s) * 1000 / (tasks * calls)


async def measure(endpoints: list[str]) -> None:
    """Print a line for each load and shape of call."""
    async with Client(endpoints) as client, agent.connect(client), agent.serve():
        await client.limits.set("tokens", budget=Budget(10**12))
        for load, shape in itertools.product(LOADS, SHAPES):
            pairs = [
                [await _cpu_ms_per_call(shape, one, *load) for one in (False, True)]
                for _ in range(BATCHES)
            ]
            plain = statistics.median(one for one, _ in pairs)
            added = statistics.median(after - before for before, after in pairs)
            print(f"{load[0]:2} at a time, {shape}: {plain:.2f} ms, metering {added:+.2f} ms")


def main() -> None:
    """Measure against a new node."""
    with tempfile.TemporaryDirectory() as folder:
        cluster = LocalCluster(Path(folder) / "node", nodes=1, base_port=free_base_port(1))
        try:
            cluster.up()
            asyncio.run(measure(list(cluster.endpoints)))
        finally:
            cluster.down(grace_ms=0, wipe=True)


if __name__ == "__main__":
    main()
