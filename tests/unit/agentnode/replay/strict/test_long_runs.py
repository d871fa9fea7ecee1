"""A long conversation replays cheaply, and with the same results."""

import asyncio
import copy
import random
import time
import uuid
import weakref
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

import anyio
import pytest
import uvloop
from pydantic import BaseModel, Field, SecretStr

from agentnode.replay.execution import pacing
from agentnode.replay.execution.branches import Branch
from agentnode.replay.strict import data, lists
from agentnode.replay.strict.application import Application


class Message(BaseModel, extra="allow"):
    content: Any


@dataclass
class Note:
    content: Any


@dataclass(slots=True)
class Slotted:
    content: Any


@dataclass
class Memo:
    content: Any


@pytest.fixture(autouse=True)
def small_blocks(monkeypatch):
    monkeypatch.setattr(lists, "_BLOCK_ITEMS", 4)
    monkeypatch.setattr(lists, "_CHEAP_IMAGE_BYTES", 0)


TEXT = 'é"\n' * 100
BUILT_IN = [1, 1.0, True, "1", None, 0.0, -0.0, {1: 2}, {"1": 2}, [1], {"b": 1, "a": 2}]
OBJECTS = [(1,), 2**70, b"1", datetime(2026, 1, 1, tzinfo=UTC), uuid.UUID(int=1), Note(1)]
WITHOUT_IMAGE = [{1}, "\ud800", SecretStr("1"), object()]
KINDS = [dict, Message, Note]


def content_of(message):
    return message["content"] if type(message) is dict else message.content


def digest_of(messages, application):
    return data.Reader(application).read({"#1": messages}).digest


@pytest.mark.parametrize("kinds", [[dict], KINDS])
@pytest.mark.parametrize("values", [BUILT_IN, BUILT_IN + OBJECTS, OBJECTS + WITHOUT_IMAGE])
def test_a_remembered_list_has_the_digest_of_a_full_reading(monkeypatch, kinds, values):
    rng, application, shortcuts = random.Random(0), Application(), {}
    messages = [rng.choice(kinds)(content=[TEXT, 0]) for _ in range(15)]
    for _ in range(150):
        value, draw = copy.deepcopy(rng.choice(values)), rng.random()
        if draw < 0.4:
            messages.append(rng.choice(kinds)(content=[TEXT, value]))
        elif draw < 0.8:
            content_of(messages[rng.choice([0, -1])])[1] = value
        else:
            del messages[rng.randrange(15, 25) :]
        found = digest_of(messages, application)
        with monkeypatch.context() as patch:
            patch.setattr(data, "MIN_ITEMS", 10**9)
            assert found == digest_of(messages, Application())
        with monkeypatch.context() as patch:
            patch.setattr(lists, "MIN_SHORTCUT_BYTES", 0)
            read = data.Reader(application).read({"#1": messages}, shortcuts)
            assert read.digest == found
            shortcuts[read.shortcut] = found


@pytest.mark.parametrize(
    ("kind", "released"),
    [(dict, "a72944efe97c4714"), (Message, "308b7b55dc57c548"), (Note, "414309188b21dbe6")],
)
def test_only_new_messages_are_encoded_for_the_released_digest(monkeypatch, kind, released):
    application, texts, encode = Application(), [], data.encode_plain
    messages = [kind(content=[TEXT, n]) for n in range(40)]
    digest_of(messages[:-1], application)
    monkeypatch.setattr(data, "encode_plain", lambda one: texts.append(encode(one)) or texts[-1])
    assert digest_of(messages, application) == released
    assert "".join(texts).count(encode(TEXT)) == 1


@pytest.mark.parametrize(
    ("message", "change"),
    [
        ({"a": 1}, lambda one: one.update(a=True)),
        ({"a": 1}, lambda one: one.update(b=1)),
        ({"a": 1}, lambda one: one.clear()),
        ({1: 1}, lambda one: one.update({True: one.pop(1)})),
        ({"a": 1, "b": 1}, lambda one: one.update(a=one.pop("a"))),
        ([[1], []], lambda one: one[1].append(one[0].pop())),
        (({"a": [1]},), lambda one: one[0]["a"].append(1)),
        (bytearray(1), lambda one: one.append(1)),
        (Note(1), lambda one: setattr(one, "other", 1)),
        (Note(1), lambda one: setattr(one, "__dict__", {"content": 2})),
        (Note(1), lambda one: setattr(one, "__class__", Memo)),
        (Slotted(1), lambda one: setattr(one, "content", 2)),
        (Slotted(1), lambda one: delattr(one, "content")),
        (Message(content=1), lambda one: setattr(one, "content", 2)),
        (Message(content=1), lambda one: setattr(one, "extra", 2)),
    ],
)
def test_every_change_of_an_old_message_is_noticed(message, change):
    application, messages = Application(), [message := copy.deepcopy(message), *[TEXT] * 20]
    for _ in range(3):
        image = data.Reader(application).read({"#1": messages}).long_lists.get("#1")
    change(message)
    assert not data.Reader(application).has_image(messages, image)
    assert digest_of(messages, application) == digest_of(messages, Application())


@pytest.mark.parametrize("kind", [*KINDS, Slotted])
def test_old_messages_are_not_copied_again(monkeypatch, kind):
    application, copied, pack = Application(), [], data.msgpack.packb
    monkeypatch.setattr(data.msgpack, "packb", lambda x, **kw: copied.extend(x) or pack(x, **kw))
    messages = [kind(content=[TEXT, {"n": n}]) for n in range(40)]
    for _ in range(3):
        copied.clear()
        digest_of([{"role": "system"}, *messages], application)
    assert len(copied) == 5  # the block with the new first message, and the incomplete one


@pytest.mark.parametrize("kind", KINDS)
async def test_a_step_that_changes_an_old_message_is_rejected(app, kind):
    def ask(messages):
        if len(messages) == 20:
            content_of(messages[0])[1] = True  # which equals 1

    async def body(ctx):
        messages, shared = [], ["tag"]
        for _ in range(20):
            messages.append(kind(content=[TEXT, 1, shared]))
            await ctx.step(ask, messages)
            turns.append(len(messages))

    turns = []
    await app.deploy(body)
    assert "its argument 'messages'" in await app.error()
    assert turns[-1] == 19


@pytest.mark.parametrize("kind", KINDS)
async def test_a_replay_that_changes_an_old_message_parks(app, kind):
    async def body(ctx, value):
        messages = [kind(content=[TEXT, 1]) for _ in range(20)]
        await ctx.step(len, messages)
        content_of(messages[0])[1] = value
        await ctx.step(len, messages)
        await ctx.wait("go")

    await app.deploy(body, 1)
    await app.deploy(body, 2)
    await app.signal()
    assert "has another value" in await app.parked()


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("key", [None, "ask"])
async def test_a_replay_does_not_hash_a_large_history_again(app, monkeypatch, kind, key):
    def ask(messages, turn):
        return turn

    async def body(ctx):
        messages = [kind(content=[TEXT * 4, n]) for n in range(20)]
        for turn in range(10):
            messages.append(kind(content=await ctx.step(ask, messages, turn, key=key)))
        await ctx.wait("go")
        return [content_of(one) for one in messages[20:]]

    await app.deploy(body)
    hashed, digest = [], data._digest_of
    monkeypatch.setattr(data, "_digest_of", lambda texts: hashed.extend(texts) or digest(texts))
    await app.signal()
    assert await app.result() == list(range(10))
    assert sum(map(len, hashed)) < len(TEXT)


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("change", [{"old": True}, {"other": 2}])
async def test_a_shortcut_does_not_hide_other_data(app, kind, change):
    def ask(messages, other):
        return len(messages)

    async def body(ctx, change):
        messages = [kind(content=[TEXT * 4, 1]) for _ in range(20)]
        await ctx.step(ask, messages, 0)
        content_of(messages[0])[1] = change.get("old", 1)
        await ctx.step(ask, messages, change.get("other", 1))
        await ctx.wait("go")

    await app.deploy(body, {})
    await app.deploy(body, change)
    await app.signal()
    assert "has another value" in await app.parked()


async def test_a_generated_field_in_a_long_list_is_rejected(app):
    class Stamped(BaseModel):
        id: uuid.UUID = Field(default_factory=uuid.uuid4)

    async def body(ctx):
        await ctx.step(len, [*[TEXT] * 20, Stamped()])

    await app.deploy(body)
    assert "Stamped.id" in await app.error()


async def test_a_replay_does_not_keep_the_arguments_of_its_calls(app):
    async def body(ctx):
        given = []
        for number in range(20):
            given.append(weakref.ref(note := Note(number)))
            await ctx.step(bool, note)
        await ctx.sleep(600_000)
        return sum(one() is not None for one in given)

    await app.deploy(body, seconds=700)
    assert await app.result() == 1


async def test_a_replay_lets_the_event_loop_run(app, monkeypatch):
    async def body(ctx):
        asyncio.get_running_loop().call_soon((iterated := asyncio.Event()).set)
        for number in range(10):
            await ctx.step(abs, number)
        seen.append(iterated.is_set())
        await ctx.sleep(600_000)

    seen = []
    monkeypatch.setattr(pacing, "_SLICE_S", 0)
    await app.deploy(body, seconds=700)
    assert seen == [True, True]


@pytest.mark.parametrize("new_loop", [asyncio.new_event_loop, uvloop.new_event_loop])
def test_a_timeout_fires_after_the_pauses_and_not_in_them(new_loop):
    async def handler():
        async with asyncio.timeout(0.001):
            with anyio.fail_after(600):
                for _ in range(3):
                    time.sleep(0.002)  # noqa: ASYNC251 - as if it computed
                    await pacing.Pacer().pause(branch)
                    pauses.append(True)
                await asyncio.Event().wait()

    pauses, branch = [], Branch("", None, handler())
    with asyncio.Runner(loop_factory=new_loop) as runner, pytest.raises(TimeoutError):
        runner.run(branch.work)
    assert len(pauses) == 3
