"""Digests of requests: every field counts, except what a caller may change in a repetition."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from enum import IntEnum
from typing import Any

import pytest
from google.protobuf.message import Message

from coord.core.auth.users import PutUser
from coord.core.base.digests import is_legacy
from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.base.limits import Limits
from coord.core.base.refusal import Rejected
from coord.core.base.request import RequestId
from coord.core.base.values import Ref
from coord.core.batch import Batch, Reply, Request
from coord.core.cluster.commands import RaiseLevel
from coord.core.domains import REGISTRY
from coord.core.journal.calls import JournalCall
from coord.core.journal.commands import JournalItem
from coord.core.journal.forking import ForkTask
from coord.core.kv.transactions import KvTxn
from coord.core.kv.writes import KvPut, KvPutReply
from coord.core.locks.commands import AcquireLock, JoinLock
from coord.core.machine import Machine
from coord.core.mailboxes.settings import SetAgent
from coord.core.preconditions import FINGERPRINTS
from coord.core.run_locks.commands import EnterLock
from coord.core.schedules.commands import PutSchedule, ScheduledWorkflow
from coord.core.schedules.records import Timing
from coord.core.scheduling.commands import SetLimit
from coord.core.scheduling.limits.origins import LimitDeclarer
from coord.core.scheduling.needs import Needs
from coord.core.scheduling.versions import AppVersion
from coord.core.sessions.commands import OpenSession, SessionOpened
from coord.core.tasks.attempts.spending import Charges
from coord.core.tasks.commands.claim import ClaimTasks
from coord.core.tasks.commands.match import MatchTasks
from coord.core.tasks.commands.reports import ReleaseItem
from coord.core.tasks.commands.submit import CancelTask, SubmitTasks
from coord.core.tasks.declared.commands import DeclareTaskTypes
from coord.core.tasks.family import Parent
from coord.core.tasks.flows import Commit, CommittedItem
from coord.core.tasks.legacy import spec_digest
from coord.core.tasks.mail import Receipt, Restart
from coord.core.tasks.spec import TaskSpec
from coord.core.topics.commands import DeleteTopic
from coord.core.topics.consuming import Fetch
from coord.core.waits.commands import SignalTask
from coord.core.workflows.operations.definitions import PutDefinition
from coord.core.workflows.operations.fork import ForkWorkflow
from coord.core.workflows.operations.start import StartWorkflow
from coord.node.codec.commands import decode
from coord.node.codec.kinds import CommandKind
from tests.support.codec_samples import all_samples, bytes_of

# Fields that may be left out, and something of their type.
GIVEN: dict[str, Any] = {
    "declarer": LimitDeclarer("q"),
    "same_as": Timing(every_ms=1_000),
    "task": TaskSpec("q", b""),
    "workflow": ScheduledWorkflow("d"),
    "catch_up_ms": 1_000,
    "expected_revision": 7,
    "expected_version": 7,
    "call": JournalCall("t1", 2, "c"),
    "charge": 1,
    "receipt": Receipt("t", "m"),
    "retries_per_minute": 0,
    "checkpoint": b"",
    "progress_permille": 0,
    "retry_after_ms": 0,
    "stuck": (),
    "needs": Needs(fairness_key="f"),
    "charges": {"l": 1},
    "report": Charges((("l", 1),)),
    "weights": {"t": 1},
    "slots": 1,
    "share": 1,
    "only_key": "k",
    "budget": 1,
    "ageing_ms": 1,
    "placement_seed": 1,
    "events_topic": "",
    "timeout_ms": 1,
    "journal_length": 0,
    "quota_tasks": 1,
    "quota_bytes": 1,
    "parent": Parent("t1", 2),
    "version": AppVersion("2"),
    "input": b"",
    "payload": b"",
    "restart": Restart(b"", 0),
    "expected_offset": 0,
    "commit": Commit((("a", 1),)),
}
# Fields that may be empty, and something that can be in them.
FILLED: dict[str, Any] = {"items": (CommittedItem(b"more"),)}
digest_of = REGISTRY.digest_of
# A client that has been upgraded may repeat a submit with the form of its payload.
MAY_CHANGE = {
    (JournalItem, "marks"),  # nodes below level 10 do not see them
    (JournalItem, "input"),  # the leader drops it if there is no space
    (ReleaseItem, "cause"),  # a repetition may arrive after the level was raised to 14
    (AcquireLock, "wait_ms"),
    (Fetch, "wait_ms"),
    (JoinLock, "wait_ms"),
    (TaskSpec, "payload_form"),
    (ForkWorkflow, "values"),
    # It is dropped below level 10, and a repetition may arrive after the level was raised.
    *((command, "follow_replaced") for command in (CancelTask, SignalTask)),
    (EnterLock, "survives_restore"),  # likewise, below level 12
    # Likewise, below level 15.
    *((DeclareTaskTypes, name) for name in ("application", "schedules", "limits")),
    (PutSchedule, "declared_in"),
    (SetLimit, "declarer"),
    (PutDefinition, "is_spared"),
    (DeleteTopic, "force"),
    (PutUser, "force"),
    *((command, "expected") for command in FINGERPRINTS),
    # The leader adds these.
    (SubmitTasks, "readings"),
    (PutSchedule, "same_as"),
    (SetLimit, "month_offsets"),
    # A 0.3.0 node does not decode this field, and must compute the same digest.
    *((command, "version") for command in (PutSchedule, SetAgent, SetLimit)),
    # A repetition may come from another span.
    (SubmitTasks, "traces"),
    *((command, "trace") for command in (ForkTask, ForkWorkflow, StartWorkflow)),
}


def others(value: Any) -> list[Any]:
    """Other values of the same type; of a named tuple, one for each field at any depth."""
    if hasattr(value, "_fields"):
        return [
            value._replace(**{name: variant})
            for name, part in zip(value._fields, value, strict=True)
            if name != "rejections"  # only the cluster sets them
            and name not in getattr(value, "unhashed", tuple)()
            for variant in others(part)
        ]
    if isinstance(value, tuple) and value and isinstance(value[0], tuple):
        inner = [(variant, *value[1:]) for variant in others(value[0])]
        return [value[1:], *inner]
    return [other(value)]


def other(value: Any) -> Any:
    """Another value of the same type."""
    if isinstance(value, bool):
        return not value
    if isinstance(value, IntEnum):
        return next(one for one in type(value) if one is not value)
    if isinstance(value, int):
        return value + 1
    if isinstance(value, bytes):
        return value + b"\0"
    if isinstance(value, str):
        return value + "\0"
    if isinstance(value, tuple):
        return (*value, "more")
    if isinstance(value, dict):
        return {**value, "more": ""}
    if isinstance(value, TaskSpec):
        return replace(value, queue="more")
    if isinstance(value, KvTxn):
        return replace(value, success=value.failure, failure=value.success)
    if isinstance(value, Commit):
        return replace(value, facts=(*value.facts, ("more", 1)))
    if isinstance(value, Ref):
        return Ref(value.key, value.size, value.crc + 1)
    raise AssertionError(value)


def field_names(value: Any) -> list[str]:
    """Without what says the same as another field."""
    names = getattr(value, "__dataclass_fields__", ())
    said = {"definition", "source", "before_level"} if isinstance(value, PutDefinition) else set()
    return [name for name in names if name not in said]


def copied(value: Any) -> Any:
    """Return a deep copy, built with the records' constructors."""
    if isinstance(value, list):
        return [copied(one) for one in value]
    names = field_names(value)
    return (
        replace(value, **{name: copied(getattr(value, name)) for name in names}) if names else value
    )


def changed(command: Any) -> Iterator[tuple[Any, str, Any]]:
    """(object, field, the whole command with that field changed), for every field at any depth.
    Nothing of it was hashed before."""
    whole = copied(command)
    stack = [whole]
    while stack:
        part = stack.pop()
        for name in field_names(part):
            value = getattr(part, name)
            if isinstance(value, list):
                stack += value
                setattr(part, name, [*value, *value[:1]])
                if value:
                    yield part, name, whole
                setattr(part, name, value)
                continue
            if value is None:
                variants = [GIVEN[name]]
            else:
                variants = [FILLED[name]] if value == () and name in FILLED else others(value)
            if value is not None and "None" in str(part.__dataclass_fields__[name].type):
                variants.append(None)
            for variant in variants:
                setattr(part, name, variant)
                yield part, name, whole
            setattr(part, name, value)


# No client sends a match, so none repeats one with other fields.
SENT = [sample[:2] for sample in all_samples() if sample[0] is not CommandKind.MATCH_TASKS]


@pytest.mark.slow
@pytest.mark.parametrize(("kind", "message"), SENT)
def test_every_field_counts(kind: CommandKind, message: Message) -> None:
    command = decode(kind, bytes_of(message))
    digest = digest_of(copied(command))
    assert not is_legacy(digest)
    assert digest == digest_of(copied(command))
    fields_seen = 0
    for part, name, whole in changed(command):
        fields_seen += 1
        same = isinstance(command, ClaimTasks) or (type(part), name) in MAY_CHANGE
        assert (digest_of(copied(whole)) == digest) == same, (type(part).__name__, name)
    assert fields_seen or not field_names(command)


def test_all_commands_of_the_samples_differ() -> None:
    """Matches are never repeated, and all claims share one digest."""
    samples = [command for _, _, command in all_samples()]
    commands = [command for command in samples if not isinstance(command, MatchTasks | ClaimTasks)]
    commands.append(next(command for command in samples if isinstance(command, ClaimTasks)))
    assert len({digest_of(command) for command in commands}) == len(commands)


def test_fields_do_not_run_into_each_other() -> None:
    assert spec_digest(TaskSpec("ab", b"c")) != spec_digest(TaskSpec("a", b"bc"))
    assert digest_of(KvPut(b"ab", b"c")) != digest_of(KvPut(b"a", b"bc"))
    one, two = TaskSpec("q", b"1"), TaskSpec("q", b"2")
    assert digest_of(SubmitTasks([one, two])) != digest_of(SubmitTasks([two, one]))


def test_the_order_of_labels_does_not_count() -> None:
    one = TaskSpec("q", b"", labels={"a": "1", "b": "2"})
    two = TaskSpec("q", b"", labels={"b": "2", "a": "1"})
    assert spec_digest(one) == spec_digest(two)


# ---- replies that end with their session, and acknowledged ones


def session_with_replies(count: int, level: int) -> tuple[Machine, int]:
    machine = Machine(limits=Limits(max_expiries_per_batch=3, max_replies_per_session=count))
    opened = [Request(OpenSession(1_000, b"n"))]
    if level:
        opened.insert(0, Request(RaiseLevel(level)))
    reply = machine.apply(Batch(0, 0, opened)).replies[-1]
    assert isinstance(reply, SessionOpened)
    session_id = reply.session_id
    requests = [
        Request(KvPut(b"k", b"v"), RequestId(session_id, sequence, 0))
        for sequence in range(1, count + 1)
    ]
    machine.apply(Batch(0, 0, requests))
    assert len(machine.state.replies) == count
    return machine, session_id


def test_replies_of_an_ended_session_go_over_several_batches() -> None:
    machine, session_id = session_with_replies(200, level=HIGHEST_LEVEL)
    kept = []
    while session_id in machine.state.sessions:
        machine.apply(Batch(1_000, 0, []))
        kept.append(len(machine.state.replies))
    assert len(kept) > 3
    assert all(before - after <= 3 * 16 for before, after in zip([200, *kept], kept, strict=False))
    assert kept[-1] == 0
    assert not machine.state.ctx.behind


def test_at_level_0_they_go_at_once() -> None:
    machine, session_id = session_with_replies(200, level=0)
    machine.apply(Batch(1_000, 0, []))
    assert session_id not in machine.state.sessions
    assert len(machine.state.replies) == 0


def test_one_request_does_not_pay_for_all_that_it_acknowledges() -> None:
    machine, session_id = session_with_replies(1_000, level=HIGHEST_LEVEL)

    def put(sequence: int) -> Reply:
        request_id = RequestId(session_id, sequence, 1_001)
        command = KvPut(b"k", b"w")
        return machine.apply(Batch(0, 0, [Request(command, request_id)])).replies[0]

    assert isinstance(put(1_001), KvPutReply)
    assert len(machine.state.replies) == 1_000 - 128 + 1
    # What is acknowledged is refused at once, whether it is forgotten yet or not.
    assert isinstance(put(1_000), Rejected)
    for sequence in range(1_002, 1_010):
        assert isinstance(put(sequence), KvPutReply)
    assert len(machine.state.replies) == 9
