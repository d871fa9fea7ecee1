"""The work, memory and time that a request's body may take."""

import asyncio
import json
import tracemalloc
from itertools import product
from typing import Annotated

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from coord.integrations.chat import chat_app
from coord.integrations.chat.parts import ChatError
from coord.integrations.chat.protocols import scanning
from coord.integrations.chat.protocols.scanning import Last, Raw, Scanner, Wire
from tests.support import chat_shop
from tests.support.chat import Site, only_ada
from tests.support.chat_shop import shop

MIB = 1 << 20
QUESTION = {"id": "q", "role": "user", "parts": [{"type": "text", "text": "history"}]}


@pytest.fixture
async def site(cluster):
    cluster.work(chat_shop.agent)
    return Site(app=chat_app(shop, authorize=only_ada, max_body_bytes=MIB))


def begin(site, head, size):
    """Send the first bytes of a body."""
    return site.call("POST", "/vercel", head.ljust(size), is_complete=False)


@pytest.mark.parametrize(("path", "field"), [("/vercel", "id"), ("/ag-ui", "threadId")])
async def test_a_stranger_is_refused_before_the_rest_arrives(site, path, field):
    head = b'{"%s":"bob","messages":[' % field.encode() + b"{}," * 25_000
    assert (await site.call("POST", path, head, is_complete=False)).status == 403


NESTED = b"[" * 99 + b"]" * 99


@pytest.mark.parametrize(
    ("name", "item"),
    [
        *product(["ada", "bob"], [b"{}", b"[]", b"0", b'"\\""']),
        pytest.param("ada", NESTED, id="ada-nested"),
        pytest.param("bob", NESTED, id="bob-nested", marks=pytest.mark.long),
    ],
)
async def test_junk_takes_little_memory(site, name, item):
    junk = b",".join([item] * (100_000 // (len(item) + 1)))
    body = b'{"messages":[%s],"id":"%s"}' % (junk, name.encode())
    tracemalloc.start()
    try:
        call = await site.call("POST", "/vercel", body)
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert 400 <= call.status < 500
    assert peak < 2 * MIB


@pytest.mark.parametrize("item", [b"{}", b'{"a":0}', b"[" * 20 + b"]" * 20, b"0"])
@pytest.mark.parametrize("field", [b"messages", b"resume"])
async def test_junk_takes_few_steps(site, monkeypatch, field, item):
    monkeypatch.setattr(scanning, "_MAX_STEPS", 100)
    body = b'{"threadId":"ada","%s":[%s' % (field, (item + b",") * 1_000)
    call = await site.call("POST", "/ag-ui", body)
    assert 400 <= call.status < 500
    assert f"at byte {len(body)}" not in call.text


async def test_concurrent_bodies_take_turns_with_other_work(site, monkeypatch):
    slices = []
    monkeypatch.setattr(scanning, "perf_counter", lambda: slices.append(1) or len(slices))
    body = b"{" + b'"a":0,' * 50 + b'"id":"bob"}'
    calls = [site.call("POST", "/vercel", body) for _ in range(20)]
    await asyncio.sleep(0)
    while not all(one.task.done() for one in calls):
        before = len(slices)
        await asyncio.sleep(0)
        assert len(slices) - before <= 2  # one slice reads the clock twice
    assert len(slices) > 2_000


async def test_slow_strangers_hold_bounded_memory_and_keep_nobody_out(cluster, site):
    calls = [begin(site, b'{"messages":[', MIB) for _ in range(10)]
    large = {"id": "ada", "messages": [QUESTION], "padding": "x" * 900_000}
    assert (await site.call("POST", "/vercel", large)).shown == ["history"]
    assert sorted(one.status for one in calls) == [0] * 4 + [503] * 6
    await cluster.advance(seconds=31)
    assert sorted(one.status for one in calls) == [408] * 4 + [503] * 6
    assert (await site.call("POST", "/vercel", dict(reversed(large.items())))).status == 200


async def test_the_memory_of_authorized_bodies_is_bounded_too(cluster, site):
    calls = [begin(site, b'{"id":"ada",', MIB) for _ in range(20)]
    assert (await site.say("history")).shown == ["history"]
    for one in calls:
        one.disconnect()
    assert sorted([(await one).status for one in calls]) == [400] * 17 + [503] * 3
    assert (await site.post({**QUESTION, "padding": "x" * 900_000})).status == 200


async def test_a_slow_upload_that_makes_progress_is_accepted(cluster, site):
    call = begin(site, json.dumps({"id": "ada", "messages": [QUESTION]}).encode(), 0)
    for number in range(10):
        await cluster.advance(seconds=20)
        call.send(b" " * 70_000, is_complete=number == 9)
    assert (await call).shown == ["history"]


async def test_the_limit_is_an_option(site):
    call = await begin(site, b'{"id":"ada",', MIB + 1)
    assert (call.status, "1,048,576 bytes" in call.text) == (413, True)
    with pytest.raises(ValueError, match="max_body_bytes"):
        chat_app(shop, authorize=only_ada, max_body_bytes=0)


async def test_only_the_authorized_id_counts(site):
    body = b'{"id":"ada","message":%s,"id":"bob"}' % json.dumps(QUESTION).encode()
    await site.call("POST", "/vercel", body)
    assert await site.answers() == [["history"]]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("order", "turns", "parts", "output"),
    [
        (reversed, 1_000, 1, [[1, 2]] * 900),
        (reversed, 1_000, 70, {}),
        (list, 130, 1, [0] * 29_000),
        pytest.param(list, 1, 40_000, {"n": 1}, marks=pytest.mark.long),
    ],
)
async def test_the_largest_conversations_are_accepted(cluster, order, turns, parts, output):
    cluster.work(chat_shop.agent)
    part = {"type": "tool-a", "toolCallId": "1-1", "state": "output-available", "output": output}
    answer = {"id": "1", "role": "assistant", "parts": [part] * parts}
    fields = [("id", "ada"), ("messages", [QUESTION, answer] * turns + [QUESTION])]
    assert (await Site(shop).call("POST", "/vercel", dict(order(fields)))).shown == ["history"]


class Item(Wire):
    text: str
    value: Raw | None


class Sample(Wire):
    items: Annotated[list[Item], Last(2)]


TEXT = st.text('"\\[]{},: \n\u00e9\U0001f600a')
VALUES = st.recursive(
    st.none() | st.booleans() | st.floats(allow_nan=False) | TEXT,
    lambda inner: st.lists(inner) | st.dictionaries(TEXT, inner),
)


@settings(max_examples=40)
@given(st.lists(st.tuples(TEXT, VALUES), max_size=4), st.integers(2, 200), st.data())
def test_the_scanner_agrees_with_a_parser(pairs, window, data):
    items = [{"other": [[[[[[[[[b]]]]]]]]], "text": a, "value": b} for a, b in pairs]
    form = {"indent": data.draw(st.sampled_from([None, 1])), "ensure_ascii": window % 2 == 0}
    body = json.dumps({"items": items}, **form).encode()

    def read(body):
        return asyncio.run(Scanner(body, lambda: asyncio.sleep(0)).read(Sample))

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(scanning, "_WINDOW_BYTES", window)
        found = [
            (one.text, one.value and json.loads(one.value.source())) for one in read(body).items
        ]
        assert found == pairs[-2:]
        with pytest.raises(ChatError):
            read(body[: data.draw(st.integers(0, len(body) - 1))])
