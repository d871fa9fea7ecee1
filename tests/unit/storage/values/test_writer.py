"""The order in which a backlog of values reaches the store."""

from random import Random
from types import SimpleNamespace

import pytest

from coord.storage.values import writer as module
from coord.storage.values.writer import ValueLimits, Writer
from coord.storage.wal.errors import DiskFullError


class Disk:
    def __init__(self) -> None:
        self.stored, self.jobs = {}, []
        self.writer = Writer(ValueLimits(batch_bytes=4))
        self.writer.attach(SimpleNamespace(run=lambda *job: self.jobs.append(job)), pytest.fail)

    def finish(self, error: Exception | None = None) -> None:
        work, done = self.jobs.pop()
        done(error or work(SimpleNamespace(write=self.stored.update)))


@pytest.fixture
def disk(monkeypatch: pytest.MonkeyPatch) -> Disk:
    monkeypatch.setattr(module, "_BATCH_VALUES", 4)
    monkeypatch.setattr(module, "_BACKLOG_VALUES", 12)
    return Disk()


def test_a_backlog_is_written_in_key_order(disk: Disk) -> None:
    for key in b"zyxwlkjihgfedcba4321":
        disk.writer.add(bytes([key]), b"v")
    while disk.jobs:
        disk.finish()
    assert b"".join(disk.stored) == b"zyxwabcdefghijkl4321"


def test_a_sync_waits_for_all_earlier_values(disk: Disk) -> None:
    rng, outcomes = Random(0), []

    def sync() -> None:
        awaited = set(disk.writer.pending)
        disk.writer.sync(lambda error: error or outcomes.append(awaited <= disk.stored.keys()))

    for _ in range(3_000):
        disk.writer.add(rng.randbytes(8), b"v")
        if rng.random() < 0.05:
            sync()
        if disk.jobs and rng.random() < 0.33:
            disk.finish(DiskFullError("values") if rng.random() < 0.02 else None)
    assert len(outcomes) > 50
    assert all(outcomes)
