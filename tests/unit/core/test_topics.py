"""Topics in the state machine: bounded steps, snapshots, restores and memory."""

from __future__ import annotations

import random
import tracemalloc
from dataclasses import replace
from itertools import pairwise
from typing import Any

import pytest

from coord.core.base.limits import LIMITS, Limits
from coord.core.base.refusal import Reason
from coord.core.base.request import RequestId
from coord.core.batch import Batch, Command, Request
from coord.core.cluster.commands import ResumeCluster
from coord.core.cluster.hold import RESTORED
from coord.core.domains import state_size
from coord.core.invariants import check_delta, check_state, mark
from coord.core.machine import Machine
from coord.core.sessions.commands import OpenSession
from coord.core.topics.commands import DeleteTopic, Publish, PutTopic
from coord.core.topics.consuming import Acknowledge, Fetch, RedriveMessages, Subscribe, Unsubscribe
from coord.core.topics.delivery import REJECT, Ack, consume, peek
from coord.core.topics.queries import position_of, subscription_info
from coord.core.topics.records import NewMessage
from coord.core.topics.state import topic_tables
from tests.support.core_machine import new_machine
from tests.support.core_rows import read_rows, read_view

SMALL = replace(LIMITS, max_expiries_per_batch=4)


def do(machine: Machine, *commands: Command, at_ms: int = 1) -> list[Any]:
    return machine.apply(Batch(at_ms, 1_000 + at_ms, [Request(one) for one in commands])).replies


def messages(count: int, topic: str = "t") -> Publish:
    return Publish([NewMessage(topic, b"v") for _ in range(count)])


def copy_of(machine: Machine, *more: Any, limits: Limits = SMALL) -> Machine:
    return Machine.from_rows([*read_rows(machine), *more], limits)


def restored(machine: Machine, at_ms: int) -> Machine:
    copy = copy_of(machine, (RESTORED, ()))
    while copy.state.ctx.restoring:
        do(copy, at_ms=at_ms)
    return copy


def test_retention_removes_a_backlog_in_bounded_steps() -> None:
    machine = new_machine(SMALL)
    do(machine, PutTopic("t", {"max_age_ms": 10}), messages(100))
    stored = topic_tables(machine.state).messages
    sizes = [len(stored)]
    for at_ms in range(11, 40):
        do(machine, at_ms=at_ms)
        sizes.append(len(stored))
    assert sizes[-1] == 0
    assert max(before - after for before, after in pairwise(sizes)) <= 16
    assert machine.next_deadline_ms(1 << 50) is None


def test_a_deletion_frees_the_name_at_once_and_the_rows_in_bounded_steps() -> None:
    machine = new_machine(SMALL)
    empty = state_size(machine.state)
    many = Publish([NewMessage("t", bytes(2_000), message_id=str(n)) for n in range(30)])
    *_, fetched = do(machine, Subscribe("t", "s"), many, Fetch("t", "s", 20))
    do(machine, Acknowledge("t", "s", [Ack(1, fetched.token, REJECT, error="bad")]))
    _, again = do(machine, DeleteTopic("t"), Publish(many.messages[:1]))
    assert again == ((1,), ())
    do(machine, DeleteTopic("t"))
    entries = 0
    while machine.has_chores:
        check_state(copy_of(machine).state)
        do(machine)
        entries += 1
    assert entries >= 80 // 8 - 1
    assert (state_size(machine.state), machine.state.ctx.refs.count) == (empty, 0)
    assert machine.next_deadline_ms(1 << 50) is None
    assert not machine.state.task_tables.other_bytes


def test_a_restore_never_reuses_an_offset() -> None:
    machine = new_machine(SMALL)
    do(machine, Subscribe("t", "s"), messages(2))
    first, second = restored(machine, 50), restored(machine, 60)
    lost, lost_topic = do(machine, messages(3), messages(1, "later"))
    issued = {"t": set(lost.offsets), "later": set(lost_topic.offsets)}
    for copy, at_ms in ((first, 50), (second, 60)):
        for topic, offsets in issued.items():
            (published,) = do(copy, messages(2, topic), at_ms=at_ms)
            assert min(published.offsets) > max(offsets)
            offsets.update(published.offsets)
        check_state(copy.state)
    tables = topic_tables(first.state)
    topic = tables.topics[("", "t")]
    assert subscription_info(tables, topic.subscriptions[0], 0).lag == 4
    assert tables.count_after(topic, 1) == 3
    assert position_of(tables, topic, 6, False) == 5
    assert tables.after(topic, 5) == topic.last_offset - 1
    (stale,) = do(first, Publish([NewMessage("t", b"", expected_offset=5)]), at_ms=50)
    assert stale.reason is Reason.OFFSET_MISMATCH


def test_the_hold_stops_deliveries_and_their_timers() -> None:
    machine = new_machine(SMALL)
    do(machine, Subscribe("t", "s", {"backoff_ms": 0}), messages(2), Fetch("t", "s"))
    copy = restored(machine, 1)
    assert do(copy, Fetch("t", "s", 9), at_ms=100_000)[0].deliveries == ()
    do(copy, ResumeCluster(), at_ms=100_000)
    assert do(copy, Fetch("t", "s", 9), at_ms=100_001)[0].deliveries == ((2, 1),)
    assert do(copy, Fetch("t", "s", 9), at_ms=130_000)[0].deliveries == ((1, 2),)


def test_a_repeated_request_stores_and_delivers_once() -> None:
    machine = new_machine()
    session = do(machine, OpenSession(60_000, b"n"), Subscribe("t", "s"))[0].session_id
    commands = (messages(2), Fetch("t", "s"))
    batch = Batch(
        1, 1, [Request(one, RequestId(session, n, 0)) for n, one in enumerate(commands, 1)]
    )
    replies = machine.apply(batch).replies
    copy = copy_of(machine)
    assert copy.apply(batch).replies == replies
    assert copy.revision == machine.revision


def test_another_domain_can_consume_in_one_step() -> None:
    machine = new_machine()
    ctx, tables = machine.state.ctx, topic_tables(machine.state)
    heard: list[Any] = []
    tables.listener = heard.append
    do(machine, PutTopic("t", {"drop_acknowledged": True}), Subscribe("t", "s"), messages(2))
    (topic,) = heard
    for offset in (1, 2):
        found = peek(ctx, tables, topic.subscriptions[0])
        assert found is not None
        assert (found[0], found[1].value) == (offset, b"v")
        consume(ctx, tables, topic.subscriptions[0], offset)
    assert (peek(ctx, tables, topic.subscriptions[0]), topic.count) == (None, 0)
    check_state(machine.state)


@pytest.mark.slow
def test_an_idle_mailbox_takes_at_most_1_kb_and_no_timer() -> None:
    machine, count = new_machine(), 500
    do(machine, messages(300, "warm-up"), DeleteTopic("warm-up"))  # small numbers are shared
    do(machine)
    tracemalloc.start()
    try:
        for number in range(count):
            name, own = f"mailbox/conversation-{number}", b"mailbox".decode()
            put, subscribe = PutTopic(name, {"drop_acknowledged": True}), Subscribe(name, own)
            *_, got = do(machine, put, subscribe, messages(1, name), Fetch(name, own))
            do(machine, Acknowledge(name, own, [Ack(1, got.token)]))
        used, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert used / count <= 1_000
    assert machine.next_deadline_ms(1 << 50) is None


def random_command(rng: random.Random, held: list[tuple[str, str, int, int]]) -> Command:
    topic, name, pick = rng.choice("ab"), rng.choice("xy"), rng.random()
    if pick < 0.25:
        values, ids = (b"v", bytes(1_500)), ("", "", str(rng.randrange(9)))
        return Publish(
            [
                NewMessage(topic, rng.choice(values), rng.choice(("", "k", "l")), rng.choice(ids))
                for _ in range(rng.choice((1, 2, 9)))
            ]
        )
    if pick < 0.5:
        return Fetch(topic, name, rng.randint(1, 4))
    if pick < 0.8 and held:
        topic, name, offset, token = rng.choice(held[-8:])
        ack = Ack(offset, token, rng.choice((0, 0, 1, 2, 3, 4)), rng.choice((None, 0, 90)), "e")
        return Acknowledge(topic, name, [ack])
    if pick < 0.88:
        timing = {"ack_wait_ms": 300, "backoff_ms": 40, "dead_letter_ms": rng.choice((0, 900))}
        bounds = {"max_deliveries": rng.randint(0, 3), "max_pending": rng.randint(1, 9)}
        return Subscribe(topic, name, {**timing, **bounds, "ordered": name == "x"})
    if pick < 0.94:
        choices = {
            "max_age_ms": (0, 900),
            "max_messages": (0, 4, 30),
            "max_bytes": (0, 9_000),
            "reject_when_full": (False, False, True),
            "drop_acknowledged": (False, True),
            "dedupe_ms": (0, 500),
            "expire_after_ms": (0, 0, 600),
        }
        return PutTopic(topic, {key: rng.choice(values) for key, values in choices.items()})
    if pick < 0.985:
        return RedriveMessages(topic, name, discard=rng.random() < 0.3)
    return rng.choice((DeleteTopic(topic), Unsubscribe(topic, name)))


@pytest.mark.parametrize(
    "seed",
    [
        pytest.param(0, marks=pytest.mark.slow),
        *[pytest.param(seed, marks=pytest.mark.long) for seed in range(1, 25)],
    ],
)
def test_a_node_that_loads_a_snapshot_continues_like_the_others(seed: int) -> None:
    rng, machine, at_ms = random.Random(seed), new_machine(SMALL), 1
    held: list[tuple[str, str, int, int]] = []
    for _ in range(40):
        copy, marks = copy_of(machine), mark(machine.state)
        view, frozen = machine.freeze(), read_rows(machine)
        for _ in range(8):
            at_ms += rng.choice((0, 1, 20, 150))
            commands = [random_command(rng, held) for _ in range(3)]
            replies = do(machine, *commands, at_ms=at_ms)
            assert do(copy, *commands, at_ms=at_ms) == replies
            for command, reply in zip(commands, replies, strict=True):
                if isinstance(command, Fetch):
                    names = (command.topic, command.subscription)
                    held += [
                        (*names, one, reply.token) for one, _ in getattr(reply, "deliveries", ())
                    ]
        assert read_view(view) == frozen, "a row changed without `edit`"
        check_state(machine.state)
        check_delta(marks, machine.state)
        assert (copy.digest(), state_size(copy.state)) == (
            machine.digest(),
            state_size(machine.state),
        )
    assert held
