"""Entries are read again from the WAL, whatever was truncated or dropped in between."""

from random import Random

import pytest

from chaos.sim.disk import SimDisk
from coord.storage.wal import Entry, WriteAheadLog, positions


@pytest.mark.parametrize("seed", range(4))
def test_reads_return_the_present_log(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(positions, "SPAN_BYTES", 500)
    rng, disk = Random(seed), SimDisk()
    wal = WriteAheadLog.open(disk, "/wal", 2_000)
    log: list[Entry] = []
    first = 1
    for term in range(1, 60):
        if len(log) > first and rng.random() < 0.3:
            del log[rng.randrange(max(first, len(log) - 6), len(log)) :]
            wal.truncate_from(len(log) + 1)
        new = [(rng.randbytes(rng.randrange(1, 200)), len(log) + n, term) for n in (1, 2, 3)]
        wal.append(new)
        wal.sync()
        log += new
        if rng.random() < 0.1:
            first = max(first, len(log) - 20)
            wal.drop_before(first)
        if rng.random() < 0.1:
            wal.close()
            wal = WriteAheadLog.open(disk, "/wal", 2_000)
        index = rng.randint(first, len(log))
        assert wal.read(index, 1 << 20) == log[index - 1 :]
        assert wal.read(index, 1) == [log[index - 1]]


def test_a_read_stops_before_a_damaged_entry() -> None:
    disk = SimDisk()
    wal = WriteAheadLog.open(disk, "/wal")
    wal.append([(b"one", 1, 1), (b"two", 2, 1), (b"three", 3, 1)])
    disk.put(wal.active_path, disk.get(wal.active_path).replace(b"two", b"owt"))
    assert (wal.read(1, 100), wal.read(2, 100)) == ([(b"one", 1, 1)], [])
