"""The file `deleted`, which lists the dead records of segments that still exist.

It is a series of frames: a checksum, a segment's number, a length, and the offsets of records in
that segment. Reading stops at the first invalid frame. Damage can therefore only turn a dead record
back into garbage, and never costs a value.

A segment also gets a frame before its removal, so that the next start can repeat the removal.
"""

from __future__ import annotations

import struct
from collections import defaultdict
from collections.abc import Mapping
from typing import Final

from coord.common.checksum import crc32
from coord.storage.values.segments.segment import append_durably, is_bad_block, size_or_zero
from coord.storage.wal.filesystem import FileSystem
from coord.storage.wal.io import TEMPORARY_SUFFIX, remove_quietly, replace_file, unreadable

_HEADER: Final = struct.Struct("<III")
_OFFSET: Final = struct.Struct("<I")
_MAX_DISCARDED: Final = 32  # segments that the file still names


class Deletions:
    """The offsets of dead records by segment. The file is rewritten once it has more than
    `slack_bytes` beyond twice its necessary size. Raises StorageUnusableError.

    `last_number` is the highest number that a segment has had. It is kept, because an old frame
    would delete the values of a new segment with the same number."""

    def __init__(self, fs: FileSystem, directory: str, slack_bytes: int) -> None:
        self._fs = fs
        self._path = f"{directory}/deleted"
        self._slack_bytes = slack_bytes
        self._offsets: defaultdict[int, bytearray] = defaultdict(bytearray)
        self._unsaved: defaultdict[int, bytearray] = defaultdict(bytearray)
        self._file_bytes: int | None = None  # None: the file may end with a torn frame
        self._discarded = 0
        self.last_number = 0
        if fs.exists(self._path + TEMPORARY_SUFFIX):
            remove_quietly(fs, self._path + TEMPORARY_SUFFIX)
        if size_or_zero(fs, self._path):
            self._parse(self._read())

    def of(self, number: int) -> set[int]:
        """Return the offsets of a segment's dead records."""
        return {offset for (offset,) in _OFFSET.iter_unpack(self._offsets.get(number, b""))}

    @property
    def numbers(self) -> list[int]:
        """The segments that have dead records, or whose removal has begun."""
        return list(self._offsets)

    @property
    def is_saved(self) -> bool:
        return not self._unsaved

    @property
    def needed_bytes(self) -> int:
        """The size of the file after a rewrite."""
        return sum(map(len, self._offsets.values())) + _HEADER.size * (len(self._offsets) + 1)

    def add(self, number: int, offset: int) -> None:
        """Note a dead record. The next `save` makes that durable."""
        packed = _OFFSET.pack(offset)
        self._offsets[number] += packed
        self._unsaved[number] += packed

    def add_removal(self, number: int) -> None:
        """Note that a segment is about to be removed. The next `save` makes that durable."""
        self._offsets[number] += b""
        self._unsaved[number] += b""

    def discard(self, number: int) -> None:
        """Drop the offsets of a segment whose removal is durable."""
        self._offsets.pop(number, None)
        self._unsaved.pop(number, None)
        self._discarded += 1

    def save(self) -> None:
        """Make all offsets durable. Can be repeated after DiskFullError."""
        size, self._file_bytes = self._file_bytes, None
        most = 2 * self.needed_bytes + self._slack_bytes
        if size == size_or_zero(self._fs, self._path) <= most and self._discarded < _MAX_DISCARDED:
            data = _frames(self._unsaved)
            append_durably(self._fs, self._path, data)
            self._file_bytes = (size or 0) + len(data)
        else:
            data = _frames({self.last_number: bytearray()}) + _frames(self._offsets)
            replace_file(self._fs, self._path, data)
            self._file_bytes, self._discarded = len(data), 0
        self._unsaved.clear()

    def _read(self) -> bytes:
        """Return the file's content. If the disk cannot read it, remove it: its frames must not
        return after their numbers were used again. The caller syncs the directory."""
        try:
            try:
                return self._fs.read_all(self._path)
            except OSError as error:
                if not is_bad_block(error):
                    raise
                self._fs.remove(self._path)
        except OSError as error:
            raise unreadable(self._path, error) from error
        return b""

    def _parse(self, data: bytes) -> None:
        at = 0
        while at + _HEADER.size <= len(data):
            crc, number, length = _HEADER.unpack_from(data, at)
            start, at = at + _HEADER.size, at + _HEADER.size + length
            if length % _OFFSET.size or at > len(data) or crc != _crc(number, data[start:at]):
                return
            self._offsets[number] += data[start:at]
            self.last_number = max(self.last_number, number)


def _frames(offsets: Mapping[int, bytearray]) -> bytes:
    return b"".join(
        _HEADER.pack(_crc(number, data), number, len(data)) + data
        for number, data in offsets.items()
    )


def _crc(number: int, offsets: bytes | bytearray) -> int:
    return crc32(offsets, crc32(_OFFSET.pack(number)))
