"""Agents that hand a conversation to one another: `scripts/example handover`.

Each agent has one instance for each conversation, which the first message to its mailbox starts.
The instance that holds the conversation answers the customer, or hands it to a colleague and ends.
It keeps the history as its state through `ctx.restart`, holds no slot between questions, and ends
after 30 minutes of silence.
"""

from __future__ import annotations

import asyncio

from pydantic import BaseModel

from agentnode import Agent, Client, Context, WaitTimeoutError, minutes
from examples.playground import playground

agent = Agent(queue="handover")

SUBJECTS = {"billing": ("invoice", "refund"), "shipping": ("parcel", "address")}
QUESTIONS = (
    "Hello, is anybody there?",
    "Where is my parcel?",
    "Can I change the address?",
    "Then I would like a refund.",
)


class Turn(BaseModel):
    """A question. A colleague passes it on together with the conversation so far."""

    question: str
    history: tuple[str, ...] = ()


def expert_for(question: str, current: str) -> str:
    """Choose who answers. A real agent would ask a model, here and in `answer`."""
    experts = (name for name, words in SUBJECTS.items() if any(one in question for one in words))
    return next(experts, current)


def answer(name: str, history: tuple[str, ...]) -> str:
    return f"This is {name}, answering your question number {len(history)}."


async def serve(ctx: Context, history: tuple[str, ...]) -> None:
    """Handle one message of a conversation."""
    name, _, conversation = ctx.mailbox.partition("/")
    try:
        turn = await ctx.receive(returns=Turn, timeout_ms=minutes(30))
    except WaitTimeoutError:
        return  # the customer has left; another message would start a new instance
    history = turn.history or history
    expert = await ctx.step(expert_for, turn.question, name)
    if expert != name:
        await ctx.send(f"{expert}/{conversation}", Turn(question=turn.question, history=history))
        return
    history = (*history, turn.question)
    await ctx.send(f"customer/{conversation}", await ctx.step(answer, name, history))
    ctx.restart(history)


@agent.mailbox("triage")
async def triage(ctx: Context, history: tuple[str, ...] = ()) -> None:
    await serve(ctx, history)


@agent.mailbox("billing")
async def billing(ctx: Context, history: tuple[str, ...] = ()) -> None:
    await serve(ctx, history)


@agent.mailbox("shipping")
async def shipping(ctx: Context, history: tuple[str, ...] = ()) -> None:
    await serve(ctx, history)


async def converse(client: Client, conversation: str) -> list[str]:
    """Ask each question of the agent that answered the last one, and return the answers."""
    contact, answers = f"triage/{conversation}", []
    for question in QUESTIONS:
        await client.mailboxes.send(contact, Turn(question=question))
        reply = await client.mailboxes.receive(f"customer/{conversation}", wait_ms=minutes(5))
        if reply is None:
            raise TimeoutError(f"{contact} did not answer")
        contact = reply.sender
        answers.append(reply.json())
    return answers


async def main() -> None:
    async with agent.connect() as client:
        for question, reply in zip(QUESTIONS, await converse(client, "ann"), strict=True):
            print(f"> {question}\n  {reply}")


if __name__ == "__main__":
    with playground("examples.handover"):
        asyncio.run(main())
