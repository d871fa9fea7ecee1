"""The tasks and the workflow of the support example.

A conversation is one task. It waits for the customer without occupying a worker. A refund needs a
person's approval.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

from agentnode import Agent, Context, Node, Result, approve, days

agent = Agent(queue="support")


async def model(messages: list[str]) -> AsyncIterator[str]:
    """Stream a scripted answer word by word. Real code would call a model here."""
    if len(messages) == 1:
        text = "Sorry to hear that. What is the number of your order?"
    elif is_lost(int(messages[1])):
        text = f"Order {messages[1]} has been lost. We will refund you."
    else:
        text = f"Order {messages[1]} will arrive tomorrow."
    for word in text.split():
        await asyncio.sleep(0.01)
        yield f"{word} "


def is_lost(order: int) -> bool:
    return order % 10 == 0


async def answer(ctx: Context, messages: list[str]) -> None:
    """Stream the model's answer. It is a step, so a replay does not generate it again."""

    async def speak() -> str:
        words = []
        async for word in model(messages):
            ctx.emit(word)
            words.append(word)
        return "".join(words)

    text = await ctx.step(speak, key=f"answer {len(messages)}")
    ctx.emit({"number": len(messages), "text": text})  # for readers that missed some words


@agent.task()
async def converse(ctx: Context, complaint: str) -> Result[int]:
    """Talk to a customer. After the wait, the function is replayed, possibly on another worker."""
    await answer(ctx, [complaint])
    order = await ctx.wait("message", returns=str)
    await answer(ctx, [complaint, order])
    return Result(int(order), facts={"refund": is_lost(int(order))})


async def transfer(order: int) -> str:
    """Pay the refund. The bank deduplicates by order number, so this is safe to repeat."""
    return f"paid for order {order}"


@agent.task()
async def pay_back(ctx: Context, order: int) -> str:
    return await ctx.once(transfer, order, key="refund", repeatable=True)


@agent.workflow(deadline=days(7))
def support(complaint: str) -> Node[int]:
    talk = converse.node(complaint)
    refund = approve("refund", timeout=days(2), on_timeout="reject").when(talk.facts["refund"])
    pay_back.node(talk).when(refund.approved)
    return talk
