"""An agent with children, model calls, tools and an approval, for screenshots and browser tests."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any, Literal

from agentnode import Agent, Context, PermanentError
from agentnode.config import WorkerConfig
from agentnode.runners.in_process import RegistryRunner
from agentnode.worker.worker import Worker
from coord.client import Client
from coord.integrations.usage import charge_usage

Message = dict[str, Any]

QUESTION = "My espresso machine (order 1042) arrived with a cracked water tank. Can you help?"
LETTER = (
    "I am sorry about the cracked tank, Maya. The carrier has confirmed the damage, so we are"
    " refunding €249.00 to your card today. There is no need to send the machine back."
)

agent = Agent(queue="support", record_inputs=True)


def says(role: str, text: str) -> Message:
    return {"role": role, "content": text}


async def ask(ctx: Context, messages: list[Message], reply: Message, seconds: float) -> Message:
    async def call_model(messages: list[Message]) -> Message:
        await asyncio.sleep(seconds)
        usage = {"input_tokens": 6 * len(str(messages)), "output_tokens": len(str(reply))}
        charge_usage(ctx, None, usage, model="claude-sonnet-4-5")
        return reply

    return await ctx.step(call_model, messages)


async def fetch(source: str) -> str:
    await asyncio.sleep(0.3)
    return source


@agent.task()
async def check_delivery(ctx: Context, order: int) -> str:
    await ctx.step(fetch, f"Order {order} was delivered.", key="look_up_order")
    report = await ctx.step(fetch, f"Parcel {order} was dropped.", key="track_parcel")
    finding = says("assistant", "Damaged in transit.")
    return (await ask(ctx, [says("user", report)], finding, 0.9))["content"]


@agent.task()
async def check_policy(ctx: Context, order: int) -> str:
    await ctx.step(fetch, "No earlier refunds.", key="read_account")
    policy = await ctx.step(fetch, "We refund damaged goods.", key="search_policy")
    finding = says("assistant", "Refund of €249.00 allowed.")
    return (await ask(ctx, [says("user", policy)], finding, 0.6))["content"]


@agent.task()
async def resolve_ticket(
    ctx: Context, question: str, order: int, channel: Literal["email", "chat"] = "email"
) -> str:
    """Investigate a complaint, and refund the order if a manager approves."""
    messages = [says("system", "You work at a shop's support desk."), says("user", question)]
    tool = {"name": "investigate", "arguments": json.dumps({"order": order})}
    call = {"role": "assistant", "tool_calls": [{"type": "function", "function": tool}]}
    messages.append(await ask(ctx, messages, call, 0.7))
    found = await asyncio.gather(ctx.call(check_delivery, order), ctx.call(check_policy, order))
    messages.append(says("tool", " ".join(found)))
    letter = (await ask(ctx, messages, says("assistant", LETTER), 1))["content"]
    await ctx.approve("refund", {"order": order, "letter": letter})
    await ctx.once(fetch, "paid", key="pay_refund")
    await ctx.once(fetch, "sent", key=f"send_{channel}")
    await ctx.once(fetch, "closed", key="close_ticket")
    return letter


@agent.task()
async def deliberate(ctx: Context, rounds: int) -> None:
    messages: list[Message] = []
    for number in range(rounds):
        messages = [*messages[-20:], says("user", f"{number}. {QUESTION}")]
        messages.append(await ask(ctx, messages, says("assistant", LETTER), 0))
    await ctx.approve("finish", rounds)


@agent.mailbox("customer")
async def converse(ctx: Context, messages: tuple[Message, ...] = ()) -> None:
    if not (text := await ctx.receive(returns=str)):
        raise PermanentError("the message is empty")
    prompt = [*messages, says("user", text)]
    ctx.restart((*prompt, await ask(ctx, prompt, says("assistant", "Let me check that."), 0.1)))


@asynccontextmanager
async def sample_worker(address: str) -> AsyncIterator[Client]:
    """Serve the agent, and yield a client once its types are declared."""
    config = WorkerConfig(name="support-1", queues=("support",), slots=8)
    async with (
        Client(address, name=config.name, kind="worker", queues=config.queues, slots=8) as client,
        agent.connect(client),
    ):
        worker = Worker(client, RegistryRunner(agent.registry), config)
        running = asyncio.create_task(worker.run())
        try:
            await (await check_policy.submit(1)).result()
            yield client
        finally:
            worker.stop()
            await running
