"""The application of tests/golden/run_v1.json. Its calls must stay as they are."""

import asyncio

from agentnode import Agent, Context

agent = Agent(record_inputs=True)
ran = []


class OutOfStockError(Exception):
    pass


async def write(prompt: str) -> str:
    ran.append("write")
    return f"Dear Zoë, {prompt}"


async def reserve(item: str) -> None:
    ran.append("reserve")
    raise OutOfStockError(item)


async def render(text: str) -> bytes:
    ran.append("render")
    return b"\xff" + text.encode()


@agent.task()
async def price(item: str) -> int:
    ran.append("price")
    return len(item)


@agent.task()
async def order(ctx: Context, item: str) -> str:
    try:
        await ctx.step(reserve, item)
    except OutOfStockError as error:
        item = f"no {error}"
    text, cost = await asyncio.gather(ctx.step(write, item), ctx.call(price, item))
    await ctx.sleep(1_000)
    text = await ctx.approve("reply", text)
    await ctx.once(render, text, key="print")
    await ctx.send("outbox", text)
    await ctx.board.named("orders").set("last", item)
    return f"{text} ({cost})"
