"""Conversations that are annotated with the message types of the providers' clients."""

import json
from functools import partial
from pathlib import Path

import pytest
from pydantic import BaseModel

from tests.support.extras import needs_extra

needs_extra("model-tests")

import httpx
from anthropic.types import MessageParam, TextBlock, ToolUseBlock
from openai.types.chat import ChatCompletionMessage, ChatCompletionMessageParam
from openai.types.responses import ResponseInputItemParam

from agentnode import Agent, Context
from coord.client.serializer.typed import ValueType

pytestmark = pytest.mark.slow

TEXT = {"type": "text", "text": "hello"}
USE = {"type": "tool_use", "id": "1", "name": "f", "input": {"a": [1]}}
RESULT = {"type": "tool_result", "tool_use_id": "1", "content": [TEXT]}
CALL = {"id": "1", "type": "function", "function": {"name": "f", "arguments": "{}"}}
USER = [{"role": "user", "content": "hello"}, {"role": "user", "content": [TEXT]}]
CLAUDE = [*USER, {"role": "assistant", "content": [USE]}, {"role": "user", "content": [RESULT]}]
GPT = [
    *USER,
    {"role": "assistant", "content": None, "tool_calls": [CALL]},
    {"role": "tool", "tool_call_id": "1", "content": "done"},
]
ITEMS = [USER[0], {"type": "function_call_output", "call_id": "1", "output": "done"}]


def request(messages):
    return json.loads(json.dumps(messages, default=lambda one: one.to_dict()))


@pytest.mark.parametrize(
    ("kind", "history"),
    [(MessageParam, CLAUDE), (ChatCompletionMessageParam, GPT), (ResponseInputItemParam, ITEMS)],
)
async def test_every_request_has_the_whole_history(cluster, kind, history):
    agent = Agent()

    async def load(messages) -> list[kind]:
        return messages

    @agent.task()
    async def work(ctx: Context, messages: list[kind]) -> list[kind]:
        loaded = await ctx.step(load, messages)
        await ctx.sleep(60_000)
        for one in (messages, loaded) * 2:
            assert await ctx.step(request, one) == history
        return loaded

    cluster.work(agent)
    assert await (await work.submit(history)).result() == history


@pytest.mark.parametrize(
    ("kind", "message"),
    [
        (MessageParam, {"role": "assistant", "content": [TextBlock(**TEXT), ToolUseBlock(**USE)]}),
        (ChatCompletionMessageParam, ChatCompletionMessage(role="assistant", tool_calls=[CALL])),
        (ChatCompletionMessageParam, ChatCompletionMessage(role="assistant", content="hi")),
    ],
)
@pytest.mark.parametrize("strict", [True, False])
def test_a_history_may_hold_the_parts_of_a_response(kind, message, strict):
    history = ValueType(list[kind], strict=strict)
    (arrived,) = request(history.read(history.write([message])))
    assert {key: one for key, one in arrived.items() if one is not None} == request(message)


def test_a_history_in_a_model_can_be_passed_on_repeatedly():
    class Chat(BaseModel):
        messages: list[MessageParam]

    kind = ValueType(Chat)
    chat = kind.read(kind.write(Chat(messages=CLAUDE)))
    for _ in range(2):
        assert kind.read(kind.write(chat)).messages == CLAUDE


ANSWER = {"role": "assistant", "content": "hi", "refusal": None}
REPLY = ChatCompletionMessage(**ANSWER, annotations=[])
CALLING = ChatCompletionMessage(role="assistant", tool_calls=[CALL], annotations=[])
BLOCKS = {"role": "assistant", "content": [ToolUseBlock(**USE)]}


@pytest.mark.parametrize(
    ("kind", "message", "expected"),
    [
        (dict, REPLY, REPLY.model_dump()),  # programs read message["tool_calls"]
        (MessageParam, BLOCKS, CLAUDE[2]),
        (ChatCompletionMessageParam, CALLING, {"role": "assistant", "tool_calls": [CALL]}),
        (ChatCompletionMessageParam, REPLY.to_dict(), ANSWER),
    ],
)
async def test_a_response_gains_no_nulls_under_its_clients_types(cluster, kind, message, expected):
    agent = Agent()

    async def ask() -> list[kind]:
        return [message]

    @agent.task(max_attempts=1)
    async def work(ctx: Context) -> list[dict]:
        history = await ctx.step(ask)
        await ctx.sleep(60_000)
        return request(history)

    cluster.work(agent)
    assert await (await work.submit()).result() == [expected]


async def test_the_dict_of_a_response_passes_between_tasks(cluster):
    agent, history = Agent(), list[ChatCompletionMessageParam]

    @agent.task(max_attempts=1)
    async def turn(ctx: Context, messages: history) -> history:
        await ctx.sleep(60_000)
        return [*messages, REPLY.to_dict()]

    @agent.task(max_attempts=1)
    async def work(ctx: Context) -> history:
        messages = await ctx.call(turn, [REPLY.to_dict()])
        await ctx.sleep(60_000)
        return messages

    cluster.work(agent)
    assert await (await work.submit()).result() == [ANSWER, ANSWER]


@pytest.mark.parametrize(
    ("kind", "message", "problem"),
    [
        (ChatCompletionMessageParam, {**ANSWER, "reasoning": "hm"}, "reasoning.*annotate a `dict`"),
        (ChatCompletionMessageParam, {**ANSWER, "tool_calls": None}, 'array.*"tool_calls"]'),
        (ChatCompletionMessageParam, {"role": "tool", "content": "3"}, 'required.*"tool_call_id"]'),
        (ChatCompletionMessageParam, {"role": "robot", "content": "3"}, '"role"]'),
        (ResponseInputItemParam, {**ITEMS[1], "status": "done"}, '"status"]'),
        (
            MessageParam,
            {"role": "user", "content": [{**RESULT, "content": 3}]},
            '"content", "0", "ToolResultBlockParam", "content"',
        ),
    ],
)
def test_a_refusal_names_the_faulty_field(kind, message, problem):
    with pytest.raises(ValueError, match=problem):
        ValueType(list[kind]).write([message])


async def test_the_history_example_of_the_reference(cluster):
    page = Path(__file__).parents[3] / "docs/reference/serialization.md"
    example = {"__name__": __name__}
    exec(page.read_text().split("```python")[1].split("```")[0], example)
    body = {"choices": [{"message": REPLY.to_dict()}]}
    transport = httpx.MockTransport(lambda _: httpx.Response(200, json=body))
    client = partial(example["AsyncOpenAI"], api_key="x", base_url="http://127.0.0.1")
    example["AsyncOpenAI"] = lambda: client(http_client=httpx.AsyncClient(transport=transport))
    cluster.work(example["agent"])
    history = []
    for _ in range(2):
        history = await (await example["turn"].submit(history, "hello")).result()
    assert history == [USER[0], ANSWER] * 2
