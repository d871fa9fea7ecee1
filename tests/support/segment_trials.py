"""A workload for the segment store on a simulated disk, and a ledger of what it has promised."""

from __future__ import annotations

import errno
from collections.abc import Callable, Iterator
from functools import partial
from random import Random

from chaos.sim.disk import SimDisk, SimulatedCrash
from coord.storage.values.segments.store import SegmentStore
from coord.storage.wal import DiskFullError, SyncFailedError
from tests.support.value_machine import key_of

PATH = "/node/values"
SEGMENT_BYTES = 4_000
FAULTS = ("power cut", "kill", "failed call", "full disk")


def value(number: int, size: int = 0) -> bytes:
    return (b"<%d>" % number * 1_000)[: size or 40 + number * 37 % 500]


def values(numbers: range, size: int = 0) -> dict[bytes, bytes]:
    return {key_of(one): one for one in (value(number, size) for number in numbers)}


def settle(store: SegmentStore, spare_bytes: int = 0) -> None:
    while store.maintain(spare_bytes, complete=True):
        pass


class Trial:
    """One run of the workload. A key that is neither `kept` nor `deleted` was being changed."""

    def __init__(self, seed: int) -> None:
        self.disk = SimDisk()
        self._rng = Random(seed)
        self._luck = Random(seed)
        self.store = self._open()
        self._all: dict[bytes, bytes] = {}
        self.kept: set[bytes] = set()
        self.deleted: set[bytes] = set()
        self.erased: set[bytes] = set()

    def run(self, fault: str = "", at: int = 0) -> bool:
        """Run the workload with a fault at the file operation `at`. Return whether it struck."""
        self._luck = Random(at)
        has_struck = False
        if fault in ("power cut", "kill"):
            self.disk.crash_after(at)
        elif fault:
            self.disk.fault = partial(self._fail, fault, at)
        for step in self._steps():
            try:
                step()
            except DiskFullError:
                self.disk.free_bytes = None
                self._check(self.store)
            except SimulatedCrash, SyncFailedError:
                has_struck = True
                self._recover(fault)
            self.disk.free_bytes = None
        has_struck |= self.disk.changes > at
        self.disk.fault = None
        self._recover("power cut")
        return has_struck

    def _fail(self, fault: str, at: int, operation: str, path: str) -> OSError | None:
        if self.disk.changes != at + 1:
            return None
        if fault == "full disk":
            self.disk.free_bytes = self._luck.choice((0, 60, 700))
            return None
        return OSError(errno.EIO, "I/O error")

    def _open(self) -> SegmentStore:
        return SegmentStore(self.disk, PATH, segment_bytes=SEGMENT_BYTES)

    def _steps(self) -> Iterator[Callable[[], object]]:
        for turn in range(8):
            yield partial(self._write, values(range(turn * 9, turn * 9 + 9)))
            # Some values are written again, as by a repair, and some return after their deletion.
            again = self._rng.sample(list(self._all), 2)
            yield partial(self._write, {key: self._all[key] for key in again})
            older = list(self._all)[: turn * 8]
            yield partial(self._delete, [key for key in older if self._rng.random() < 0.45])
            if turn % 3 == 2:
                yield self._wipe
            elif turn == 4:
                yield partial(self._recover, "kill")
            else:
                yield lambda: settle(self.store, 1)

    def _write(self, batch: dict[bytes, bytes]) -> None:
        self._all |= batch
        self.deleted -= batch.keys()
        self.erased -= batch.keys()
        self.store.write(batch)
        self.kept |= batch.keys()

    def _delete(self, keys: list[bytes]) -> None:
        present = [key for key in keys if key in self.store]
        self.kept -= set(keys)
        self.store.delete(keys)
        if self.disk.free_bytes is None:
            self.deleted |= set(present)

    def _wipe(self) -> None:
        while self.store.rewrite():
            pass
        self.erased |= self.deleted

    def _recover(self, fault: str) -> None:
        """Restart. What the store lists then is never written again, so it has to be durable."""
        if fault == "power cut":
            self.disk.crash(self._luck)
        elif fault != "kill" or self.disk.crashed:
            self.disk.revive()
        self.store = self._open()
        self._check(self.store)
        self.kept = set(self.store.keys())
        self._check(SegmentStore(self.disk.clone(), PATH))

    def _check(self, store: SegmentStore) -> None:
        listed = list(store.keys())
        assert self.kept <= set(listed), "a value was lost"
        assert store.read(listed) == [self._all[key] for key in listed], "a value is unreadable"
        assert not self.deleted.intersection(listed), "a deleted value came back"
        files = b"".join(map(store._fs.read_all, store._fs.paths()))  # type: ignore[attr-defined]
        traces = [trace for key in self.erased for trace in (key, self._all[key][:12])]
        assert not any(trace in files for trace in traces), "an erased value left a trace"


def at_every_operation(fault: str, seed: int, stride: int = 1) -> int:
    """Run a trial for each file operation of the workload, and return their number."""
    at = 0
    while Trial(seed).run(fault, at):
        at += stride
    return at
