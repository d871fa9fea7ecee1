"""Topics over HTTP."""

from __future__ import annotations

import pytest

from tests.support.web import call


@pytest.mark.slow
async def test_a_large_message_is_sent_and_received_whole(http) -> None:
    names, large = {"topic": "t", "subscription": "s"}, "x" * (1 << 20)
    await call(http, "Topics/Subscribe", names)
    await call(http, "Topics/Publish", {"messages": [{"topic": "t", "value": large}]})
    assert (await call(http, "Topics/Read", {"topic": "t"}))["messages"][0]["value"] == large
    fetched = await call(http, "Topics/Fetch", names)
    assert fetched["deliveries"][0]["message"]["value"] == large
    reject = {"offset": 1, "token": fetched["token"], "kind": "ACK_KIND_REJECT"}
    await call(http, "Topics/Acknowledge", {**names, "acks": [reject]})
    (dead,) = (await call(http, "Topics/ListDeadLetters", names))["dead_letters"]
    assert dead["message"]["value"] == large
