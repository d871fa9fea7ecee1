"""What the WAL makes of torn tails, flipped bits, and missing files."""

from __future__ import annotations

import pytest

from chaos.sim.disk import SimDisk
from coord.storage.wal import StorageDamagedError, StorageUnusableError, WriteAheadLog
from coord.storage.wal.format import (
    RECORD_HEADER_BYTES,
    SEGMENT_HEADER_BYTES,
    RecordKind,
    decode_segment_header,
    encode_record_header,
)
from tests.support.wal import (
    DIRECTORY,
    entries,
    open_wal,
    outcome,
    recovered,
    segments,
)


def written(count: int, *, each_synced: bool = True, size: int = 20) -> SimDisk:
    """A disk with a WAL of `count` entries in one segment."""
    disk = SimDisk()
    wal = open_wal(disk)
    for entry in entries(1, count, size=size):
        wal.append([entry])
        if each_synced:
            wal.sync()
    wal.sync()
    wal.close()
    return disk


def test_append_and_reopen() -> None:
    disk = SimDisk()
    wal = open_wal(disk)
    wal.append(entries(1, 3))
    wal.append([(b"", 4, 2)])
    wal.sync()
    wal.close()
    wal = open_wal(disk)
    assert wal.recovered == [*entries(1, 3), (b"", 4, 2)]
    assert wal.next_index == 5
    report = wal.recovery
    assert (report.entries, report.first_index, report.last_index) == (4, 1, 4)
    assert report.torn_bytes == 0
    assert report.size_bytes == wal.size_bytes == disk.size(segments(disk)[0])
    assert wal.take_recovered() == [*entries(1, 3), (b"", 4, 2)]
    assert wal.recovered == []


def test_truncate_and_continue() -> None:
    disk = SimDisk()
    wal = open_wal(disk)
    wal.append(entries(1, 10))
    wal.truncate_from(7)
    wal.append(entries(7, 2, term=2))
    wal.truncate_from(20)  # nothing there
    wal.sync()
    assert recovered(disk.clone()) == [*entries(1, 6), *entries(7, 2, term=2)]
    wal.truncate_from(1)
    wal.append(entries(1, 1, term=3))
    wal.sync()
    assert recovered(disk.clone()) == entries(1, 1, term=3)


def test_the_log_may_begin_anywhere_once() -> None:
    disk = SimDisk()
    wal = open_wal(disk)
    wal.append(entries(100, 2))
    with pytest.raises(ValueError, match="does not continue"):
        wal.append(entries(103, 1))
    with pytest.raises(ValueError, match="does not continue"):
        wal.append([*entries(102, 1), *entries(104, 1)])
    wal.append(entries(102, 1))
    wal.sync()
    assert recovered(disk) == entries(100, 3)


def test_indexes_begin_at_one() -> None:
    wal = open_wal(SimDisk())
    with pytest.raises(ValueError, match="start at 1"):
        wal.append(entries(0, 1))
    with pytest.raises(ValueError, match="index 0"):
        wal.truncate_from(0)


@pytest.mark.slow
@pytest.mark.parametrize("room", [0, 700])
@pytest.mark.parametrize("last", ["entry", "truncate", "large"])
def test_every_truncation_recovers_a_prefix(last: str, room: int) -> None:
    """`room`: zeros that stand behind, where the rest was never written."""
    disk = written(4)
    ends = [SEGMENT_HEADER_BYTES + n * (RECORD_HEADER_BYTES + 20) for n in range(5)]
    states = [entries(1, n) for n in range(5)]
    wal = open_wal(disk)
    if last == "truncate":
        wal.truncate_from(2)
        states.append(entries(1, 1))
    else:
        more = entries(5, 1, size=1500 if last == "large" else 20)
        wal.append(more)
        states.append(entries(1, 4) + more)
    wal.sync()
    (path,) = segments(disk)
    data = disk.get(path)
    ends.append(len(data))
    for cut in range(SEGMENT_HEADER_BYTES, len(data) + 1):
        copy = disk.clone()
        copy.put(path, data[:cut] + bytes(room))
        survivors = max(n for n, end in enumerate(ends) if end <= cut)
        torn = data[ends[survivors] : cut].rstrip(b"\0")
        wal = open_wal(copy)
        assert wal.recovered == states[survivors], cut
        assert wal.recovery.torn_bytes == len(torn)
        assert copy.size(path) == ends[survivors]
        assert recovered(copy) == states[survivors]


def test_every_truncated_segment_header_is_damage() -> None:
    disk = written(1)
    (path,) = segments(disk)
    data = disk.get(path)
    for cut in range(SEGMENT_HEADER_BYTES):
        disk.put(path, data[:cut])
        assert outcome(disk) == "damaged"


@pytest.mark.slow
@pytest.mark.parametrize("room", [0, 700])
@pytest.mark.parametrize("kind", ["entry", "truncate", "zeros"])
def test_every_bit_flip_of_the_last_record_recovers_to_before_it(kind: str, room: int) -> None:
    disk = written(3)
    before = disk.size(segments(disk)[0])
    wal = open_wal(disk)
    if kind == "truncate":
        wal.truncate_from(2)
    else:
        wal.append([(b"\x00" * 30 if kind == "zeros" else b"hello world", 4, 1)])
    wal.sync()
    (path,) = segments(disk)
    data = disk.get(path)
    for bit in range(before * 8, len(data) * 8):
        copy = disk.clone()
        copy.put(path, data + bytes(room))
        copy.flip_bit(path, bit)
        wal = open_wal(copy)
        assert wal.recovered == entries(1, 3), bit
        assert wal.recovery.torn_offset == before
        wal.append(entries(4, 1, term=9))
        wal.sync()
        assert recovered(copy) == [*entries(1, 3), *entries(4, 1, term=9)]


@pytest.mark.slow
@pytest.mark.parametrize("room", [0, 700])
@pytest.mark.parametrize("each_synced", [True, False])
def test_every_bit_flip_before_the_last_record_is_damage(each_synced: bool, room: int) -> None:
    disk = written(3, each_synced=each_synced)
    (path,) = segments(disk)
    data = disk.get(path)
    last = len(data) - RECORD_HEADER_BYTES - 20
    for bit in range(last * 8):
        disk.put(path, data + bytes(room))
        disk.flip_bit(path, bit)
        with pytest.raises(StorageDamagedError) as caught:
            recovered(disk)
        assert caught.value.path == path
        assert "data directory away" in str(caught.value)
        assert 0 <= caught.value.offset <= bit // 8


def test_a_lost_sector_in_the_unsynced_tail_is_cut() -> None:
    disk = written(2)
    wal = open_wal(disk)
    start = wal.size_bytes
    wal.append([*entries(3, 1, size=2000), *entries(4, 1)])
    wal.sync()
    (path,) = segments(disk)
    data = bytearray(disk.get(path))
    data[start + 512 - start % 512 :][:512] = bytes(512)
    sector = start + 512 - start % 512
    data[sector : sector + 512] = bytes(512)
    copy = disk.clone()
    copy.put(path, bytes(data))
    assert recovered(copy) == entries(1, 2)
    # The same loss where a later record says that it had been synced is damage.
    wal.append(entries(5, 1))
    wal.sync()
    disk.put(path, bytes(data) + disk.get(path)[len(data) :])
    assert outcome(disk) == "damaged"


def test_room_behind_the_records_is_no_torn_tail() -> None:
    disk = written(2)
    (path,) = segments(disk)
    whole = disk.get(path)
    disk.put(path, whole + bytes(5000))
    wal = open_wal(disk)
    assert wal.recovered == entries(1, 2)
    assert wal.recovery.torn_bytes == 0
    assert disk.get(path) == whole
    disk.put(path, whole + bytes(5000))
    disk.free_bytes = 10  # so that there is no room for a copy
    open_wal(disk).close()
    assert disk.get(path) == whole


def test_a_start_does_not_copy_a_segment_whose_seal_is_known_to_be_durable() -> None:
    disk = SimDisk()
    wal = open_wal(disk, 600)
    for entry in entries(1, 10):
        wal.append([entry])
    wal.sync()
    _, active = segments(disk)
    synced: set[str] = set()
    disk.fault = lambda operation, path: synced.add(path) if operation == "fdatasync" else None
    open_wal(disk, 600).close()
    assert {path.removesuffix(".tmp") for path in synced if ".wal" in path} == {active}


def test_room_is_reserved_ahead_and_given_back_by_a_seal() -> None:
    disk = SimDisk()
    wal = open_wal(disk, 600, reserve_bytes=300)
    calls: list[str] = []
    disk.fault = lambda operation, path: calls.append(operation)
    for entry in entries(1, 4):
        wal.append([entry])
        wal.sync()
    assert calls.count("reserve") == 1
    (path,) = segments(disk)
    assert disk.size(path) == SEGMENT_HEADER_BYTES + RECORD_HEADER_BYTES + 20 + 300
    assert recovered(disk.clone()) == entries(1, 4)
    wal.append(entries(5, 6))
    first, _ = segments(disk)
    assert disk.durable(first) == disk.get(first).rstrip(b"\0")
    wal.sync()
    for room in (0, 100):
        copy = disk.clone()  # the system may have lost the cut behind a seal, but not the seal
        copy.put(first, disk.get(first) + bytes(room))
        assert recovered(copy, 600) == entries(1, 10)
    disk.put(first, disk.get(first) + bytes(100) + b"x")
    assert outcome(disk, 600) == "damaged"


def test_zeros_in_front_of_what_is_durable_are_damage() -> None:
    disk = written(6)
    (path,) = segments(disk)
    data = disk.get(path)
    step = RECORD_HEADER_BYTES + 20
    for first in range(5):
        start = SEGMENT_HEADER_BYTES + first * step
        disk.put(path, data[:start] + bytes(step) + data[start + step :] + bytes(700))
        assert outcome(disk) == "damaged", first


def test_a_forged_record_inside_a_command_is_no_evidence_of_damage() -> None:
    disk = written(1)
    (path,) = segments(disk)
    header = decode_segment_header(disk.get(path))
    assert header is not None
    forged = encode_record_header(RecordKind.ENTRY, 9, 8, 9, 1, b"", header.crc)
    wal = open_wal(disk)
    wal.append([(forged * 3, 2, 1)])
    wal.append([(forged * 3, 3, 1)])
    wal.sync()
    disk.put(path, disk.get(path)[:-1])
    assert recovered(disk) == [*entries(1, 1), (forged * 3, 2, 1)]


def test_records_of_another_segment_are_not_taken() -> None:
    disk = SimDisk()
    wal = open_wal(disk, 200)
    wal.append(entries(1, 2))
    wal.append(entries(3, 2))
    wal.sync()
    first, second = segments(disk)
    disk.put(second, disk.get(second)[:SEGMENT_HEADER_BYTES] + disk.get(first)[48:])
    assert outcome(disk, 200) == entries(1, 2)


def rolled(count: int = 12, segment_bytes: int = 250) -> SimDisk:
    """A disk with a WAL over several segments."""
    disk = SimDisk()
    wal = open_wal(disk, segment_bytes)
    for entry in entries(1, count):
        wal.append([entry])
        wal.sync()
    wal.close()
    assert len(segments(disk)) >= 4
    return disk


def test_segments_roll_over() -> None:
    disk = rolled()
    assert recovered(disk, 250) == entries(1, 12)
    wal = open_wal(disk, 250)
    assert wal.recovery.segments == len(segments(disk)) == wal.segment_count


def test_a_batch_larger_than_a_segment_gets_one_of_its_own() -> None:
    disk = SimDisk()
    wal = open_wal(disk, 250)
    wal.append(entries(1, 1))
    wal.append(entries(2, 50))
    wal.append(entries(52, 1))
    wal.sync()
    assert len(segments(disk)) == 3
    assert recovered(disk, 250) == entries(1, 52)


@pytest.mark.parametrize("position", range(1, 4))
def test_a_missing_segment_is_damage(position: int) -> None:
    disk = rolled()
    names = segments(disk)
    missing = names[-1] if position == 3 else names[position]
    disk.remove(missing)
    with pytest.raises(StorageDamagedError, match="missing") as caught:
        recovered(disk, 250)
    assert caught.value.path == missing


@pytest.mark.slow
def test_every_bit_flip_in_a_sealed_segment_is_damage() -> None:
    disk = rolled()
    path = segments(disk)[1]
    data = disk.get(path)
    for bit in range(len(data) * 8):
        disk.put(path, data)
        disk.flip_bit(path, bit)
        assert outcome(disk, 250) == "damaged", bit


def test_every_truncation_of_a_sealed_segment_is_damage() -> None:
    disk = rolled()
    path = segments(disk)[1]
    data = disk.get(path)
    for cut in range(len(data)):
        disk.put(path, data[:cut])
        assert outcome(disk, 250) == "damaged", cut
    disk.put(path, data + b"x")
    assert outcome(disk, 250) == "damaged"


def test_another_format_version_is_refused_with_advice() -> None:
    import struct
    from zlib import crc32

    disk = written(1)
    (path,) = segments(disk)
    data = bytearray(disk.get(path))
    struct.pack_into("<H", data, 8, 2)
    struct.pack_into("<I", data, 44, crc32(data[:44]))
    disk.put(path, bytes(data))
    with pytest.raises(StorageDamagedError, match=r"journal format 2.*newer"):
        recovered(disk)


def test_an_unreadable_segment_is_no_damage() -> None:
    disk = written(1)

    def fail(path: str) -> bytes:
        raise OSError(5, "Input/output error")

    disk.read_all = fail  # type: ignore[method-assign]
    with pytest.raises(StorageUnusableError, match="cannot read") as caught:
        recovered(disk)
    assert "away" not in str(caught.value)


def test_a_wal_that_must_exist() -> None:
    with pytest.raises(StorageDamagedError, match="missing"):
        WriteAheadLog.open(SimDisk(), DIRECTORY, must_exist=True)
    disk = written(1)
    assert WriteAheadLog.open(disk, DIRECTORY, must_exist=True).recovered == entries(1, 1)


def test_opening_syncs_what_only_a_killed_process_had_written() -> None:
    disk = SimDisk()
    wal = open_wal(disk)
    wal.append(entries(1, 2))  # no sync; the process is killed, the machine is not
    open_wal(disk).close()
    assert recovered(disk.clone()) == entries(1, 2)
