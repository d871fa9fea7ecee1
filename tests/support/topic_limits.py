"""The limits of topics, for tests/unit/core/test_limits.py."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import partial

from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Reason, Rejected
from coord.core.batch import Batch, Command, Request
from coord.core.topics.commands import Publish, PutTopic
from coord.core.topics.consuming import Acknowledge, Subscribe
from coord.core.topics.delivery import NACK, Ack
from coord.core.topics.records import NewMessage
from tests.support.core_machine import new_machine
from tests.support.sized_requests import SMALL, Ask

TOPIC_REQUESTS: dict[str, list[Ask]] = {
    "max_pending_messages": [lambda n: Subscribe("t", "s", {"max_pending": n})],
    "max_nack_error_bytes": [lambda n: Acknowledge("t", "s", [Ack(1, 1, NACK, error="e" * n)])],
}


def _one_too_many(limit: str, *makers: Callable[[str], Command]) -> None:
    for make in makers:
        machine = new_machine(replace(LIMITS, **{limit: SMALL}))
        requests = [Request(make(f"n{number}")) for number in range(SMALL + 1)]
        *accepted, refused = machine.apply(Batch(1, 1, requests)).replies
        assert not any(isinstance(one, Rejected) for one in accepted)
        assert isinstance(refused, Rejected)
        assert refused.reason is Reason.LIMIT_EXCEEDED


def _own_topic(name: str) -> Command:
    return Subscribe(name, "s")


TOPIC_STATES: dict[str, Callable[[], None]] = {
    "max_topics": partial(
        _one_too_many, "max_topics", PutTopic, _own_topic, lambda n: Publish([NewMessage(n, b"")])
    ),
    "max_subscriptions": partial(_one_too_many, "max_subscriptions", _own_topic),
    "max_subscriptions_per_topic": partial(
        _one_too_many, "max_subscriptions_per_topic", partial(Subscribe, "t")
    ),
}
