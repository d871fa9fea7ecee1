"""Topics and mailboxes over HTTP."""

from __future__ import annotations

import asyncio

import pytest

from agentnode import Agent, Context, PermanentError
from tests.support.web import call, refusal

SOURCE = {"topic": "t", "subscription": "s"}


async def test_a_consumer_needs_no_session_and_a_publish_can_be_repeated(http) -> None:
    await call(http, "Topics/Subscribe", SOURCE)
    waiting = asyncio.create_task(call(http, "Topics/Fetch", {**SOURCE, "wait_ms": 60_000}))
    body = {"messages": [{"topic": "t", "value": {"n": 1}}, {"topic": "t", "value_text": "two"}]}
    for duplicates in ([], [0, 1]):
        published = await call(http, "Topics/Publish", body, Idempotency_Key="k")
        assert (published["offsets"], published["duplicates"]) == (["1", "2"], duplicates)
    fetched = await waiting
    assert [one["message"]["value"] for one in fetched["deliveries"]] == [{"n": 1}]
    acks = [{"offset": "1", "token": fetched["token"]}]
    assert (await call(http, "Topics/Acknowledge", {**SOURCE, "acks": acks}))["stale"] == []
    assert (await call(http, "Topics/Get", {"topic": "t"}))["topic"]["subscriptions"][0][
        "lag"
    ] == "1"
    page = await call(http, "Topics/Read", {"topic": "t", "offset": 2})
    assert page["messages"][0]["value_text"] == "two"
    beyond = {"topic": "t", "offset": 9}
    assert await refusal(http, "Topics/Read", beyond) == (400, "OFFSET_OUT_OF_RANGE")
    assert await refusal(http, "Topics/Read", {"topic": "u"}) == (404, "TOPIC_NOT_FOUND")


async def test_a_mailbox_is_a_topic_with_a_subscription(http, cluster) -> None:
    for _ in range(2):
        await call(http, "Mailboxes/Send", {"mailbox": "ada", "value": "hi"}, Idempotency_Key="k")
    source = {"topic": "mailbox/ada", "subscription": "mailbox", "max_messages": 9}
    (delivery,) = (await call(http, "Topics/Fetch", source))["deliveries"]
    assert delivery["message"]["value"] == "hi"

    asking = asyncio.create_task(cluster.client.mailboxes.request("ada", "ready?"))
    (delivery,) = (await call(http, "Topics/Fetch", {**source, "wait_ms": 1_000}))["deliveries"]
    answer = {"mailbox": "ada", "request_id": delivery["message"]["headers"]["request-id"]}
    assert (await call(http, "Mailboxes/Reply", {**answer, "value": True}))["delivered"]
    assert (await asking).json() is True


async def test_a_request_can_be_repeated_and_reports_its_failure(http, cluster) -> None:
    agent, seen = Agent(), []

    @agent.mailbox("desk")
    async def desk(ctx: Context) -> None:
        seen.append(await ctx.receive())
        raise PermanentError("no such account")

    cluster.work(agent)
    body = {"mailbox": "desk", "value": "hi", "reply_within_ms": 30_000}
    for is_repeat in (False, True):
        sent = await call(http, "Mailboxes/Send", body, Idempotency_Key="k")
        assert sent["duplicate"] is is_repeat
        ask = {"mailbox": "desk", "request_id": sent["request_id"], "wait_ms": 30_000}
        assert await refusal(http, "Mailboxes/GetReply", ask) == (409, "REQUEST_FAILED")
    assert seen == ["hi"]


@pytest.mark.slow
async def test_a_large_value_reaches_a_mailbox(http, cluster) -> None:
    text = "x" * (1 << 20)
    await call(http, "Mailboxes/Send", {"mailbox": "ada", "value": text})
    assert (await cluster.client.mailboxes.receive("ada")).json() == text
