"""Sealed journals in the state machine."""

from __future__ import annotations

from itertools import product
from types import SimpleNamespace

import pytest

from coord.core.base.values import Refs, ref_of
from coord.core.cluster.commands import RaiseLevel
from coord.core.domains import state_size
from coord.core.growth import Growth
from coord.core.invariants import check_state
from coord.core.journal import packing
from coord.core.journal.commands import JournalItem, WriteJournal, Written
from coord.core.journal.queries import journal_of
from coord.core.journal.sealing import (
    ENTRIES_AT_ONCE,
    MAX_COMPLETED_ENTRIES,
    MAX_SEALED_ENTRIES,
    SealJournals,
)
from coord.core.journal.state import Entry, add_entry
from coord.core.machine import Machine
from coord.core.tasks.commands.reports import CompleteItem, CompleteTasks
from coord.core.tasks.records import serial_of
from coord.core.waits.commands import SignalTask, WaitTask
from coord.node.codec.snapshot import SnapshotEncoder, decode_snapshot
from coord.node.codec.values import each_ref
from tests.unit.core.test_references import BEGUN, DONE, STEP, Node, large


def with_steps(node: Node, *outcomes: bytes) -> tuple[tuple[str, int], int]:
    held = node.claimed(b"")
    items = [JournalItem(*held, f"s{at}", STEP, one) for at, one in enumerate(outcomes)]
    node.do(WriteJournal(items))
    return held, serial_of(held[0])


def test_the_packed_form_never_changes() -> None:
    ref = ref_of(b"x")
    entries = [
        ('é\0"', 1, b"\0a", 7, 1, "w", 1_000, "", ""),
        ("b:00112233445566ff\x1fhint", 3, ref, 7, 1, "w", 990, "", ""),
        ("c", 5, b"z", 0, 0, "", 990, "go", "{}"),
    ]
    patterns = rb'[[1,null,""],[3,"b:","\u001fhint"],[5,null,""]]'
    body = (
        b'\0\xd0\x0f\x04\x0f\x03\xc3\xa9\0"[7,1,"w","",""]\0a'
        b"\x01\x13\x08\0\0\x00\x11\x22\x33\x44\x55\x66\xff"
        b'\x02\0\x01\x12\x02c[0,0,"","go","{}"]z'
    )
    row = (9, 2, 3, 1_234, patterns, body, ref)
    assert packing.encode_packed(9, packing.pack(entries, 1_234)) == row
    assert packing.unpack(packing.decode_packed(row)[1]) == entries

    header = bytes.fromhex("0003 000004d2 0001 0000000000000001 00000000 0000")
    listed = Refs(ref.key + bytes.fromhex("00000001 8cdc1683"))
    opaque = packing.decode_packed((9, 4, patterns, header, listed, body))[1]
    assert packing.encode_packed(9, opaque) == (9, 4, patterns, header, listed, body)
    assert packing.unpack(opaque) == entries
    assert ascii(Refs(b"\0\xff")) == "Refs(00ff)"


def test_a_row_keeps_the_format_of_the_level_that_sealed_it() -> None:
    node, outcomes = Node(level=9), [large(at, 300) for at in range(40)]
    _, old = with_steps(node, *outcomes[:20])
    node.do(SealJournals((old,)))
    node.do(RaiseLevel(10))
    _, new = with_steps(node, *outcomes[20:])
    node.do(SealJournals((new,)))
    written, read = [], []
    chunks = iter(SnapshotEncoder(node.machine.freeze(), each_ref(written.append)).next_chunk, None)
    rows = [
        row
        for name, row in decode_snapshot(chunks, each_ref(read.append))
        if name == "sealed_journals"
    ]
    assert [(row[1], len(row)) for row in rows] == [(2, 26), (4, 6)]
    assert written == read == [ref_of(one) for one in outcomes]
    restored = node.restored()
    check_state(restored.state)
    assert restored.digest() == node.machine.digest()
    entries = journal_of(restored.state).entries.of(new)
    assert [node.read(one.outcome) for one in entries] == outcomes[20:]


@pytest.mark.parametrize(
    ("level", "length", "is_sealed"),
    [(9, 129, False), (10, MAX_COMPLETED_ENTRIES, True), (10, MAX_COMPLETED_ENTRIES + 1, False)],
)
def test_a_long_journal_is_sealed_once_its_task_has_completed(
    level: int, length: int, is_sealed: bool
) -> None:
    node = Node(level=level)
    held, serial = with_steps(node, *[b"%d" % at for at in range(length)])
    tables = journal_of(node.machine.state)
    entries = tables.entries.of(serial)
    node.do(SealJournals((serial,)))
    assert serial not in tables.storage.sealed
    node.do(CompleteTasks([CompleteItem(*held, b"")]))
    node.do(SealJournals((serial,)))
    assert (serial in tables.storage.sealed) == is_sealed
    assert tables.entries.of(serial) == entries


def test_a_snapshot_keeps_its_moment_while_journals_are_sealed_and_reopened() -> None:
    node = Node(level=10)
    outcomes = [large(at, 2_000) for at in range(4)]
    held, reopened = with_steps(node, *outcomes[:2])
    _, sealed_later = with_steps(node, *outcomes[2:])
    node.do(SealJournals((reopened,)))
    digest, marked = node.machine.digest(), []
    encoder = SnapshotEncoder(node.machine.freeze(), each_ref(marked.append))
    node.do(WriteJournal([JournalItem(*held, "more", STEP, large("more", 2_000))]))
    node.do(SealJournals((reopened, sealed_later)))
    restored = Machine.from_rows(decode_snapshot(iter(encoder.next_chunk, None)), node.limits)
    assert (restored.digest(), set(marked)) == (digest, set(map(ref_of, outcomes)))


def test_keys_that_resemble_digests_are_unchanged() -> None:
    digits = ["0" * 15, "0" * 16, "0" * 17, "A" * 16, "00 11 2233445566", "é" * 200, ""]
    keys = map("".join, product(("", ":", "f:", "\x1f:"), digits, ("", "\x1f", "\x1fa\x1f")))
    entries = [(key, 1, bytes(3 * n), n, 1, "w", (-2) ** n, "", "") for n, key in enumerate(keys)]
    assert packing.unpack(packing.pack(entries, 0)) == entries


def test_runs_of_one_handler_share_their_patterns_and_waits() -> None:
    node, serials = Node(level=9), []
    for run in range(2):
        held = node.claimed(b"")
        node.do(WriteJournal([JournalItem(*held, f"think:{run:016x}\x1fhint", STEP)]))
        node.do(WaitTask(*held, "wait", ("go",), None))
        serials.append(serial_of(held[0]))
    node.do(SealJournals(tuple(serials)))
    for state in node.machine.state, node.restored().state:
        first, second = journal_of(state).storage.sealed.values()
        assert first.patterns is second.patterns
        assert state.tasks[serials[0]].wait is state.tasks[serials[1]].wait


def test_a_journal_from_before_references_is_sealed_after_the_upgrade() -> None:
    node, outcomes = Node(level=7), [large(size, size) for size in (0, 199, 200, 5_000)]
    _, serial = with_steps(node, *outcomes)
    size = state_size(node.machine.state)
    node.do(RaiseLevel(9))
    node.do(SealJournals((serial, serial, 999)))
    restored = node.restored()
    check_state(restored.state)
    assert restored.digest() == node.machine.digest()
    assert [
        node.read(one.outcome) for one in journal_of(restored.state).entries.of(serial)
    ] == outcomes
    assert restored.state.ctx.refs.of_namespace("team") == (2, 5_200)
    assert state_size(restored.state) == state_size(node.machine.state) < size - 6_000


def test_repeats_leave_it_sealed_and_changes_reopen_it() -> None:
    node = Node(level=9)
    held, serial = with_steps(node, b"1")
    signal, end = SignalTask(held[0], "go", b"", "id"), JournalItem(*held, "e", DONE, b"paid")
    sealed = journal_of(node.machine.state).storage.sealed
    begin, wait = JournalItem(*held, "e", BEGUN), WaitTask(*held, "w", ("go",), None)
    for command, repeated in [
        (signal, (True, False)),
        (WriteJournal([begin]), ((Written(3, True),),)),
        (WriteJournal([end]), ((Written(3, True),),)),
        (wait, (4,)),
    ]:
        node.do(command)
        assert serial not in sealed
        node.do(SealJournals((serial,)))
        assert node.do(command) == repeated
        assert serial in sealed


def test_the_work_of_one_command_is_bounded() -> None:
    node, fitting = Node(level=9), ENTRIES_AT_ONCE // MAX_SEALED_ENTRIES
    lengths = [MAX_SEALED_ENTRIES + 1] + [MAX_SEALED_ENTRIES] * (fitting + 1)
    serials = [with_steps(node, *[b""] * length)[1] for length in lengths]
    node.do(SealJournals(tuple(serials)))
    assert list(journal_of(node.machine.state).storage.sealed) == serials[1:-1]


def test_a_user_is_charged_for_their_own_entries_whether_or_not_they_are_sealed() -> None:
    node = Node(level=9)
    _, serial = with_steps(node, large("before the alarm"))
    state, tables = node.machine.state, journal_of(node.machine.state)
    growth = Growth(state, 1 << 30)
    for user, size in ("ann", 2_000), ("bob", 3_000):
        state.ctx.caller = SimpleNamespace(user=user)
        add_entry(
            state.ctx, tables, state.tasks[serial], Entry(user, STEP, bytes(size), 0, 0, "", 0)
        )
        state.ctx.caller = None
        growth.update()
        node.do(SealJournals((serial,)))
        growth.update()
    assert growth.disk == {"ann": 2_000, "bob": 3_000}
    tables.storage.remove_sealed(serial)
    growth.update()
    assert growth.disk.total() == growth.memory.total() == 0
