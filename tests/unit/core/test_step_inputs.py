"""The inputs of steps in the state machine. `Node` checks all invariants after each command."""

from __future__ import annotations

from dataclasses import replace

import pytest

from coord.client.runs.inputs import MAX_STORED_BYTES
from coord.common.journal_keys import HINT_MARK, OBSERVED_FAILURE_HINT, OBSERVED_HINT
from coord.core.base.invariants import InvariantViolation
from coord.core.base.limits import LIMITS
from coord.core.base.values import ref_of
from coord.core.invariants import check_state
from coord.core.journal import packing
from coord.core.journal.commands import JournalItem, WriteJournal
from coord.core.journal.forking import ForkTask
from coord.core.journal.inputs import NO_SPACE
from coord.core.journal.queries import journal_of
from coord.core.journal.sealing import SealJournals
from coord.core.tasks.commands.queues import DeleteQueue
from coord.core.tasks.records import serial_of
from tests.unit.core.test_references import BEGUN, DONE, STEP, Node, large

INPUTS = [b"", b"{}", large(1, 300), large(2, 5_000)]


def with_inputs(node: Node) -> tuple[str, int]:
    held = node.claimed(b"p")
    items = [JournalItem(*held, f"s{at}", STEP, b"1", input=one) for at, one in enumerate(INPUTS)]
    assert not any(one.rejected for one in node.do(WriteJournal(items)).items)
    return held


def inputs_after_a_snapshot(node: Node, task_id: str) -> list[bytes]:
    restored = node.restored()
    check_state(restored.state)
    assert restored.digest() == node.machine.digest()
    entries = journal_of(restored.state).entries.of(serial_of(task_id))
    return [node.read(one.input) for one in entries]


def test_inputs_are_sealed_forked_reopened_and_purged() -> None:
    node = Node(level=9)
    held = with_inputs(node)
    assert inputs_after_a_snapshot(node, held[0]) == INPUTS
    node.do(SealJournals((serial_of(held[0]),)))
    assert node.machine.state.ctx.refs.count == 2
    assert inputs_after_a_snapshot(node, held[0]) == INPUTS
    fork = node.do(ForkTask(held[0], 3)).tasks[0][0]
    assert inputs_after_a_snapshot(node, fork) == INPUTS[:3]
    for given in large(3), large(4):
        node.do(WriteJournal([JournalItem(*held, "e", BEGUN, repeatable=True, input=given)]))
    node.do(WriteJournal([JournalItem(*held, "e", DONE, duration_ms=7)]))
    node.do(SealJournals((serial_of(held[0]),)))
    assert inputs_after_a_snapshot(node, held[0]) == [*INPUTS, large(4)]
    node.do(DeleteQueue("q", True, 10))
    check_state(node.restored().state)
    node.apply()
    state = node.machine.state
    assert (state.task_tables.input_sizes.total, state.ctx.refs.count) == (0, 0)


def test_inputs_have_their_own_limit() -> None:
    limits = replace(LIMITS, max_journal_bytes=2_020, max_journal_input_bytes=1_000)
    node = Node(limits, level=9)
    assert inputs_after_a_snapshot(node, with_inputs(node)[0]) == [*INPUTS[:3], NO_SPACE]
    assert LIMITS.max_step_input_bytes == MAX_STORED_BYTES


def test_observed_calls_leave_the_limits_to_steps() -> None:
    node = Node(replace(LIMITS, max_journal_entries=2), level=9)
    observed = [f"model{HINT_MARK}{hint}" for hint in (OBSERVED_HINT, OBSERVED_FAILURE_HINT)]
    held, keys = node.claimed(b"p"), [*observed, "c", "d", "e"]
    written = node.do(WriteJournal([JournalItem(*held, key, STEP) for key in keys])).items
    assert [one.number for one in written] == [1, 2, 3, 4, 0]


def input_bytes(limit: str, enough: int) -> None:
    """A case of `test_limits`."""
    for size, last in (enough, INPUTS[3]), (enough - 1, NO_SPACE):
        node = Node(replace(LIMITS, **{limit: size}), level=9)
        assert inputs_after_a_snapshot(node, with_inputs(node)[0]) == [*INPUTS[:3], last]


def test_level_8_ignores_them() -> None:
    node = Node(level=8)
    assert inputs_after_a_snapshot(node, with_inputs(node)[0]) == [b""] * 4


def test_a_wrong_total_is_found() -> None:
    node = Node(level=9)
    with_inputs(node)
    node.machine.state.task_tables.input_sizes.by_namespace.put("team", 1)
    with pytest.raises(InvariantViolation, match="bytes of inputs"):
        check_state(node.machine.state)


def test_the_packed_form_never_changes() -> None:
    ref = ref_of(b"x")
    entries, inputs = [(key, 1, b"", 7, 1, "w", 0, "", "") for key in "ab"], [(b"{}", 5), (ref, 6)]
    body = b'\0\0\x01\x0f\x01a[7,1,"w","",""]\0\0\x01\0\x01b\x05\x03{}\x06\0'
    row = (9, 3, 2, 100, b'[[1,null,""]]', body, ref, 1, 3)
    assert packing.encode_packed(9, packing.pack(entries, 100, inputs)) == row
    assert packing.unpack_all(packing.decode_packed(row)[1]) == (entries, inputs, {})
