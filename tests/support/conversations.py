"""Long conversations, for the tests of the run history."""

from __future__ import annotations

import base64
import json
from random import Random

from agentnode import Agent, Context
from coord.client import Client
from coord.client.history.convert import details_from
from coord.client.runs.inputs import StepInputs
from coord.integrations.chat import Turn, chat_task
from coord.pb import history_pb2 as pb

MESSAGE_BYTES = 850
agent = Agent(queue="talk", record_inputs=True)


def text(seed: object) -> str:
    """Return a message that does not compress well, in lower case."""
    return base64.b32encode(Random(str(seed)).randbytes(600)).decode().lower()[:MESSAGE_BYTES]


async def model(messages: list[str]) -> str:
    return text(messages[-1])


@agent.mailbox("assistant")
async def assistant(ctx: Context, messages: tuple[str, ...] = ()) -> None:
    message = await ctx.receive_message(returns=str)
    reply = await ctx.step(model, [*messages, message.value])
    await ctx.reply(message, reply)
    ctx.restart((*messages, message.value, reply))


@chat_task(agent, conversations="answer")
async def answer(ctx: Context, turn: Turn) -> str:
    return await ctx.step(model, [one["content"] for one in turn.messages])


async def talk(client: Client, user: str, turns: range) -> None:
    """Send the messages of these turns to a user's assistant."""
    for turn in turns:
        await client.mailboxes.request(f"assistant/{user}", text((user, turn)))


def said(user: str, turns: int) -> list[str]:
    """Return the messages and replies of the first turns."""
    asked = [text((user, turn)) for turn in range(turns)]
    return [one for message in asked for one in (message, text(message))]


async def check_turns(client: Client, task_id: str, user: str, turns: range, total: int) -> None:
    """Check the states and the model's input that the history has of some of `total` turns."""
    everything, previous = said(user, total), b""
    for turn in turns:
        request = pb.GetRunRequest(task_id=task_id, turns_back=total - turn)
        found = details_from(await client.history._pages(request, None, None))
        inputs = StepInputs(found.steps)
        given = [one.value for step in found.steps if (one := inputs.of(step.number))]
        assert given == [{"messages": everything[: 2 * turn + 1]}]
        assert json.loads(found.result) == everything[: 2 * turn + 2]
        assert found.steps[0].outcome == previous or turn == turns[0]
        previous = found.result
