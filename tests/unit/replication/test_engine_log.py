"""The engine's log: order of operations, what counts as synced, what it refuses."""

from __future__ import annotations

import pytest

from coord.replication.engine.log import EngineLog
from coord.replication.errors import InvariantError
from coord.replication.membership import membership
from coord.replication.storage.writes import (
    AppendEntry,
    DropBefore,
    ResetLog,
    StoreVote,
    TruncateFrom,
    WriteOp,
)
from tests.support.replication import members_of

FIRST = membership(0, members_of("n1"))


def make(*terms: int) -> tuple[EngineLog, list[tuple[int, WriteOp]]]:
    written: list[tuple[int, WriteOp]] = []
    entries = [(b"\x00x", i + 1, term) for i, term in enumerate(terms)]
    log = EngineLog(entries, 0, None, 1, lambda s, op: written.append((s, op)), FIRST)
    return log, written


def test_every_change_is_written_in_order() -> None:
    log, written = make(0)
    log.add(b"\x00a", 2, 1)
    log.setCurrentTerm(2, "n2")
    log.deleteEntriesFrom(1)
    log.add(b"\x00b", 2, 2)
    log.add(b"\x00c", 3, 2)
    log.drop_before(2)
    log.reset_to((b"\x01", 9, 3), FIRST)
    assert written == [
        (1, AppendEntry((b"\x00a", 2, 1))),
        (2, StoreVote(2, "n2")),
        (3, TruncateFrom(2)),
        (4, AppendEntry((b"\x00b", 2, 2))),
        (5, AppendEntry((b"\x00c", 3, 2))),
        (6, DropBefore(2)),
        (7, ResetLog((b"\x01", 9, 3))),
    ]
    assert log.write_sequence == 7


def test_synced_index_follows_the_log_and_not_what_was_cut() -> None:
    log, _ = make(0)
    for index in (2, 3, 4):
        log.add(b"\x00a", index, 1)
    assert log.synced_index == 1
    log.mark_synced(2)
    assert log.synced_index == 3
    log.deleteEntriesFrom(1)  # entries 2, 3 and 4
    assert log.synced_index == 1
    log.add(b"\x00b", 2, 2)
    log.mark_synced(3)  # the append of the entry 4 that is gone
    assert log.synced_index == 1
    log.mark_synced(4)
    assert log.synced_index == 1
    log.mark_synced(5)
    assert log.synced_index == 2


def test_a_reset_counts_as_synced_only_when_it_is() -> None:
    log, _ = make(0, 1, 1)
    log.reset_to((b"\x01", 9, 3), FIRST)
    assert log.synced_index == 0
    log.mark_synced(1)
    assert log.synced_index == 9


def test_batches_hold_at_least_one_entry_and_keep_their_size() -> None:
    log, _ = make(0, 1, 1, 1)
    assert [e[1] for e in log.batch_from(2, 1)] == [2]
    assert [e[1] for e in log.batch_from(2, 4)] == [2, 3]
    assert log.batch_from(5, 100) == []
    log.drop_before(3)
    assert log.batch_from(2, 100) == []


def test_what_must_not_happen_is_refused() -> None:
    log, _ = make(0, 2)
    with pytest.raises(InvariantError):
        log.add(b"x", 4, 2)
    with pytest.raises(InvariantError):
        log.add(b"x", 3, 1)
    with pytest.raises(InvariantError):
        log.deleteEntriesFrom(0)
    with pytest.raises(InvariantError):
        log.clear()
    log.committed_index = 2
    with pytest.raises(InvariantError):
        log.deleteEntriesFrom(1)
    log.setCurrentTerm(5, "n1")
    with pytest.raises(InvariantError):
        log.setCurrentTerm(5, "n2")
    with pytest.raises(InvariantError):
        log.setCurrentTerm(4, None)
