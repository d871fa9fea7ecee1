"""A list of messages that grows is neither serialized nor uploaded again for each checkpoint."""

import random

import msgpack
import pytest

from tests.support.extras import needs_extra

needs_extra("langgraph")

from langchain_core.messages import AIMessage, ToolMessage
from langgraph.checkpoint.base import empty_checkpoint
from langgraph.checkpoint.serde.jsonplus import JsonPlusSerializer

from coord.integrations.langgraph import CoordSaver, SafeSerializer, serializer
from coord.testing import LocalCluster

pytestmark = pytest.mark.slow

THREAD = {"configurable": {"thread_id": "a-b"}}


def growing(count, size=3_000):
    items = [random.Random(n).randbytes(size) for n in range(count)]
    return [items[: n + 1] for n in range(count)]


async def save(saver, states):
    latest = await saver.aget_tuple(THREAD)
    config = latest.config if latest else THREAD
    for version, state in enumerate(states):
        versions = {"log": version}
        fields = {"channel_values": {"log": state}, "channel_versions": versions}
        config = await saver.aput(config, empty_checkpoint() | fields, {}, versions)


async def history(saver, thread=THREAD):
    return [one.checkpoint["channel_values"]["log"] async for one in saver.alist(thread)][::-1]


async def blob_bytes(client):
    return sum(one.size for one in await client.blobs.list("langgraph/"))


async def test_all_checkpoints_take_a_few_times_the_last_one(cluster):
    states = growing(120)
    for part in states[:100], states[100:]:  # as after a restart
        await save(
            CoordSaver(cluster.client, keep=None, max_bytes=4_000_000, incremental=True), part
        )
    assert await blob_bytes(cluster.client) < 6 * 120 * 3_000
    assert await history(CoordSaver(cluster.client)) == states


async def test_edits_retention_and_copies_keep_every_value(cluster):
    rng, states = random.Random(0), growing(10)
    await save(CoordSaver(cluster.client), states)
    saver = CoordSaver(cluster.client, keep=4, incremental=True)
    for number in range(50):
        state = [*states[-1], rng.randbytes(rng.choice([1, 3_000, 9_000]))]
        if number % 6 == 0:
            at = rng.randrange(len(state))
            state[at:] = rng.choice([[], [state[at][::-1], *state[at + 1 :]]])
        states.append(state)
        await save(saver, [state])
        assert await history(saver) == states[-4:]
    await saver.aprune(["a-b"])
    assert await blob_bytes(cluster.client) < 2 * sum(map(len, state))
    await saver.acopy_thread("a-b", "copy")
    await saver.adelete_thread("a-b")
    assert await history(saver, {"configurable": {"thread_id": "copy"}}) == [state]


@pytest.mark.parametrize("incremental", [False, True])
async def test_only_an_incremental_saver_stores_pieces(incremental):
    async with LocalCluster() as cluster:
        await save(saver := CoordSaver(cluster.client, incremental=incremental), growing(12))
        records = await cluster.client.kv.get_prefix("langgraph/checkpoint/")
        fields = {len(msgpack.unpackb(one.value)[3]["log"]) for one in records}
        assert (fields == {4}) is (not incremental)
        assert await history(saver) == growing(12)


def test_a_message_that_changes_in_place_is_serialized_again():
    call = {"id": "1", "name": "pay", "args": {"cents": 1}}
    messages = [
        AIMessage("", tool_calls=[call]),
        *(ToolMessage("", tool_call_id="1") for _ in range(20)),
    ]
    for change in (
        lambda: None,
        lambda: messages[0].tool_calls[0]["args"].update(cents=True),
        lambda: setattr(messages[1], "content", "edited"),
        lambda: setattr(messages[1], "extra_field", 1),
        lambda: setattr(messages[2], "artifact", {1}),
    ):
        change()
        assert SafeSerializer().dumps_typed(messages) == JsonPlusSerializer().dumps_typed(messages)
    first = id(messages[0])
    assert first in serializer._messages
    messages.clear()
    assert first not in serializer._messages
