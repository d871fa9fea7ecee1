"""Copies of a sealed run, written directly into the data directory of a stopped single node.

Each has its own arguments, outcomes and times, and a real handler can resume it."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass, replace
from itertools import chain, islice
from pathlib import Path

from bench.scenarios.concurrency.waiting_fill import outcome_of, run_payload
from coord.core.base.values import PLAIN, Ref, ref_of
from coord.core.journal.packing import Fields, Opaque, encode_packed, pack, unpack
from coord.core.journal.queries import journal_of
from coord.core.state import State
from coord.core.tasks.records import encode_task, serial_of, task_id_of
from coord.node.codec.snapshot import NamedRow, SnapshotEncoder
from coord.node.recovery.stopped import StoppedNode, open_stopped
from coord.storage.values.segments.store import SegmentStore
from coord.storage.wal import SnapshotMeta, SnapshotStore
from coord.storage.wal.filesystem import OsFileSystem

_REVISIONS = 13  # of a run: its submit, claim, steps and wait
_STEP_MS = 1_000
_VALUES_AT_ONCE = 50_000


def copy_run(directory: Path, task_id: str, numbers: range, sizes: Sequence[int]) -> list[str]:
    """Add a copy for each number, and return the IDs of every 50th."""
    with open_stopped(directory) as node:
        values = _values_of(node)
        node.close_values()
        state = node.machine.state
        copies = _Copies(state, serial_of(task_id), numbers, sizes)
        view = node.machine.freeze()
        existing = chain.from_iterable(iter(lambda: view.next_rows(1_000), None))
        meta = SnapshotMeta(node.index, node.term, node.index - 1, node.term, b"", state.wall_ms)
        snapshot = SnapshotStore(OsFileSystem(), str(directory / "snapshots")).begin(meta)
        with closing(SegmentStore(OsFileSystem(), str(directory / "values"))) as store:
            store.write(values)
            rows = _Rows(chain(existing, copies.tasks(), copies.journals(store)))
            for chunk in iter(SnapshotEncoder(rows).next_chunk, None):
                snapshot.write(chunk)
        snapshot.commit()
    return [task_id_of(one) for one in copies.serials[::50]]


def _values_of(node: StoppedNode) -> dict[bytes, bytes]:
    """Return the outcomes in all journals. Some are only in the log that the snapshot replaces."""
    entries = journal_of(node.machine.state).entries.values()
    keys = [one.outcome.key for one in entries if isinstance(one.outcome, Ref)]
    return {key: one for key, one in zip(keys, node.read_values(keys), strict=True) if one}


class _Copies:
    """Reserves revisions and a millisecond of cluster time for each copy, and generates rows."""

    def __init__(self, state: State, serial: int, numbers: range, sizes: Sequence[int]) -> None:
        self._numbers, self._sizes = numbers, sizes
        self._task = state.tasks[serial]
        self._entries = unpack(journal_of(state).storage.sealed[serial])
        first = state.revision + 1
        self.serials = range(first, first + len(numbers) * _REVISIONS, _REVISIONS)
        state.ctx.revision = self.serials.stop
        state.ctx.now_ms += len(numbers)
        state.task_tables.queues.edit(self._task.queue).submitted_total += len(numbers)

    def tasks(self) -> Iterator[NamedRow]:
        task = replace(self._task)
        for number, serial in zip(self._numbers, self.serials, strict=True):
            task.serial, task.token, task.mod_revision = serial, serial + 1, serial + _REVISIONS - 1
            task.payload = run_payload(str(number), self._sizes)
            task.submitted_ms += 1
            task.since_ms += 1
            task.submitted_wall_ms -= 1
            if (last := task.last_attempt) is not None:
                task.last_attempt = last._replace(ended_wall_ms=last.ended_wall_ms - 1)
            yield "tasks", encode_task(serial, task)

    def journals(self, store: SegmentStore) -> Iterator[NamedRow]:
        values: dict[bytes, bytes] = {}
        for number, serial in zip(self._numbers, self.serials, strict=True):
            entries: list[Fields] = []
            for step, (key, state, _, _, attempt, worker, at_ms, _, _) in enumerate(self._entries):
                outcome = outcome_of(str(number), step, self._sizes)
                ref = ref_of(outcome)
                values[ref.key] = PLAIN + outcome
                wall_ms = at_ms + step * _STEP_MS
                entries.append((key, state, ref, serial + 1, attempt, worker, wall_ms, "", ""))
            packed = pack(entries, self._task.journal_size)
            yield "sealed_journals", encode_packed(serial, Opaque(packed.patterns, packed.data))
            if len(values) >= _VALUES_AT_ONCE or serial == self.serials[-1]:
                store.write(values)
                values.clear()


@dataclass
class _Rows:
    rows: Iterator[NamedRow]

    def next_rows(self, max_rows: int) -> list[NamedRow] | None:
        return list(islice(self.rows, max_rows)) or None

    def close(self) -> None:
        """Do nothing, because the rows hold no resources."""
