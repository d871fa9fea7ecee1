"""Handlers whose half-done journals are golden files. They use only what 4f3888b9 offers.

With that build first on the path, `python FILE FOLDER` writes the files."""

import asyncio
import json
import re
import sys
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from agentnode import Agent, Context, Retry, TaskContext, WaitTimeoutError
from coord.testing import LocalCluster

agent = Agent()
RAN = []


@dataclass
class Prompt:
    text: str
    temperature: float = 1.0


def draw(*_) -> str:
    RAN.append("draw")
    return f"old {len(RAN)}" if __name__ == "__main__" else "ran again"


@agent.task()
async def approval(ctx: Context) -> list:
    seen = [await ctx.step(draw, Prompt("news")), await ctx.step(partial(draw, b"\xff"), {1, 2})]
    seen += [await ctx.step(draw) for _ in range(3)]
    seen += await asyncio.gather(ctx.step(draw, "left"), ctx.step(draw, "right"))
    seen += [await ctx.step(lambda: draw()), await ctx.step(draw, object(), key="named")]  # noqa: PLW0108
    seen += [await ctx.once(draw, key="mail"), await ctx.wait("go")]
    try:
        await ctx.wait("never", timeout_ms=10)
    except WaitTimeoutError:
        seen.append("timed out")
    return [*seen, await ctx.wait("go")]


@agent.task()
def nap(ctx: TaskContext) -> list:
    seen = [ctx.step(draw), ctx.once("mail", draw)]
    ctx.sleep(10)
    seen.append(ctx.step(draw))
    ctx.sleep(3_600_000)
    return seen


@agent.task(retry=Retry(2, backoff_initial_ms=3_600_000, backoff_max_ms=3_600_000))
async def nested(ctx: Context) -> list:
    async def outer() -> list:
        inner = [await ctx.step(draw, "inner"), await ctx.step(draw, "inner")]
        if __name__ == "__main__":
            raise ConnectionError
        return inner

    return [await ctx.step(draw, "first"), *await ctx.step(outer)]


async def _write(folder):
    for function in approval, nap, nested:
        RAN.clear()
        async with LocalCluster() as cluster:
            cluster.work(agent)
            handle = await function.submit()
            await handle.signal("go", "first")
            await cluster.advance(60)
            entries = [
                [one.state.name, one.key, one.outcome.decode(), one.signal]
                for one in await cluster.client.journal.read(handle.task_id)
            ]
            waits = re.search(r"the wait '(.*)'", cluster.points[-1])
            lines = ",\n  ".join(map(json.dumps, entries))
            text = f'{{"wait": {json.dumps(waits and waits[1])}, "journal": [\n  {lines}\n]}}\n'
            (folder / f"{function.name}.json").write_text(text)


if __name__ == "__main__":
    asyncio.run(_write(Path(sys.argv[1])))
