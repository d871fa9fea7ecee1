"""Steps, effects and tasks return what the real `openai` and `anthropic` clients return."""

import json
from dataclasses import dataclass
from datetime import date

import pytest

from tests.support.extras import needs_extra

needs_extra("model-tests")

import anthropic
import httpx2
from anthropic.types import ContentBlock, Message, ParsedMessage
from openai.types.chat import ChatCompletion, ParsedChatCompletion
from openai.types.responses import ParsedResponse, Response
from pydantic import BaseModel, TypeAdapter
from pydantic_core import to_json

from agentnode import Agent, Context, Retry, TaskFailedError
from coord.client.serializer.typed import ValueType
from coord.client.values import data_of
from coord.testing import LocalCluster
from tests.support.model_api import BASE_URL, USAGE, openai_client

pytestmark = [
    pytest.mark.slow,
    # The clients' `parse` calls `model_dump`, which warns about unknown blocks.
    pytest.mark.filterwarnings("ignore:Pydantic serializer warnings:UserWarning:pydantic.main"),
]

MESSAGES = [{"role": "user", "content": "When?"}]
TEXT = '{"due": "2030-01-02"}'


class Answer(BaseModel):
    due: date


@dataclass
class Turn:
    response: ChatCompletion
    day: date


def transport(body):
    return httpx2.MockTransport(lambda _: httpx2.Response(200, json=body))


def chat(finish_reason="stop", without=(), **message):
    message = {"role": "assistant", "content": TEXT, **message}
    choice = {"index": 0, "finish_reason": finish_reason, "message": message}
    body = {"id": "c1", "object": "chat.completion", "created": 1, "model": "m", "usage": USAGE}
    body = {key: one for key, one in body.items() if key not in without}
    completions = openai_client(transport({**body, "choices": [choice]})).chat.completions
    return completions, {"model": "m", "messages": MESSAGES}


def responses(*items, status="completed"):
    text = {"type": "output_text", "text": TEXT, "annotations": []}
    message = {"type": "message", "id": "m1", "role": "assistant", "status": "completed"}
    body = {"id": "r1", "object": "response", "created_at": 1, "model": "m", "status": status}
    body |= {"parallel_tool_calls": True, "tool_choice": "auto", "tools": []}
    body["output"] = [*items, {**message, "content": [text]}]
    return openai_client(transport(body)).responses, {"model": "m", "input": "When?"}


def messages(*blocks, stop_reason="end_turn"):
    body = {"id": "m1", "type": "message", "role": "assistant", "model": "m"}
    body |= {"stop_reason": stop_reason, "usage": {"input_tokens": 1, "output_tokens": 2}}
    body["container"] = {"id": "k", "expires_at": "2030-01-02T03:04:05Z"}
    body["content"] = [*blocks, {"type": "text", "text": TEXT}]
    http = httpx2.AsyncClient(transport=transport(body))
    client = anthropic.AsyncAnthropic(base_url=BASE_URL, api_key="dummy", http_client=http)
    return client.messages, {"model": "m", "messages": MESSAGES, "max_tokens": 9}


def create(api):
    return api[0].create(**api[1])


def parse(api, option):
    return api[0].parse(**api[1], **{option: Answer})


async def blocks():
    return (await create(messages(NEW_BLOCK))).content


async def turn():
    return Turn(await create(chat("eos")), date(2030, 1, 2))


NEW_BLOCK = {"type": "hologram", "frames": [1, 2]}
NEW_CALL = {"id": "t1", "type": "sandbox", "sandbox": {"run": "ls"}}
CASES = {
    "chat": (ChatCompletion, lambda: create(chat())),
    "chat, explicit null": (ChatCompletion, lambda: create(chat(content=None))),
    "chat, new enum value": (ChatCompletion, lambda: create(chat("eos"))),
    "chat, missing fields": (ChatCompletion, lambda: create(chat(without=("id", "created")))),
    "chat, new tool call": (ChatCompletion, lambda: create(chat(tool_calls=[NEW_CALL]))),
    "chat, in a union": (Message | ChatCompletion | None, lambda: create(chat("eos"))),
    "chat, in a dataclass": (Turn, turn),
    "chat, parsed": (ParsedChatCompletion[Answer], lambda: parse(chat(), "response_format")),
    "chat, parsed with a new enum value": (
        ParsedChatCompletion[Answer],
        lambda: parse(chat("eos"), "response_format"),
    ),
    "response": (Response, lambda: create(responses())),
    "response, new item": (Response, lambda: create(responses(NEW_BLOCK, status="paused"))),
    "response, parsed": (ParsedResponse[Answer], lambda: parse(responses(), "text_format")),
    "response, parsed with a new item": (
        ParsedResponse[Answer],
        lambda: parse(responses(NEW_BLOCK), "text_format"),
    ),
    "message": (Message, lambda: create(messages())),
    "message, new block": (Message, lambda: create(messages(NEW_BLOCK, stop_reason="bored"))),
    "message, only its blocks": (list[ContentBlock], blocks),
    "message, parsed": (ParsedMessage[Answer], lambda: parse(messages(), "output_format")),
    "message, parsed with a new block": (
        ParsedMessage[Answer],
        lambda: parse(messages(NEW_BLOCK), "output_format"),
    ),
}


paid = []


async def observe(returns, request):
    """Return what the client returned, and what a step, an effect and a child gave in each run."""
    agent, seen = Agent(), []
    paid.clear()

    async def ask():
        paid.append(await request())
        return paid[-1]

    if returns is not None:
        ask.__annotations__["return"] = returns
    child = agent.task(retry=Retry(1))(ask)

    @agent.task(retry=Retry(1))
    async def work(ctx: Context) -> None:
        got = [await ctx.step(ask), await ctx.once(ask, key="ask"), await ctx.call(child)]
        seen.append(got)
        await ctx.sleep(60_000)

    async with LocalCluster() as cluster:
        cluster.work(agent)
        await (await work.submit()).result()
    assert len(paid) == 3
    assert len(seen) == 2
    assert seen[0] == seen[1]
    return list(paid), seen[0]


# The schema of a response is costly, and a case with a new item has the known items too.
KNOWN_ITEMS = "response", "response, parsed"


@pytest.mark.parametrize(
    "case",
    [pytest.param(one, marks=pytest.mark.long) if one in KNOWN_ITEMS else one for one in CASES],
)
async def test_every_run_sees_what_the_client_returned(case):
    paid, seen = await observe(*CASES[case])
    assert seen == paid
    # The clients send only the fields that are set. A child's result is JSON for any reader.
    sent = TypeAdapter(list).dump_python([seen[:2], paid[:2]], exclude_unset=True, warnings=False)
    assert sent[0] == sent[1]


@pytest.mark.parametrize("case", [one for one in CASES if "parsed" in one])
async def test_a_response_without_an_annotation_is_refused(case):
    with pytest.raises(TaskFailedError, match="Annotate the return type"):
        await observe(None, CASES[case][1])


@pytest.mark.parametrize(
    ("returns", "case", "parsed"),
    [
        (ChatCompletion, "chat, parsed", lambda one: one.choices[0].message.parsed),
        (Response, "response, parsed", lambda one: one.output_parsed),
        (Message, "message, parsed", lambda one: one.parsed_output),
    ],
)
async def test_a_subclass_keeps_its_class_but_only_the_annotation_types_an_answer(
    returns, case, parsed
):
    _, seen = await observe(returns, CASES[case][1])
    assert [parsed(one) for one in seen] == [json.loads(TEXT)] * 3


@pytest.mark.parametrize("case", ["chat", "chat, parsed", "response", "message"])
async def test_a_valid_response_is_written_as_usual(case):
    returns, request = CASES[case]
    response = await request()
    assert ValueType(returns).write(response) == to_json(response)


@pytest.mark.parametrize("case", [one for one in CASES if "parsed" not in one])
async def test_a_response_as_a_message(case):
    returns, request = CASES[case]
    response = await request()
    assert ValueType(returns).receive(data_of(response)) == response


async def test_unknown_blocks_go_back_to_the_api_unchanged():
    kind = ValueType(list[ContentBlock])
    assert kind.read(kind.write(await blocks()))[0].to_dict(warnings=False) == NEW_BLOCK


@pytest.mark.parametrize(
    ("name", "error"),
    [
        ("anthropic.types.message:Message", "a Message is not a ChatCompletion"),
        (f"{__name__}:Answer", "Answer is not loaded"),
        ("this:Zen", "Zen is not loaded: import it from this"),
    ],
)
def test_a_name_selects_only_a_loaded_response_model_of_the_annotation(name, error):
    with pytest.raises(ValueError, match=error):
        ValueType(ChatCompletion).read(json.dumps({"$response_class": name}).encode())


@pytest.mark.parametrize(
    ("api", "option", "parsed"),
    [
        (chat, "response_format", lambda one: one.choices[0].message.parsed),
        (messages, "output_format", lambda one: one.parsed_output),
    ],
)
async def test_a_generic_parse_can_be_the_step(cluster, api, option, parsed):
    agent, seen = Agent(), []

    @agent.task(retry=Retry(1))
    async def work(ctx: Context) -> None:
        resource, options = api()
        seen.append(parsed(await ctx.step(resource.parse, **options, **{option: Answer})))
        await ctx.sleep(60_000)

    cluster.work(agent)
    await (await work.submit()).result()
    assert seen == [Answer.model_validate_json(TEXT)] * 2
