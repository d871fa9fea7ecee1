"""Every limit of `coord.core.base.limits`: what is at it is accepted, what is one beyond it is not.

The tables are the register of limits: a new field of `Limits` without a line here fails. What one
request asks for goes into REQUESTS, with the real limits; what the state holds goes into STATES,
where limits are scaled down to SMALL."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import fields, replace
from typing import Any

import pytest

from coord.common.pointers import CHUNK_BYTES, parse
from coord.core.attachments.commands import WriteBlob
from coord.core.attachments.linking import LinkBlobs
from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.base.limits import LIMITS, Limits
from coord.core.base.refusal import Reason, Rejected
from coord.core.base.request import RequestId
from coord.core.batch import Batch, Command, Request
from coord.core.boards.commands import WriteBoard
from coord.core.boards.watches import WatchBoard
from coord.core.cluster.commands import RaiseLevel, SetQuota
from coord.core.domains import validate
from coord.core.history.commands import EraseRuns
from coord.core.history.state import history_tables
from coord.core.journal.calls import JournalCall
from coord.core.journal.commands import JournalItem, WriteJournal
from coord.core.journal.state import EntryState, entry_size
from coord.core.kv.lease_commands import GrantLease
from coord.core.kv.reads import KvRange, KvRangeReply
from coord.core.kv.writes import KvDelete, KvPut
from coord.core.machine import Machine
from coord.core.run_locks.commands import EnterLock
from coord.core.schedules.commands import PutSchedule
from coord.core.schedules.records import Timing
from coord.core.scheduling.commands import SetLimit
from coord.core.scheduling.needs import Needs
from coord.core.scheduling.overrides import SetKeyBudget
from coord.core.sessions.commands import OpenSession, SessionOpened
from coord.core.tasks.commands.claim import ClaimTasks
from coord.core.tasks.commands.limits import ReturnLimit, TakeLimit
from coord.core.tasks.commands.match import MatchTasks, WaitingClaim
from coord.core.tasks.commands.queues import PauseQueue, RedriveQueue
from coord.core.tasks.commands.reports import CompleteItem, CompleteTasks, FailItem, FailTasks
from coord.core.tasks.commands.submit import CancelTask, SubmitTasks
from coord.core.tasks.queries import TaskPage, list_tasks
from coord.core.tasks.spec import TaskSpec
from coord.core.waits.commands import SignalTask, WaitTask
from tests.support.core_machine import new_machine
from tests.support.identity_limits import IDENTITY_STATES
from tests.support.sized_requests import CLAIM, LOCK, REFUSALS, SMALL, SPEC, Ask, txn
from tests.support.sized_requests import REQUESTS as OTHER_REQUESTS
from tests.support.topic_limits import TOPIC_REQUESTS, TOPIC_STATES
from tests.support.type_catalogs import CATALOG_LIMITS
from tests.support.workflow_limits import WORKFLOW_REQUESTS, WORKFLOW_STATES
from tests.unit.core.test_idle_queues import keeps_the_most_recently_used
from tests.unit.core.test_step_inputs import input_bytes

REQUESTS = {**OTHER_REQUESTS, **TOPIC_REQUESTS, **WORKFLOW_REQUESTS}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "ask"), [(name, ask) for name, asks in REQUESTS.items() for ask in asks]
)
def test_a_request_at_a_limit_and_one_beyond(name: str, ask: Ask) -> None:
    limit: int = getattr(LIMITS, name)
    assert validate(ask(limit)) is None
    refused = validate(ask(limit - 1 if name.startswith("min_") else limit + 1))
    assert refused is not None
    assert refused.reason in REFUSALS


# ---- what the state holds


class World:
    """A machine with one limit scaled down, and a session that asks."""

    def __init__(self, name: str, limit: int = SMALL, level: int = HIGHEST_LEVEL) -> None:
        self.machine = Machine(limits=replace(LIMITS, **{name: limit}))
        self.now_ms = 1
        if level:
            self.do(RaiseLevel(level), session=0)
        (opened,) = self.do(OpenSession(60_000, b"n"), session=0)
        self.session: int = opened.session_id

    @property
    def state(self) -> Any:
        return self.machine.state

    def do(self, *commands: Command, session: int | None = None, sequence: int = 0) -> list[Any]:
        session_id = self.session if session is None else session
        identity = RequestId(session_id, sequence, 0) if session_id else None
        requests = [Request(command, identity) for command in commands]
        return self.machine.apply(Batch(self.now_ms, 1, requests)).replies

    def finished_task(self) -> str:
        ((task_id, _, _),) = self.do(SubmitTasks([SPEC]))[0].tasks
        self.do(CancelTask(task_id, ""))
        return str(task_id)


def sessions() -> None:
    """At level 0 no share is reserved for clients with other names."""
    world = World("max_sessions", level=0)
    for number in range(SMALL - 1):
        assert isinstance(world.do(OpenSession(60_000, b"%d" % number))[0], SessionOpened)
    (refused,) = world.do(OpenSession(60_000, b"one more"))
    assert refused.reason is Reason.LIMIT_EXCEEDED


def replies() -> None:
    """At level 0 the oldest is given up for the newest; it is refused then, not done again."""
    world = World("max_replies_per_session", level=0)
    put = [KvPut(b"%d" % number, b"") for number in range(SMALL + 2)]
    first = [world.do(put[n], sequence=n)[0] for n in range(1, SMALL + 1)]
    assert [world.do(put[n], sequence=n)[0] for n in range(1, SMALL + 1)] == first
    world.do(put[SMALL + 1], sequence=SMALL + 1)
    (forgotten,) = world.do(put[1], sequence=1)
    assert forgotten.reason is Reason.SEQUENCE_FORGOTTEN
    assert world.do(put[2], sequence=2) == first[1:2]


def waiters() -> None:
    world = World("max_waiters_per_lock")
    world.do(LOCK)
    for number in range(SMALL):
        (queued,) = world.do(replace(LOCK, holder=f"h{number}", wait_ms=1_000))
        assert queued.queued
    (refused,) = world.do(replace(LOCK, holder="one more", wait_ms=1_000))
    assert refused.reason is Reason.LIMIT_EXCEEDED


def oldest_readable_is_compacted_with_one_more(world: World, put: KvPut) -> None:
    """`SMALL` puts behind the first are kept as they were; one more is too many."""
    (first,) = world.do(put)
    for _ in range(SMALL):
        world.do(put)

    def read() -> KvRangeReply | Rejected:
        reply: KvRangeReply | Rejected = world.state.kv.range(
            KvRange(put.key, revision=first.revision), world.state.revision
        )
        return reply

    assert isinstance(read(), KvRangeReply)
    world.do(put)
    refused = read()
    assert isinstance(refused, Rejected)
    assert refused.reason is Reason.REVISION_COMPACTED


def history_revisions() -> None:
    world = World("kv_history_revisions")
    oldest_readable_is_compacted_with_one_more(world, KvPut(b"k", b""))


def history_bytes() -> None:
    # At level 0 each put counts what was there before: a key of one byte with its value.
    world = World("kv_history_bytes", SMALL * 5, level=0)
    oldest_readable_is_compacted_with_one_more(world, KvPut(b"k", b"four"))


def finished_tasks() -> None:
    """At level 0 the task that ended first is forgotten."""
    world = World("max_finished_tasks", level=0)
    tasks = [world.finished_task() for _ in range(SMALL)]
    assert len(world.state.finished) == SMALL
    world.finished_task()
    assert len(world.state.finished) == SMALL
    (refused,) = world.do(CancelTask(tasks[0], ""))
    assert refused.reason is Reason.TASK_NOT_FOUND


def expiries() -> None:
    """What is left over is carried out by the next batch."""
    for count, left in ((SMALL, False), (SMALL + 1, True)):
        world = World("max_expiries_per_batch")
        world.do(SubmitTasks([SPEC] * count), ClaimTasks(("q",), count, 500))
        world.now_ms += 500
        world.do()
        assert world.state.ctx.behind is left
        world.do()
        assert not world.state.ctx.behind


def listed() -> None:
    world = World("max_list_items")
    world.do(SubmitTasks([SPEC] * (SMALL + 1)))
    for asked in (SMALL, SMALL + 1, 0):
        page = list_tasks(world.state, limit=asked)
        assert isinstance(page, TaskPage)
        assert (len(page.tasks), page.more) == (SMALL, True)


def read_all(world: World, **limits: int) -> KvRangeReply | Rejected:
    """All keys, as a read from outside the log."""
    reply: KvRangeReply | Rejected = world.state.kv.range(
        KvRange(b"\0", b"\0"), world.state.revision, replace(LIMITS, **limits)
    )
    return reply


def keys_of_one_read() -> None:
    world = World("max_range_keys")
    world.do(*(KvPut(b"%d" % number, b"") for number in range(SMALL)))
    assert isinstance(read_all(world, max_range_keys=SMALL), KvRangeReply)
    world.do(KvPut(b"one more", b""))
    refused = read_all(world, max_range_keys=SMALL)
    assert isinstance(refused, Rejected)
    assert refused.reason is Reason.TOO_LARGE


def bytes_of_one_answer() -> None:
    world = World("max_answer_bytes")
    world.do(KvPut(b"k", b"value"))
    size = len(b"kvalue") + 48  # what an answer takes for each key beside it
    assert isinstance(read_all(world, max_answer_bytes=size), KvRangeReply)
    refused = read_all(world, max_answer_bytes=size - 1)
    assert isinstance(refused, Rejected)
    assert refused.reason is Reason.TOO_LARGE


def is_too_large(reply: Any) -> bool:
    return isinstance(reply, Rejected) and reply.reason is Reason.TOO_LARGE


ALL = KvRange(b"\0", b"\0")


def rows_of_a_transaction() -> None:
    world = World("max_txn_rows")
    read = txn(success=[ALL])
    for count in range(SMALL + 1):
        assert not is_too_large(world.do(read)[0])
        world.do(KvPut(b"k%d" % count, b""))
    assert is_too_large(world.do(read)[0])


def weight_of_what_is_written() -> None:
    world = World("row_weight_written", LIMITS.max_txn_rows // SMALL)
    world.do(*[KvPut(b"k%d" % n, b"") for n in range(SMALL + 1)])
    assert not is_too_large(world.do(KvDelete(b"k0", b"k%d" % SMALL))[0])
    world.do(*[KvPut(b"k%d" % n, b"") for n in range(SMALL + 1)])
    assert is_too_large(world.do(KvDelete(b"k", b"l"))[0])


def bytes_of_a_reply() -> None:
    # 48 bytes beside key and value.
    world = World("max_reply_bytes", 100)
    for size, large in ((51, False), (52, True)):
        world.do(KvPut(b"k", b"v" * size))
        assert is_too_large(world.do(KvDelete(b"k", b"l", prev_kv=True))[0]) is large


def bytes_of_a_claim() -> None:
    for size, brought in ((5, 2), (6, 1)):
        world = World("max_claim_bytes", 10)
        world.do(SubmitTasks([replace(SPEC, payload=b"p" * n) for n in (5, size)]))
        (claimed,) = world.do(replace(CLAIM, max_tasks=2))
        assert len(claimed.tasks) == brought


def history_rows() -> None:
    world = World("kv_history_rows")
    oldest_readable_is_compacted_with_one_more(world, KvPut(b"k", b""))


def redriven_at_once() -> None:
    for count, left in ((SMALL, False), (SMALL + 1, True)):
        world = World("max_redriven_at_once")
        world.do(SubmitTasks([SPEC] * count))
        (claimed,) = world.do(replace(CLAIM, max_tasks=count))
        items = [FailItem(task_id, token, "", False) for task_id, token, _, _ in claimed.tasks]
        world.do(FailTasks(items))
        (reply,) = world.do(RedriveQueue("q", count))
        assert (reply.redriven, world.machine.has_chores) == (count, left)


def is_full(reply: Any) -> bool:
    return isinstance(reply, Rejected) and reply.reason is Reason.LIMIT_EXCEEDED


def kept_tasks() -> None:
    """From level 1 on; the last one is left to another queue."""
    world = World("max_tasks", 10)
    assert not is_full(world.do(SubmitTasks([SPEC] * 9))[0])
    assert is_full(world.do(SubmitTasks([SPEC]))[0])
    other = SubmitTasks([replace(SPEC, queue="other")])
    assert [is_full(reply) for reply in world.do(other, other)] == [True, True]
    world = World("max_tasks", 20)
    assert not is_full(world.do(SubmitTasks([SPEC] * 18))[0])
    assert [is_full(reply) for reply in world.do(other, other)] == [False, True]


def queues() -> None:
    world = World("max_queues")
    asked = [PauseQueue(f"q{number}", True) for number in range(SMALL + 1)]
    assert [is_full(reply) for reply in world.do(*asked)] == [False] * SMALL + [True]


def locks() -> None:
    """The last tenth is left to other sessions."""
    world = World("max_locks", 20)
    asked = [replace(LOCK, name=f"l{number}") for number in range(19)]
    assert [is_full(reply) for reply in world.do(*asked)] == [False] * 18 + [True]


def waits() -> None:
    world = World("max_waiters", 20)
    world.do(LOCK)
    asked = [replace(LOCK, holder=f"h{number}", wait_ms=1_000) for number in range(19)]
    assert [is_full(reply) for reply in world.do(*asked)] == [False] * 18 + [True]


def keys() -> None:
    world = World("max_keys")
    asked = [KvPut(b"k%d" % number, b"") for number in range(SMALL + 1)]
    assert [is_full(reply) for reply in world.do(*asked)] == [False] * SMALL + [True]
    assert not is_full(world.do(asked[0])[0])


def leases() -> None:
    replies = World("max_leases").do(*[GrantLease(60) for _ in range(SMALL + 1)])
    assert [is_full(reply) for reply in replies] == [False] * SMALL + [True]


def budget_overrides() -> None:
    changes = [*[(n, 1) for n in range(SMALL + 1)], (0, 2), (0, None), (SMALL, 1)]
    commands = [SetKeyBudget("l", f"k{key}", amount) for key, amount in changes]
    replies = World("max_budget_overrides").do(SetLimit("l", budget=5, by="user"), *commands)
    assert [at for at, one in enumerate(replies[1:]) if isinstance(one, Rejected)] == [SMALL]


def reply_bytes() -> None:
    """As soon as so much is kept, there is no room for another reply."""
    world = World("max_reply_bytes_per_session")
    put = KvPut(b"k", b"")
    assert not is_full(world.do(put, sequence=1)[0])
    assert is_full(world.do(put, sequence=2)[0])
    assert not is_full(world.do(put, sequence=1)[0])


def schedules() -> None:
    names = [*range(SMALL + 1), 0]
    puts = [PutSchedule(f"s{name}", Timing(every_ms=1_000), SPEC) for name in names]
    replies = World("max_schedules").do(*puts)
    assert [is_full(reply) for reply in replies] == [False] * SMALL + [True, False]


def named_limits() -> None:
    """Those that there are can be changed all the same."""
    world = World("max_limits")
    asked = [SetLimit(f"l{number}", slots=1) for number in range(SMALL + 1)]
    assert [is_full(reply) for reply in world.do(*asked)] == [False] * SMALL + [True]
    assert not is_full(world.do(asked[0])[0])


def uses_of_limits() -> None:
    """A repeated request takes nothing more, and what is given back makes room."""
    world = World("max_limit_uses")
    world.do(SetLimit("l"), SubmitTasks([SPEC]))
    ((task_id, token, _, _),) = world.do(CLAIM)[0].tasks
    asked = [TakeLimit(task_id, token, "l", number, 1) for number in range(SMALL + 1)]
    assert [is_full(reply) for reply in world.do(*asked)] == [False] * SMALL + [True]
    assert not is_full(world.do(asked[0])[0])
    world.do(ReturnLimit(task_id, token, "l", 0))
    assert not is_full(world.do(asked[-1])[0])


def written_to_a_journal(limit: str, most: int, items: list[JournalItem]) -> list[bool]:
    """Return which of the items find the journal full."""
    world = World(limit, most)
    world.do(SubmitTasks([SPEC]))
    ((task_id, token, _, _),) = world.do(CLAIM)[0].tasks
    asked = [replace(item, task_id=task_id, fencing_token=token) for item in items]
    (reply,) = world.do(WriteJournal(asked))
    return [is_full(item.rejected) for item in reply.items]


def journal_entries() -> None:
    """An entry that there is can be written again."""
    items = [JournalItem("", 0, f"k{number}", EntryState.STEP) for number in range(SMALL + 1)]
    full = written_to_a_journal("max_journal_entries", SMALL, [*items, items[0]])
    assert full == [False] * SMALL + [True, False]


def journal_bytes(limit: str = "max_journal_bytes") -> None:
    """Effects can end beyond the bound, up to as much again."""
    size = entry_size("k", b"")
    items = [
        JournalItem("", 0, "a", EntryState.BEGUN),
        JournalItem("", 0, "b", EntryState.BEGUN),
        JournalItem("", 0, "c", EntryState.STEP),
        JournalItem("", 0, "a", EntryState.DONE, b"o" * (2 * size + 1)),
        JournalItem("", 0, "a", EntryState.DONE, b"o" * 2 * size),
    ]
    full = written_to_a_journal(limit, 2 * size, items)
    assert full == [False, False, True, True, False]


def referenced_bytes() -> None:
    machine, size = new_machine(), LIMITS.min_referenced_bytes
    specs = [TaskSpec("q", bytes(size - 1)), TaskSpec("q", bytes(size))]
    applied = machine.apply(Batch(0, 0, [Request(SubmitTasks(specs))]))
    assert [new.ref.size for new in applied.values] == [size]


def board_keys() -> None:
    """A key that exists can still be set."""
    writes = [WriteBoard("b", "", f"{number}") for number in (*range(SMALL + 1), 0)]
    replies = World("max_board_keys").do(*writes)
    assert [is_full(reply) for reply in replies] == [False] * SMALL + [True, False]


def board_watches() -> None:
    world = World("max_board_watches")
    world.do(SubmitTasks([SPEC]))
    ((task_id, token, _, _),) = world.do(CLAIM)[0].tasks
    asked = [WatchBoard("b", "", "k", 0, task_id, token, f"$board:{n}") for n in range(SMALL + 1)]
    assert [is_full(reply) for reply in world.do(*asked)] == [False] * SMALL + [True]


def task_locks() -> None:
    world = World("max_task_locks")
    world.do(SubmitTasks([SPEC]))
    ((task_id, token, _, _),) = world.do(CLAIM)[0].tasks
    calls = [JournalCall(task_id, token, f"{number}") for number in range(SMALL + 1)]
    asked = [EnterLock("l", False, None, call) for call in calls]
    assert [is_full(reply) for reply in world.do(*asked)] == [False] * SMALL + [True]


def task_files() -> None:
    world = World("max_task_files")
    world.do(SubmitTasks([SPEC]))
    ((task_id, token, _, _),) = world.do(CLAIM)[0].tasks
    writes = [WriteBlob(0, 0, b"%d" % n, last=True, task_id=task_id) for n in range(SMALL + 1)]
    names = [parse(reply.pointer).name for reply in world.do(*writes)]
    asked = [LinkBlobs(task_id, token, (name,)) for name in (*names, names[0])]
    assert [is_full(reply) for reply in world.do(*asked)] == [False] * SMALL + [True, False]


def abandoned_upload() -> None:
    world = World("upload_ttl_ms", 1_000)
    world.do(WriteBlob(0, 0, bytes(CHUNK_BYTES), last=False, name="blob"))
    held = []
    for world.now_ms in (1_000, 1_001, 1_001):
        world.do()
        held.append(world.state.ctx.refs.size)
    assert (held[0], held[-1]) == (CHUNK_BYTES, 0)


def history_erasures() -> None:
    world = World("max_history_erasures")
    history = history_tables(world.state)
    first, *_ = world.do(*[EraseRuns("t1")] * SMALL)
    assert (len(history.erasures), history.settings.horizon) == (SMALL, 0)
    world.do(EraseRuns("t1"))
    assert (len(history.erasures), history.settings.horizon) == (SMALL, first.revision)


def unread_signals() -> None:
    """One that was taken makes room for another."""
    world = World("max_unread_signals")
    world.do(SubmitTasks([SPEC]))
    ((task_id, token, _, _),) = world.do(CLAIM)[0].tasks
    sent = [SignalTask(task_id, "s", b"", f"{number}") for number in range(SMALL + 2)]
    assert [is_full(reply) for reply in world.do(*sent[:-1])] == [False] * SMALL + [True]
    world.do(WaitTask(task_id, token, "w", ("s",), None))
    assert not is_full(world.do(sent[-1])[0])


def kinds_of_ready_tasks() -> None:
    """What is like an unfinished task is accepted; so is everything in other queues, and what has
    no needs."""
    world = World("max_classes_per_queue")
    keyed = replace(SPEC, needs=Needs(fairness_key="a"))
    specs = [replace(keyed, type=f"t{number}") for number in range(SMALL + 1)]
    later = replace(specs[1], delay_ms=60_000)
    assert is_full(world.do(SubmitTasks(specs))[0])  # all of them, or none
    asked = [SubmitTasks([one]) for one in (specs[0], later, *specs[2:])]
    assert [is_full(reply) for reply in world.do(*asked)] == [False] * SMALL + [True]
    assert not is_full(world.do(asked[0])[0])
    assert not is_full(world.do(SubmitTasks([replace(SPEC, type="t9")]))[0])
    assert not is_full(world.do(SubmitTasks([replace(specs[-1], queue="other")]))[0])
    given = world.do(replace(CLAIM, max_tasks=9))[0].tasks
    assert is_full(world.do(asked[-1])[0])
    world.do(CompleteTasks([CompleteItem(task_id, token, b"") for task_id, token, _, _ in given]))
    assert not is_full(world.do(asked[-1])[0])


def gangs() -> None:
    """Two tasks at least, and no more than one match may hand out."""
    for size, refused in ((1, True), (2, False), (128, False), (129, True)):
        reply = validate(SubmitTasks([SPEC] * size, gang=True))
        assert (reply is not None) is refused, size


def claims_of_a_match() -> None:
    claim = WaitingClaim(RequestId(1, 1, 1), CLAIM)
    most = LIMITS.max_matched_claims
    assert validate(MatchTasks("q", (claim,) * most)) is None
    refused = validate(MatchTasks("q", (claim,) * (most + 1)))
    assert refused is not None
    assert refused.reason is Reason.TOO_LARGE


def bytes_of_a_match() -> None:
    """Each claim gets one task at least, however large."""
    world = World("max_matched_bytes")
    world.do(SubmitTasks([replace(SPEC, payload=b"x" * size) for size in (SMALL, 1, 9, 1)]))
    claims = [
        WaitingClaim(RequestId(1, number, 1), replace(CLAIM, max_tasks=9)) for number in (1, 2)
    ]
    (reply,) = world.do(MatchTasks("q", tuple(claims)))
    assert [len(one.tasks) for one in reply.replies] == [1, 1]


def smallest_quota() -> None:
    bound = LIMITS.min_quota_bytes
    assert validate(SetQuota(bound)) is None
    assert validate(SetQuota(0)) is None
    refused = validate(SetQuota(bound - 1))
    assert refused is not None
    assert refused.reason is Reason.INVALID_ARGUMENT


STATES: dict[str, Callable[[], None]] = {
    **IDENTITY_STATES,
    **TOPIC_STATES,
    **WORKFLOW_STATES,
    "max_range_keys": keys_of_one_read,
    "max_answer_bytes": bytes_of_one_answer,
    "max_tasks": kept_tasks,
    "max_queues": queues,
    "max_idle_queues": keeps_the_most_recently_used,
    "max_history_erasures": history_erasures,
    "max_limits": named_limits,
    "max_schedules": schedules,
    "max_journal_entries": journal_entries,
    "max_journal_bytes": journal_bytes,
    "max_journal_plain_bytes": lambda: journal_bytes("max_journal_plain_bytes"),
    "max_step_input_bytes": lambda: input_bytes("max_step_input_bytes", 5_000),
    "max_journal_input_bytes": lambda: input_bytes("max_journal_input_bytes", 5_302),
    "max_unread_signals": unread_signals,
    "max_limit_uses": uses_of_limits,
    "max_classes_per_queue": kinds_of_ready_tasks,
    "max_gang_tasks": gangs,
    "max_matched_claims": claims_of_a_match,
    "max_matched_bytes": bytes_of_a_match,
    "max_locks": locks,
    "max_waiters": waits,
    "max_keys": keys,
    "max_leases": leases,
    "max_budget_overrides": budget_overrides,
    **CATALOG_LIMITS,
    "max_reply_bytes_per_session": reply_bytes,
    "min_referenced_bytes": referenced_bytes,
    "max_board_keys": board_keys,
    "max_board_watches": board_watches,
    "max_task_files": task_files,
    "max_task_locks": task_locks,
    "upload_ttl_ms": abandoned_upload,
    "min_quota_bytes": smallest_quota,
    "max_sessions": sessions,
    "max_replies_per_session": replies,
    "max_waiters_per_lock": waiters,
    "kv_history_revisions": history_revisions,
    "kv_history_bytes": history_bytes,
    "kv_history_rows": history_rows,
    "max_txn_rows": rows_of_a_transaction,
    "row_weight_written": weight_of_what_is_written,
    "max_reply_bytes": bytes_of_a_reply,
    "max_claim_bytes": bytes_of_a_claim,
    "max_redriven_at_once": redriven_at_once,
    "max_finished_tasks": finished_tasks,
    "max_expiries_per_batch": expiries,
    "max_list_items": listed,
}


@pytest.mark.slow
@pytest.mark.parametrize("name", STATES)
def test_a_state_at_a_limit_and_one_beyond(name: str) -> None:
    STATES[name]()


def test_every_limit_is_tested() -> None:
    assert {*REQUESTS, *STATES} == {field.name for field in fields(Limits)}
