"""`coord topic` and `coord mailbox` against an in-memory cluster."""

from __future__ import annotations

import asyncio
import json

import pytest

from coord.cli.exits import USAGE, CommandError
from coord.cli.messages import topic
from coord.client import FailedPreconditionError, NotFoundError, OffsetError
from coord.testing import LocalCluster
from tests.support.pages import Shell


@pytest.fixture
def coord(cluster: LocalCluster):
    return lambda words: Shell(cluster.client.endpoints).run(f"coord {words}")


def documents(text: str) -> list:
    return [json.loads(line) for line in text.splitlines()]


async def test_messages_are_published_once_and_read_from_any_offset(coord, cluster) -> None:
    assert await coord("topic create t --max-messages 3 --max-bytes 1KiB") == "created topic t\n"
    await coord("topic publish t gone")
    assert await coord("topic publish t a --id 1") == "published to t at offset 2\n"
    assert await coord("topic publish t a --id 1") == "already published to t at offset 2\n"
    await coord("topic publish t b --key k --header h=v --expected-offset 2")
    with pytest.raises(FailedPreconditionError):
        await coord("topic publish t c --expected-offset 0")
    await cluster.client.topics.publish("t", b"\xff")
    assert await coord("topic consume t --timeout-ms 50") == "2 a\n3 k = b\n4 base64:/w==\n"
    (one,) = documents(await coord("topic consume t --offset 3 --max 1 -o json"))
    assert (one["offset"], one["key"], one["value"], one["headers"]) == (3, "k", "b", {"h": "v"})
    assert await coord("topic consume t --from-end --timeout-ms 50") == ""
    with pytest.raises(OffsetError):
        await coord("topic consume t --offset 1")
    await coord("topic create t --dedupe-ms 0")
    assert "7d, 3 messages, 1 KiB" in await coord("topic get t")
    assert (await coord("topic list")).splitlines()[1].split() == [
        "t",
        "3",
        "3",
        "B",
        "4",
        "0",
        "0",
        "0",
    ]
    assert json.loads(await coord("topic list -o json"))["topics"][0]["last_offset"] == 4
    await coord("topic delete t")
    with pytest.raises(CommandError, match="does not exist"):
        await coord("topic delete t")
    with pytest.raises(NotFoundError):
        await coord("topic consume t")


async def test_a_subscription_acknowledges_only_what_was_printed(coord, cluster, monkeypatch):
    async def subscription() -> dict:
        return json.loads(await coord("topic get t -o json"))["subscriptions"][0]

    def closed_pipe(*_: object) -> None:
        raise BrokenPipeError

    await coord("topic subscribe t s --ordered --max-deliveries 1")
    for text in ("one\n\x1b[2J", "two", "three"):
        await cluster.client.topics.publish("t", text.encode())
    printed = await coord("topic consume t --subscription s --max 1")
    assert (printed.count("\n"), "\x1b" in printed) == (1, False)
    with monkeypatch.context() as patched, pytest.raises(BrokenPipeError):  # noqa: PT012
        patched.setattr(topic, "print_message", closed_pipe)
        await coord("topic consume t --subscription s")
    found = await subscription()
    assert (found["lag"], found["in_flight"], found["settings"]["ordered"]) == (2, 0, True)

    for delivery in await cluster.client.topics.fetch("t", "s", 2):
        await cluster.client.topics.nack(delivery, "bad input")
    assert "bad input" in await coord("topic dead-letters t s")
    page = json.loads(await coord("topic dead-letters t s --limit 1 -o json"))
    assert ([one["value"] for one in page["dead_letters"]], page["more"]) == (["two"], True)
    with pytest.raises(CommandError, match="no dead letter at 1 of"):
        await coord("topic discard t s --offset 2 --offset 9")
    assert json.loads(await coord("topic redrive t s --all -o json")) == {"redriven": 1}
    assert await coord("topic consume t --subscription s --timeout-ms 50") == "3 three\n"
    assert (await subscription())["lag"] == 0
    await coord("topic unsubscribe t s")
    assert "no subscriptions" in await coord("topic get t")


@pytest.mark.parametrize(
    "words",
    [
        "topic consume t --subscription s --offset 2",
        "topic subscribe t s --offset 2 --from-end",
        "topic discard t s",
        "topic redrive t s --all --offset 1",
        "topic create t --max-bytes lots",
        "mailbox send m {broken",
    ],
)
async def test_contradictions_are_usage_errors_and_change_nothing(coord, cluster, words) -> None:
    with pytest.raises(CommandError) as raised:
        await coord(words)
    assert raised.value.code == USAGE
    assert await cluster.client.topics.list() == []


async def test_mailboxes_carry_text_and_json(coord, cluster) -> None:
    mailboxes = cluster.client.mailboxes
    for text in ("hello", "''", "'{\"n\": 1}'"):
        await coord(f"mailbox send ada {text} --sender bob")
    assert (await coord("mailbox list")).splitlines()[1].split()[:2] == ["ada", "3"]
    assert await coord("mailbox receive ada") == "hello\n"
    rest = documents(await coord("mailbox receive ada --max 5 --timeout-ms 50 -o json"))
    assert [(json.loads(x["value"]), x["sender"]) for x in rest] == [("", "bob"), ({"n": 1}, "bob")]
    with pytest.raises(CommandError, match="no message arrived in ada within 50 ms"):
        await coord("mailbox receive ada --timeout-ms 50")

    for name in ("ada", "bob", "cy"):
        await coord(f"mailbox join team {name}")
    await coord("mailbox leave team cy")
    assert json.loads(await coord("mailbox members team -o json"))["members"] == ["ada", "bob"]
    assert await coord("mailbox broadcast team news") == "sent to 2 mailboxes\n"
    assert (await mailboxes.receive("bob")).json() == "news"
    for line in "mailbox delete ada", "topic delete mailbox/ada":
        with pytest.raises(FailedPreconditionError, match="force the deletion") as refused:
            await coord(line)
    await coord(str(refused.value).split("`")[1].removeprefix("coord "))
    assert await mailboxes.list("ada") == []
    assert json.loads(await coord("mailbox agents -o json")) == {"agents": []}


async def test_requests_are_answered_in_both_directions(coord, cluster) -> None:
    mailboxes = cluster.client.mailboxes
    asking = asyncio.create_task(mailboxes.request("human", "ship it?"))
    (request,) = documents(await coord("mailbox receive human -o json"))
    await coord(f"mailbox reply human yes --request-id {request['request_id']}")
    assert (await asking).json() == "yes"
    with pytest.raises(CommandError, match="already answered"):
        await coord(f"mailbox reply human no --request-id {request['request_id']}")

    async def double() -> None:
        message = await mailboxes.receive("double")
        await mailboxes.reply(message, 2 * message.json())

    printed, _ = await asyncio.gather(coord("mailbox request double 21"), double())
    assert printed == "42\n"
