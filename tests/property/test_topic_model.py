"""Random commands on a topic: the core must reply like the reference model, show the same messages,
lag and dead letters, and do so again after a snapshot."""

from __future__ import annotations

from collections.abc import Callable
from random import Random
from typing import Any

import pytest

from coord.core.base.refusal import Rejected
from coord.core.base.values import same_content
from coord.core.batch import Batch, Request
from coord.core.invariants import check_state
from coord.core.machine import Machine
from coord.core.topics import delivery, queries, retention
from coord.core.topics.commands import DeleteTopic, Publish, PutTopic
from coord.core.topics.consuming import Acknowledge, Fetch, RedriveMessages, Subscribe, Unsubscribe
from coord.core.topics.delivery import Ack
from coord.core.topics.records import NewMessage
from coord.core.topics.state import TopicTables, topic_tables
from tests.support.core_machine import new_machine
from tests.support.core_rows import read_rows
from tests.support.effort import seeds
from tests.support.topic_model import ACK, EXTEND, NACK, REJECT, RELEASE, Model, Refused

TOPIC, NAME = "t", ("", "t")
STEPS = 250
# Commands run at multiples of 10 ms. Retention falls between them, because it is not specified
# whether it precedes an ack wait that ends in the same millisecond.
TICK_MS = 5
TOPIC_SETTINGS = {
    "max_age_ms": (0, 0, 95, 305),
    "max_messages": (0, 0, 3, 12),
    "max_bytes": (0, 0, 0, 20, 3_000),
    "reject_when_full": (False, False, True),
    "drop_acknowledged": (False, True),
    "dedupe_ms": (0, 40, 10_000),
    "expire_after_ms": (0, 0, 0, 85),
}
SUBSCRIPTION_SETTINGS = {
    "ack_wait_ms": (100, 150),
    "max_deliveries": (0, 1, 2, 3),
    "backoff_ms": (0, 10, 30),
    "max_backoff_ms": (10, 50),
    "max_pending": (2, 5, 100),
    "ordered": (False, True, True),
    "dead_letter_ms": (0, 200),
}
VALUES = (b"", b"a", b"bcdef", b"large" * 250)


class Trial:
    def __init__(self, seed: int) -> None:
        self.rng = Random(seed)
        self.machine, self.model = new_machine(), Model()
        self.now_ms = 10
        self.held: list[tuple[str, int, int]] = []  # subscription, offset, token
        self.settle()

    def run(self) -> None:
        steps = {
            self.publish: 20,
            self.fetch: 25,
            self.acknowledge: 18,
            self.tick: 16,
            self.subscribe: 4,
            self.redrive: 4,
            self.read: 4,
            self.put: 3,
            self.remove: 1,
            self.snapshot: 1,
        }
        for step in (self.subscribe, *self.rng.choices(list(steps), list(steps.values()), k=STEPS)):
            step()
            self.settle()
            while self.machine.now_ms > self.now_ms:
                self.tick()
            self.compare()
        self.snapshot()

    def settle(self) -> None:
        """Let the core finish what it does in bounded steps, which can take some milliseconds."""
        self.model.advance(self.now_ms)
        self.machine.apply(Batch(self.now_ms, 0, []))
        until_ms = self.now_ms + TICK_MS - 1
        while (due := self.machine.next_deadline_ms(until_ms)) and due <= until_ms:
            self.machine.apply(Batch(due, 0, []))

    def both(self, command: Any, expect: Callable[[Any], tuple[Any, ...]]) -> Any:
        (reply,) = self.machine.apply(Batch(self.now_ms, 0, [Request(command)])).replies
        try:
            expected: Any = expect(reply)
        except Refused as refused:
            expected = refused.args[0]
        assert (reply.reason.name if isinstance(reply, Rejected) else reply) == expected, command
        return reply

    def compare(self) -> None:
        tables, expected = topic_tables(self.machine.state), self.model.topic
        topic = tables.topics.get(NAME)
        assert (topic is None) == (expected is None)
        if topic is None:
            return
        log = expected.log
        assert (topic.last_offset, topic.count) == (expected.last_offset, len(log))
        assert topic.size == sum(len(one.value) for one in log)
        assert [one.name for one in topic.subscriptions] == sorted(expected.subscriptions)
        for one in topic.subscriptions:
            info = queries.subscription_info(tables, one, self.now_ms)
            assert info._asdict() == self.model.info(one.name)
            wanted = expected.subscriptions[one.name]
            assert queries.dead_letters_after(one, 0, 1_000) == wanted.offsets("dead")
            for offset, started in wanted.started.items():
                pending = tables.pending[one.id, offset]
                assert (pending.attempts, pending.error) == (started.attempts, started.error)
                message = tables.message_of(one, offset, pending)
                assert same_content(message.value, started.message.value)

    def settings(self, choices: dict[str, tuple[int, ...]], share: float) -> dict[str, int]:
        rng = self.rng
        return {name: rng.choice(among) for name, among in choices.items() if rng.random() < share}

    def subscription(self) -> str:
        known = self.model.topic.subscriptions if self.model.topic else ()
        return self.rng.choice(sorted(known) if known and self.rng.random() < 0.95 else "ab")

    def offset(self) -> int:
        last = self.model.topic.last_offset if self.model.topic else 0
        return max(0, last + self.rng.randint(-6, 2))

    def start(self) -> tuple[int, bool]:
        return self.rng.choice(((0, False), (0, False), (0, True), (self.offset(), False)))

    def acks(self, name: str) -> list[Ack]:
        rng, acks = self.rng, []
        own = [one for one in self.held if one[0] == name][-8:]
        for _, offset, token in rng.sample(own, min(len(own), rng.randint(1, 4))):
            kind = rng.choice((ACK, ACK, ACK, NACK, NACK, EXTEND, REJECT, RELEASE))
            delays = {NACK: (None, None, 0, 20), EXTEND: (None, 200)}.get(kind, (None,))
            error = f"error {self.now_ms}" if kind in (NACK, REJECT) else ""
            acks.append(Ack(offset, token, kind, rng.choice(delays), error))
        return acks

    # ---- steps

    def tick(self) -> None:
        for _ in range(self.rng.choice((2, 2, 4, 12))):
            self.now_ms += TICK_MS
            self.settle()

    def put(self) -> None:
        settings = self.settings(TOPIC_SETTINGS, 0.5)
        self.both(PutTopic(TOPIC, settings), lambda _: self.model.put(settings))

    def publish(self) -> None:
        rng, messages = self.rng, []
        for _ in range(rng.choice((1, 1, 2, 5))):
            message = NewMessage(TOPIC, rng.choice(VALUES), rng.choice(("", "x", "x", "y")))
            if rng.random() < 0.3:
                number = rng.randrange(8)
                message.message_id = f"id{number}"
                if rng.random() < 0.9:
                    message.value, message.key = VALUES[number % len(VALUES)], "x"
            if rng.random() < 0.1:
                message.expected_offset = self.offset()
            message.must_exist = rng.random() < 0.1
            messages.append(message)
        self.both(Publish(messages), lambda _: self.model.publish(messages))

    def read(self) -> None:
        tables, start = topic_tables(self.machine.state), self.start()
        topic = queries.find_topic(tables, NAME)
        at = topic if isinstance(topic, Rejected) else queries.position_of(tables, topic, *start)
        if isinstance(at, Rejected):
            with pytest.raises(Refused, match=at.reason.name):
                self.model.read(*start)
            return
        found, expected = queries.messages_after(tables, topic, at, 1_000), self.model.read(*start)
        assert [(offset, one.key) for offset, one in found] == [(x.offset, x.key) for x in expected]
        for (_, one), wanted in zip(found, expected, strict=True):
            assert same_content(one.value, wanted.value)

    def subscribe(self) -> None:
        name, start = self.rng.choice("ab"), self.start()
        settings = self.settings(SUBSCRIPTION_SETTINGS, 0.9)
        command = Subscribe(TOPIC, name, settings, *start)
        self.both(command, lambda _: self.model.subscribe(name, settings, *start))

    def fetch(self) -> None:
        name, count = self.subscription(), self.rng.choice((1, 2, 6))
        acks = self.acks(name) if self.rng.random() < 0.3 else []

        def expect(reply: Any) -> tuple[Any, ...]:
            stale = self.model.acknowledge(name, acks)
            deliveries = self.model.fetch(name, count, reply.token)
            self.held += [(name, offset, reply.token) for offset, _ in deliveries]
            return reply._replace(deliveries=deliveries, stale=stale)

        self.both(Fetch(TOPIC, name, count, acks), expect)

    def acknowledge(self) -> None:
        name = self.subscription()
        if acks := self.acks(name):
            command = Acknowledge(TOPIC, name, acks)
            self.both(command, lambda _: (self.model.acknowledge(name, acks),))

    def redrive(self) -> None:
        name, discard = self.subscription(), self.rng.random() < 0.3
        offsets = self.rng.choice(((), tuple(one[1] for one in self.held[-6:])))
        command = RedriveMessages(TOPIC, name, offsets, discard=discard)
        self.both(command, lambda _: self.model.redrive(name, offsets, discard))

    def remove(self) -> None:
        name = self.subscription()
        if self.rng.random() < 0.3:
            self.both(DeleteTopic(TOPIC), lambda _: self.model.delete())
        else:
            self.both(Unsubscribe(TOPIC, name), lambda _: self.model.unsubscribe(name))

    def snapshot(self) -> None:
        check_state(self.machine.state)
        before, self.machine = self.machine, Machine.from_rows(read_rows(self.machine))
        assert self.machine.digest() == before.digest()


@pytest.mark.parametrize("seed", seeds(quick=4, slow=12, long=100))
def test_the_core_agrees_with_the_model(seed: int) -> None:
    Trial(seed).run()


_start = delivery.start
BUGS = {
    "ids are forgotten": (TopicTables, "known_id", lambda *_: None),
    "keys are ignored": (delivery, "start", lambda t, s, offset, key: _start(t, s, offset, "")),
    "backoff does not grow": (delivery, "backoff_ms", lambda settings, _: settings.backoff_ms),
    "old tokens count": (delivery, "is_stale", lambda *_: False),
    "unacknowledged messages are dropped": (
        retention,
        "_finished_through",
        lambda topic: (
            topic.settings.drop_acknowledged
            and min((one.cursor for one in topic.subscriptions), default=0)
        ),
    ),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", BUGS)
def test_a_planted_bug_is_caught(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    def run_all() -> None:
        for seed in range(12):
            Trial(seed).run()

    monkeypatch.setattr(*BUGS[name])
    monkeypatch.setattr(f"{__name__}.check_state", lambda state: None)  # the model must notice
    with pytest.raises(AssertionError):
        run_all()
