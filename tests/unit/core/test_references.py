"""References in tasks, journals and waits, and the conversion of a state from before them."""

from __future__ import annotations

from dataclasses import replace
from random import Random
from typing import Any
from zlib import crc32

import pytest

from coord.core.base.limits import LIMITS, Limits
from coord.core.base.refusal import Reason
from coord.core.base.request import RequestId
from coord.core.base.values import OWNERLESS, Ref, Value, crc_of, ref_of, same_content
from coord.core.batch import Batch, Command, Request
from coord.core.cluster.commands import RaiseLevel
from coord.core.conversion.domain import BYTES_AT_ONCE
from coord.core.domains import state_size
from coord.core.invariants import check_state
from coord.core.journal.commands import JournalItem, WriteJournal
from coord.core.journal.forking import ForkTask
from coord.core.journal.queries import journal_of
from coord.core.journal.state import EntryState
from coord.core.machine import Machine
from coord.core.sessions.commands import OpenSession
from coord.core.tasks.commands.claim import ClaimTasks
from coord.core.tasks.commands.queues import DeleteQueue
from coord.core.tasks.commands.reports import (
    CompleteItem,
    CompleteTasks,
    HeartbeatItem,
    HeartbeatTasks,
)
from coord.core.tasks.commands.submit import SubmitTasks
from coord.core.tasks.spec import TaskSpec
from coord.core.waits.commands import SignalTask, WaitTask
from coord.node.codec.snapshot import SnapshotEncoder, decode_snapshot
from coord.node.codec.values import each_ref, plain_of
from tests.support.core_machine import new_machine
from tests.support.core_rows import read_rows

INLINE = replace(LIMITS, min_referenced_bytes=1 << 62)
SIZE = 20_000
STEP, BEGUN, DONE = map(int, (EntryState.STEP, EntryState.BEGUN, EntryState.DONE))


def large(name: object, size: int = SIZE) -> bytes:
    return Random(str(name)).randbytes(size)


class Node:
    """A state machine with a store, and one session in the namespace "team"."""

    def __init__(self, limits: Limits = LIMITS, level: int = 8) -> None:
        self.limits = limits
        self.machine = new_machine(limits, level)
        self.store: dict[bytes, bytes] = {}
        self.session_id = 0
        self.session_id = self.do(OpenSession(LIMITS.max_ttl_ms, b"nonce")).session_id

    def apply(self, *requests: Request) -> Any:
        applied = self.machine.apply(Batch(1, 1, list(requests)))
        self.store.update({ref.key: stored for ref, stored in applied.values})
        check_state(self.machine.state)
        return applied

    def do(self, command: Command, sequence: int = 0) -> Any:
        request_id = RequestId(self.session_id, sequence, 0) if self.session_id else None
        return self.apply(Request(command, request_id, namespace="team")).replies[0]

    def claimed(self, payload: bytes) -> tuple[str, int]:
        self.do(SubmitTasks([TaskSpec("q", payload)]))
        ((task_id, token, _, _),) = self.do(ClaimTasks(("q",), 1, 60_000, "w")).tasks
        return task_id, token

    def restored(self) -> Machine:
        encoder = SnapshotEncoder(self.machine.freeze())
        chunks = list(iter(encoder.next_chunk, None))
        encoder.close()
        return Machine.from_rows(decode_snapshot(chunks), self.limits)

    def read(self, value: Value) -> bytes:
        return plain_of(value, self.store[value.key]) if isinstance(value, Ref) else value

    def contents(self) -> list[object]:
        state = self.machine.state
        tasks = [(one.payload, one.checkpoint, one.result) for one in state.tasks.values()]
        entries = journal_of(state).entries.values()
        return [
            [[self.read(value) for value in values] for values in tasks],
            [(one.key, one.state, one.signal, self.read(one.outcome)) for one in entries],
            [(queue.size, queue.completed_size) for queue in state.queues.values()],
        ]


def life_of(task_id: str, token: int) -> list[Command]:
    """Commands that put a value into every place that holds one, and replace or move it."""
    held = (task_id, token)
    return [
        HeartbeatTasks([HeartbeatItem(*held, large("first checkpoint"))]),
        HeartbeatTasks([HeartbeatItem(*held, large("second checkpoint"))]),
        WriteJournal([JournalItem(*held, "step", STEP, large("step"))]),
        WriteJournal([JournalItem(*held, "step", STEP, large("ignored"))]),
        WriteJournal([JournalItem(*held, "effect", BEGUN)]),
        WriteJournal([JournalItem(*held, "effect", DONE, large("effect"))]),
        SignalTask(task_id, "go", large("taken"), "1"),
        SignalTask(task_id, "later", large("unread"), "2"),
        WaitTask(*held, "wait", ("go",), None),
        ForkTask(task_id, 3, idempotency_key="fork"),
        ForkTask(task_id, 3, large("payload"), "fork"),
    ]


@pytest.mark.parametrize("size", [0, 1, 4_095, 4_096, 4_097, 1_048_576])
def test_both_forms_have_the_same_crc_and_content(size: int) -> None:
    plain = large(size, size)
    for start in (0, 1, 0xFFFFFFFF, 0x9E3779B9):
        assert crc_of(ref_of(plain), start) == crc32(plain, start)
    assert same_content(ref_of(plain), plain)
    assert same_content(plain, ref_of(plain))
    assert not same_content(ref_of(b"a" + plain), b"b" + plain)


def test_references_change_no_reply_and_no_size_but_that_of_memory() -> None:
    node, twin = Node(), Node(INLINE)
    held = node.claimed(large("payload"))
    assert twin.claimed(large("payload")) == held
    ending = [CompleteTasks([CompleteItem(*held, large("result"))])]
    for command in life_of(*held) + ending:
        assert node.do(command) == twin.do(command)
        assert node.contents() == twin.contents()
        copy = node.restored()
        check_state(copy.state)
        assert copy.digest() == node.machine.digest()
        assert state_size(copy.state) == state_size(node.machine.state)
    assert ref_of(large("ignored")).key not in node.store
    # Payload, result, step, effect, wait and unread signal, and four of them in the fork.
    assert node.machine.state.ctx.refs.of_namespace("team") == (10, 10 * SIZE)
    assert state_size(node.machine.state) < state_size(twin.machine.state) - 9.8 * SIZE


def test_the_journal_of_a_purged_task_counts_until_it_is_removed() -> None:
    node = Node()
    held = node.claimed(large("payload"))
    node.do(WriteJournal([JournalItem(*held, "step", STEP, large("step"))]))
    node.do(DeleteQueue("q", True, 100))
    for machine in (node.machine, node.restored()):
        refs = machine.state.ctx.refs
        assert (refs.of_namespace("team"), refs.of_namespace(OWNERLESS)) == ((0, 0), (1, SIZE))
        machine.apply(Batch(1, 1, []))
        assert (refs.count, refs.size) == (0, 0)


@pytest.mark.parametrize(("level", "fitting"), [(7, 1), (8, 31)])
def test_the_limit_of_a_journal_counts_references(level: int, fitting: int) -> None:
    node = Node(replace(LIMITS, max_journal_bytes=SIZE + 2_000), level)
    held = node.claimed(b"")
    items = [JournalItem(*held, f"{key:02}", STEP, large(key)) for key in range(40)]
    written = node.do(WriteJournal(items)).items
    assert sum(one.rejected is None for one in written) == fitting
    assert node.machine.state.tasks[int(held[0][1:])].size > fitting * SIZE  # for quotas


@pytest.mark.parametrize("converted", [False, True])
@pytest.mark.parametrize("restarted", [False, True])
def test_the_limit_of_a_journal_ignores_conversion(converted: bool, restarted: bool) -> None:
    node = Node(replace(LIMITS, max_journal_bytes=SIZE + 2_000), level=7)
    held = node.claimed(b"")
    node.do(WriteJournal([JournalItem(*held, "old", STEP, large("old"))]))
    if restarted:
        node.machine = Machine.from_rows(read_rows(node.machine), node.limits)
    first = [Request(RaiseLevel(8))]
    if converted:
        node.apply(first.pop())
        while node.machine.has_chores:
            node.apply()
    assert node.machine.state.ctx.refs.count == converted
    items = [JournalItem(*held, f"{key:02}", STEP, large(key)) for key in range(40)]
    write = Request(WriteJournal(items), RequestId(node.session_id, 0, 0), namespace="team")
    written = node.apply(*first, write).replies[-1].items
    assert sum(one.rejected is None for one in written) == 30


def test_signals_and_effects_count_as_references_too() -> None:
    node = Node(replace(LIMITS, max_journal_bytes=3_000))
    held = node.claimed(b"")
    assert not node.do(SignalTask(held[0], "go", large(1), "s")).known
    items = [JournalItem(*held, "e", BEGUN), JournalItem(*held, "e", DONE, large(2))]
    assert [one.rejected for one in node.do(WriteJournal(items)).items] == [None, None]


def test_the_plain_size_of_a_journal_is_limited() -> None:
    node = Node(replace(LIMITS, max_journal_plain_bytes=SIZE + 2_000))
    held = node.claimed(b"")
    items = [JournalItem(*held, key, STEP, large(key)) for key in "ab"]
    first, second = node.do(WriteJournal(items)).items
    assert (first.rejected, second.rejected.reason) == (None, Reason.LIMIT_EXCEEDED)
    assert list(node.store) == [ref_of(large("a")).key]


def test_a_snapshot_reports_each_reference_in_both_directions() -> None:
    node = Node()
    node.do(SubmitTasks([TaskSpec("q", large(number)) for number in (1, 2, 1)]))
    packed: list[Ref] = []
    unpacked: list[Ref] = []
    encoder = SnapshotEncoder(node.machine.freeze(), each_ref(packed.append))
    list(decode_snapshot(iter(encoder.next_chunk, None), each_ref(unpacked.append)))
    assert packed == unpacked == [ref_of(large(number)) for number in (1, 2, 1)]


@pytest.mark.slow
def test_an_old_state_is_converted_in_bounded_steps_that_survive_snapshots() -> None:
    limits = replace(LIMITS, max_expiries_per_batch=4)  # eight rows for each entry
    node = Node(limits, level=7)
    held = node.claimed(large("payload"))
    for command in life_of(*held)[:-2]:
        node.do(command)
    node.do(SubmitTasks([TaskSpec("q", large(number, 400_000)) for number in range(7)]))
    node.do(SubmitTasks([TaskSpec("q", b"small") for _ in range(30)]))
    before = node.contents()
    assert not node.store
    node.apply(Request(RaiseLevel(8)))
    entries = 0
    while node.machine.has_chores:
        follower = node.restored()
        converted = node.apply().values
        assert follower.apply(Batch(1, 1, [])).values == converted
        assert follower.digest() == node.machine.digest()
        assert sum(new.ref.size for new in converted[:-1]) < BYTES_AT_ONCE
        entries += 1
    assert entries == 7
    assert node.contents() == before
    assert node.machine.state.ctx.refs.of_namespace("team") == (13, 6 * SIZE + 7 * 400_000)


def test_a_value_in_the_entry_that_raises_the_level_is_converted() -> None:
    node = Node(level=7)
    node.apply(Request(RaiseLevel(8)), Request(SubmitTasks([TaskSpec("q", large(1))])))
    node.apply()
    assert [task.payload for task in node.machine.state.tasks.values()] == [ref_of(large(1))]


def test_a_new_cluster_has_nothing_to_convert() -> None:
    assert not new_machine().has_chores


def test_keys_and_retries_from_before_the_conversion_still_match() -> None:
    def submit(name: str) -> SubmitTasks:
        return SubmitTasks([TaskSpec("q", large(name), idempotency_key="k")])

    node = Node(level=7)
    first = node.do(submit("one"), sequence=1)
    node.apply(Request(RaiseLevel(8)))
    node.apply()
    assert node.machine.state.ctx.refs.count == 1
    assert node.do(submit("one"), sequence=1) == first
    assert node.do(submit("other"), sequence=1).reason is Reason.SEQUENCE_REUSED
    assert node.do(submit("one"), sequence=2).tasks == ((*first.tasks[0][:2], True),)
    assert node.do(submit("other"), sequence=3).reason is Reason.IDEMPOTENCY_CONFLICT
