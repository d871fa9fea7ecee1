"""Task ids, the rank of a task in its queue, and replies as rows."""

from __future__ import annotations

from importlib import import_module
from typing import NamedTuple

import pytest
from hypothesis import given
from hypothesis import strategies as st

from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Reason, Rejected
from coord.core.base.request import Done
from coord.core.batch import Reply
from coord.core.cluster.commands import LevelRaised
from coord.core.domains import DOMAINS, REGISTRY
from coord.core.journal.calls import Recorded
from coord.core.kv.keys import KeyValue
from coord.core.kv.reads import KvRangeReply
from coord.core.kv.transactions import KvTxnReply
from coord.core.kv.writes import KvDeleteReply, KvPutReply
from coord.core.locks.commands import LockReply
from coord.core.schedules.commands import ScheduledWorkflow
from coord.core.sessions.commands import SessionKept, SessionOpened
from coord.core.tasks.attempts.leases import ItemOutcome
from coord.core.tasks.commands.claim import Claimed
from coord.core.tasks.commands.match import Matched, WaitingClaim
from coord.core.tasks.commands.queues import QueueDeleted, Redriven
from coord.core.tasks.commands.reports import ItemOutcomes
from coord.core.tasks.commands.submit import TaskChanged
from coord.core.tasks.lifecycle.admitting import Submitted
from coord.core.tasks.records import rank_key, serial_of, serial_of_rank, task_id_of
from coord.core.topics.publishing import Published
from coord.core.workflows.operations.common import NodeChanged

SERIALS = st.integers(1, 2**63)
PRIORITIES = st.integers(-(2**31), 2**31 - 1)


@given(SERIALS)
def test_task_id_names_its_serial(serial: int) -> None:
    assert serial_of(task_id_of(serial)) == serial


@pytest.mark.parametrize(
    "text", ["", "t", "7", "t0", "t07", "T7", "t-7", "t7 ", "t7x", "t1_0", "t٣", "t" + "9" * 21]
)
def test_what_is_not_a_task_id(text: str) -> None:
    assert serial_of(text) == 0


@given(st.lists(st.tuples(PRIORITIES, SERIALS)))
def test_rank_orders_by_priority_then_submission(tasks: list[tuple[int, int]]) -> None:
    ranked = sorted(rank_key(serial, priority) for priority, serial in tasks)
    expected = sorted(tasks, key=lambda task: (-task[0], task[1]))
    assert [serial_of_rank(key) for key in ranked] == [serial for _, serial in expected]


REPLY_KINDS = REGISTRY.new_state(LIMITS).session_tables.reply_kinds
KV = KeyValue(b"k", b"v", 1, 2, 2, 0)
REPLIES: list[Reply] = [
    Rejected(Reason.STALE_FENCING_TOKEN, "stale", (("current", "4"),)),
    Done(7),
    SessionOpened(1, 1000, 1),
    SessionKept(1000),
    Submitted((("t1", 1, False), ("t2", 2, True))),
    Submitted(()),
    Claimed((("t1", 5, 1, 1000),)),
    ItemOutcomes((ItemOutcome(3, 8), ItemOutcome(0, 0, Rejected(Reason.TOO_LARGE, "")))),
    TaskChanged(6, 9),
    Redriven(3, 12),
    LockReply(True, 4, False, 0, 4),
    KvPutReply(KV, 3),
    KvPutReply(None, 3),
    LevelRaised(1),
    QueueDeleted(2, 1, 9),
    KvDeleteReply(1, (KV,), 4),
    KvTxnReply(True, (KvRangeReply((KV,), False, 1, 4), KvTxnReply(False, (), 4)), 4),
]


@pytest.mark.parametrize("reply", REPLIES, ids=lambda reply: type(reply).__name__)
def test_reply_survives_as_row(reply: Reply) -> None:
    row = REPLY_KINDS.encode(reply)
    assert type(row) is tuple
    again = REPLY_KINDS.decode(row)
    assert again == reply
    assert repr(again) == repr(reply)


def test_every_reply_of_a_domain_has_a_number() -> None:
    """All named tuples beside its commands are replies, or parts of them. Those of a match are
    never kept: each of its claims keeps a reply of its own."""
    shared = {
        ItemOutcome,
        KeyValue,
        KvRangeReply,
        NodeChanged,
        Recorded,
        Published,
        Submitted,
    }  # defined elsewhere
    assert shared <= {kind.made for domain in DOMAINS for kind in domain.replies.values()}
    for domain in DOMAINS:
        if not domain.commands:
            assert not domain.replies
            continue
        numbered = {kind.made for kind in domain.replies.values()}
        modules = {spec.command.__module__ for spec in domain.commands}
        own = {
            one
            for module in modules
            for name, one in vars(import_module(module)).items()
            if isinstance(one, type) and one.__module__ == module and not name.startswith("_")
        }
        others = {Matched, WaitingClaim, ScheduledWorkflow}  # the last is part of a command
        made = {one for one in own if issubclass(one, tuple)} - others
        assert made == numbered - shared, domain.name


def test_a_reply_without_a_number_is_not_kept() -> None:
    class Unknown(NamedTuple):
        revision: int

    with pytest.raises(KeyError, match="Unknown"):
        REPLY_KINDS.size_of(Unknown(1))
