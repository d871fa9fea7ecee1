"""Where the entries of a WAL are in its segments, so that they can be read again."""

from __future__ import annotations

from bisect import bisect_right

from coord.common.records import dataclass
from coord.storage.wal.filesystem import FileSystem
from coord.storage.wal.format import decode_record
from coord.storage.wal.io import read_part

SPAN_BYTES = 256 * 1024


@dataclass(slots=True)
class _Span:
    """Consecutive entry records. Those from the next span's `first_index` on were truncated."""

    first_index: int
    path: str
    seed: int
    start: int
    end: int


class Positions:
    """A sparse index of the entries. One thread changes it, and any other may `read`."""

    def __init__(self) -> None:
        self._spans: list[_Span] = []

    def add(self, first_index: int, path: str, seed: int, start: int, end: int) -> None:
        """Record that entries were written to a segment, whose header has the CRC `seed`."""
        if self._spans:
            last = self._spans[-1]
            if last.end == start and last.path == path and start - last.start < SPAN_BYTES:
                last.end = end
                return
        self._spans.append(_Span(first_index, path, seed, start, end))

    def truncate_from(self, index: int) -> None:
        """Record that the entries from `index` on were dropped."""
        while self._spans and self._spans[-1].first_index >= index:
            self._spans.pop()

    def drop_segment(self, path: str) -> None:
        """Record that a segment was deleted."""
        self._spans = [span for span in self._spans if span.path != path]

    def read(self, fs: FileSystem, index: int, max_bytes: int) -> list[tuple[bytes, int, int]]:
        """Return entries from `index` on, until they reach `max_bytes` or one is damaged. The last
        ones may have been truncated since. Raises StorageUnusableError."""
        spans = list(self._spans)
        first = bisect_right(spans, index, key=lambda span: span.first_index) - 1
        entries: list[tuple[bytes, int, int]] = []
        for place in range(max(first, 0), len(spans)):
            span, offset = spans[place], 0
            limit = spans[place + 1].first_index if place + 1 < len(spans) else None
            data = memoryview(read_part(fs, span.path, span.start, span.end - span.start))
            while (record := decode_record(data, offset, span.seed)) and record.index != limit:
                offset = record.end
                if record.index == index + len(entries):
                    command = bytes(data[record.body_start : offset])
                    entries.append((command, record.index, record.term))
                    max_bytes -= len(command)
                    if max_bytes <= 0:
                        return entries
            if index + len(entries) != limit:
                break
        return entries
