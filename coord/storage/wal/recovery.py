"""The recovery of a WAL: it reads the entries back from a WAL directory, and decides what a
bad byte means.

A crash can leave temporary files, segments below one that starts anew, an empty segment after an
unsealed one, and a torn tail. Recovery repairs all of these. Zeros up to the end of a segment are
reserved room that was not used. Everything else is damage.

A bad record is a torn tail if no valid record follows it. If valid records follow, it is a torn
tail only under two conditions: none of them was written after the bad record had been synced, and a
lost sector (all zeros) shows that the system had not yet written all of the bad record. Otherwise,
durable bytes have changed.
"""

from __future__ import annotations

import itertools
import posixpath
import re
from collections.abc import Callable, Iterator
from dataclasses import field, replace

from coord.common.records import dataclass
from coord.storage.wal.errors import StorageDamagedError
from coord.storage.wal.filesystem import FileSystem
from coord.storage.wal.format import (
    RECORD_MAGIC,
    SEGMENT_HEADER_BYTES,
    Record,
    RecordKind,
    SegmentHeader,
    UnknownFormatError,
    decode_record,
    decode_segment_header,
    record_end,
)
from coord.storage.wal.io import (
    TEMPORARY_SUFFIX,
    file_size,
    list_directory,
    put_back,
    read_file,
    read_part,
    rewrite,
    storage_error,
    sync_directory,
)
from coord.storage.wal.positions import Positions

Entry = tuple[bytes, int, int]  # command, index, term
Keep = Callable[[bytes], bytes]
"""A function that returns what to keep in memory for a recovered command."""

SECTOR_BYTES = 512
UPGRADE_ADVICE = "run the version that wrote it, or a newer one"
_SEGMENT_NAME = re.compile(r"(\d{20})\.wal")


@dataclass(slots=True)
class Segment:
    """A segment file. All bytes below `size` are complete records.

    `max_index` is at least as high as every index in its records."""

    header: SegmentHeader
    path: str
    size: int
    max_index: int = 0
    sealed: bool = False

    @property
    def has_records(self) -> bool:
        return self.size > SEGMENT_HEADER_BYTES


@dataclass(frozen=True, slots=True)
class RecoveryReport:
    """The findings at opening.

    `torn_bytes` > 0: an unfinished write at the end was cut off at `torn_offset` of `torn_path`. It
    had nothing that had been synced."""

    entries: int = 0
    first_index: int = 0  # 0: no entries
    last_index: int = 0
    segments: int = 0
    size_bytes: int = 0
    torn_path: str = ""
    torn_offset: int = 0
    torn_bytes: int = 0
    removed_files: tuple[str, ...] = ()


@dataclass(slots=True)
class Recovered:
    """The present state of the WAL. The last of `segments` is the active one. Without segments,
    the WAL is new."""

    segments: list[Segment] = field(default_factory=list)
    entries: list[Entry] = field(default_factory=list)
    sequence: int = 0  # of the last record
    next_index: int = 0  # index of the next entry; 0: any
    report: RecoveryReport = field(default_factory=RecoveryReport)
    positions: Positions = field(default_factory=Positions)
    keep: Keep = bytes


def segment_path(directory: str, number: int) -> str:
    return f"{directory}/{number:020d}.wal"


def recover(fs: FileSystem, directory: str, stopped_at: int = 0, keep: Keep = bytes) -> Recovered:
    """Read the WAL, and repair what a crash left unfinished.

    `stopped_at` is the number of the last record at a clean stop, or 0 if there was none. Raises
    StorageDamagedError."""
    state = Recovered(keep=keep)
    put_back(fs, directory)
    removed = _remove_temporaries(fs, directory)
    segments, leftovers = _live_segments(_read_headers(fs, directory))
    removed += _remove(fs, directory, [segment.path for segment in leftovers])
    for position, segment in enumerate(segments):
        following = segments[position + 1 :]
        _replay_segment(fs, state, segment, following)
        if following and not segment.sealed:
            removed += _remove(fs, directory, [following[0].path])
            break
    _check_end(directory, state, stopped_at)
    _finish(fs, state)
    sync_directory(fs, directory)  # a killed process may have left names that are not durable
    state.report = replace(
        state.report,
        entries=len(state.entries),
        first_index=state.entries[0][1] if state.entries else 0,
        last_index=state.entries[-1][1] if state.entries else 0,
        segments=len(state.segments),
        size_bytes=sum(segment.size for segment in state.segments),
        removed_files=tuple(posixpath.basename(path) for path in removed),
    )
    return state


def _remove_temporaries(fs: FileSystem, directory: str) -> list[str]:
    names = [name for name in list_directory(fs, directory) if name.endswith(TEMPORARY_SUFFIX)]
    return _remove(fs, directory, [f"{directory}/{name}" for name in names])


def _remove(fs: FileSystem, directory: str, paths: list[str]) -> list[str]:
    for path in paths:
        try:
            fs.remove(path)
        except OSError as error:
            raise storage_error(path, "remove", error) from error
    if paths:
        sync_directory(fs, directory)
    return paths


def _read_headers(fs: FileSystem, directory: str) -> list[Segment]:
    segments = []
    for name in list_directory(fs, directory):
        match = _SEGMENT_NAME.fullmatch(name)
        if match is None:
            continue
        path = f"{directory}/{name}"
        size = file_size(fs, path)
        try:
            header = decode_segment_header(read_part(fs, path, 0, SEGMENT_HEADER_BYTES))
        except UnknownFormatError as error:
            raise StorageDamagedError(path, 0, str(error), UPGRADE_ADVICE) from error
        if header is None or header.number != int(match[1]):
            raise StorageDamagedError(path, 0, "the segment header is corrupt")
        segments.append(Segment(header, path, size))
    return segments


def _live_segments(segments: list[Segment]) -> tuple[list[Segment], list[Segment]]:
    """Return the segments in use, which have contiguous numbers, and those that an interrupted
    reset left behind."""
    start = 0
    for position, segment in enumerate(segments):
        if segment.header.starts_anew:
            start = position
    live = segments[start:]
    for before, after in itertools.pairwise(live):
        if after.header.number != before.header.number + 1:
            missing = segment_path(posixpath.dirname(after.path), before.header.number + 1)
            raise StorageDamagedError(missing, -1, "a segment of the journal is missing")
    return live, segments[:start]


def _replay_segment(
    fs: FileSystem, state: Recovered, segment: Segment, following: list[Segment]
) -> None:
    """Add the records of one segment to the state. A torn tail is reported, but not cut off yet."""
    header, path = segment.header, segment.path
    if not state.segments:
        state.sequence, state.next_index = header.first_sequence - 1, header.next_index
    elif (header.first_sequence, header.next_index) != (state.sequence + 1, state.next_index):
        raise StorageDamagedError(path, 0, "the segment does not continue the previous one")
    state.segments.append(segment)
    data = read_file(fs, path)
    try:
        end = _replay_records(state, segment, data)
        torn_bytes = len(data[end:].rstrip(b"\0"))
        if torn_bytes:
            _judge_bad_record(path, data, end, header.crc, state.sequence + 1, segment.sealed)
            state.report = RecoveryReport(torn_path=path, torn_offset=end, torn_bytes=torn_bytes)
    except UnknownFormatError as error:
        raise StorageDamagedError(path, -1, str(error), UPGRADE_ADVICE) from error
    segment.size = end
    _check_seal(segment, following)


def _replay_records(state: Recovered, segment: Segment, data: bytes) -> int:
    """Apply the records up to the first bad one. Return its offset."""
    view = memoryview(data)
    offset, seed = SEGMENT_HEADER_BYTES, segment.header.crc
    while not segment.sealed and (record := decode_record(view, offset, seed)) is not None:
        if record.sequence != state.sequence + 1:
            what = f"found record {record.sequence}, expected record {state.sequence + 1}"
            raise StorageDamagedError(segment.path, offset, what)
        _replay_record(state, segment, record, view, offset)
        state.sequence = record.sequence
        offset = record.end
    return offset


def _replay_record(
    state: Recovered, segment: Segment, record: Record, view: memoryview, offset: int
) -> None:
    segment.max_index = max(segment.max_index, record.index)
    if record.kind is RecordKind.ENTRY:
        if state.next_index not in {0, record.index}:
            what = f"found entry {record.index}, expected entry {state.next_index}"
            raise StorageDamagedError(segment.path, offset, what)
        body = bytes(view[record.body_start : record.end])
        state.entries.append((state.keep(body), record.index, record.term))
        state.positions.add(record.index, segment.path, segment.header.crc, offset, record.end)
        state.next_index = record.index + 1
    elif record.kind is RecordKind.TRUNCATE:
        if record.index > state.next_index:
            what = f"found a truncation at {record.index}, but the log ends at {state.next_index}"
            raise StorageDamagedError(segment.path, offset, what)
        keep = max(0, len(state.entries) - (state.next_index - record.index))
        del state.entries[keep:]
        state.positions.truncate_from(record.index)
        state.next_index = record.index
    else:
        segment.sealed = True


def _check_seal(segment: Segment, following: list[Segment]) -> None:
    """Check that a sealed segment has a successor, and an unsealed one has none.

    If a crash interrupted the change to a new segment, an unsealed one may have a successor without
    records. Nothing depends on that successor."""
    if segment.sealed and not following:
        path = segment_path(posixpath.dirname(segment.path), segment.header.number + 1)
        raise StorageDamagedError(path, -1, "a segment of the journal is missing")
    if not segment.sealed and following and (len(following) > 1 or following[0].has_records):
        raise StorageDamagedError(segment.path, segment.size, "the end of the segment is corrupt")


def _judge_bad_record(
    path: str, data: bytes, offset: int, seed: int, sequence: int, sealed: bool
) -> None:
    """Raise StorageDamagedError if the bad record `sequence` at `offset` was once durable."""
    if sealed:
        raise StorageDamagedError(path, offset, "there are bytes after the seal of the segment")
    first_valid = 0
    for start, record in _later_records(data, offset, seed, sequence):
        first_valid = first_valid or start
        if record.synced >= sequence:
            what = f"record {sequence} is corrupt, although it had been synced to disk"
            raise StorageDamagedError(path, offset, what)
    if first_valid and not _has_lost_sector(data, offset, first_valid):
        raise StorageDamagedError(path, offset, f"record {sequence} is corrupt")


def _later_records(
    data: bytes, offset: int, seed: int, sequence: int
) -> Iterator[tuple[int, Record]]:
    """Yield the valid records after `offset` that have a sequence above `sequence`."""
    view = memoryview(data)
    position = record_end(view, offset, seed) or offset + 1
    while (position := data.find(RECORD_MAGIC, position)) >= 0:
        record = decode_record(view, position, seed)
        if record is not None and record.sequence > sequence:
            yield position, record
            position = record.end
        else:
            position += 1


def _has_lost_sector(data: bytes, start: int, end: int) -> bool:
    while start < end:
        stop = min(end, start - start % SECTOR_BYTES + SECTOR_BYTES)
        if not any(data[start:stop]):
            return True
        start = stop
    return False


def _check_end(directory: str, state: Recovered, stopped_at: int) -> None:
    """Check that the WAL is as long as at its clean stop. This runs before any repair: a
    missing part is no torn tail."""
    if state.sequence >= stopped_at:
        return
    last = state.segments[-1] if state.segments else None
    raise StorageDamagedError(
        last.path if last else directory,
        last.size if last else -1,
        f"it ends after record {state.sequence}, but the last record at the clean shutdown was "
        f"{stopped_at}: the journal was truncated",
    )


def _finish(fs: FileSystem, state: Recovered) -> None:
    """Make the recovered WAL durable, without the torn tail: from now on, it counts as such.

    This includes the seal before an active segment without records. One that has records was used
    only after that seal had been synced."""
    is_used = bool(state.segments) and state.segments[-1].has_records
    for segment in state.segments[-1 if is_used else -2 :]:
        rewrite(fs, segment.path, read_file(fs, segment.path)[: segment.size], cut=True)
