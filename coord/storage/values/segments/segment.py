"""One segment: two files that only grow.

    N.values   records: the checksum of key and value (4 bytes), then the value
    N.keys     an entry for each record: its key, offset and length, and the entry's own checksum

Entries are written only after their records are durable. So a valid entry never leads to a torn
record, and a start reads only the entries. Each has a fixed size and is checked by itself, so a
torn or damaged one never hides those after it.
"""

from __future__ import annotations

import errno
import struct
from collections.abc import Sequence
from contextlib import closing, suppress
from operator import itemgetter
from typing import Final

from coord.common.checksum import crc32
from coord.storage.values import port
from coord.storage.values.segments.locations import KEY_BYTES
from coord.storage.wal.errors import DiskFullError
from coord.storage.wal.filesystem import FileSystem
from coord.storage.wal.io import (
    create_file,
    cut_file,
    make_directory,
    open_file,
    overwrite_fully,
    storage_error,
    sync_directory,
    sync_file,
    unreadable,
    write_fully,
)

VALUES_SUFFIX: Final = ".values"
KEYS_SUFFIX: Final = ".keys"
CRC_BYTES: Final = 4
_FIELDS: Final = struct.Struct(f"<{KEY_BYTES}sII")
_ENTRY: Final = struct.Struct(f"<{_FIELDS.size}sI")
ENTRY_BYTES: Final = _ENTRY.size
_BLOCK_BYTES: Final = 4_096  # that one bad sector makes unreadable

Entry = tuple[bytes, int, int]
"""A key, and the offset and length of its record."""


def record_of(key: bytes, value: bytes) -> bytes:
    """Return the record that stores a value."""
    if len(key) != KEY_BYTES:
        raise ValueError(f"a key has {KEY_BYTES} bytes, not {len(key)}")
    return port.checksum(key, value).to_bytes(CRC_BYTES, "little") + value


def value_in(key: bytes, record: bytes | None) -> bytes | None:
    """Return the value in a record, or None if the record is missing or damaged."""
    if record is None or len(record) < CRC_BYTES:
        return None
    return port.verified(key, int.from_bytes(record[:CRC_BYTES], "little"), record[CRC_BYTES:])


def stored_bytes(entries: Sequence[Entry]) -> int:
    """Return the space that entries and their records take."""
    return sum(map(itemgetter(2), entries)) + len(entries) * ENTRY_BYTES


def number_of(name: str) -> int | None:
    """Return the number of the segment that a file belongs to, if any."""
    stem, dot, suffix = name.partition(".")
    is_number = len(stem) == 10 and stem.isascii() and stem.isdecimal()
    return int(stem) if is_number and dot + suffix in (VALUES_SUFFIX, KEYS_SUFFIX) else None


def size_or_zero(fs: FileSystem, path: str) -> int:
    """Return the size of a file, or 0 if it does not exist. Raises StorageUnusableError."""
    try:
        return fs.size(path)
    except FileNotFoundError:
        return 0
    except OSError as error:
        raise unreadable(path, error) from error


def is_bad_block(error: OSError) -> bool:
    """Return whether a read has failed because of the disk, and not for a lack of permissions or
    resources, which the operator can fix without losing anything."""
    return error.errno in (errno.EIO, errno.EBADMSG)


def append_durably(fs: FileSystem, path: str, data: bytes) -> None:
    """Append to a file and sync it. DiskFullError can leave a part of the data behind."""
    with closing(open_file(fs, path)) as file:
        write_fully(file, path, data)
        sync_file(file, path)


class Segment:
    """The files of a segment. The store keeps `live_bytes`, the share of values that it needs."""

    def __init__(self, fs: FileSystem, directory: str, number: int) -> None:
        self._fs = fs
        self._directory = directory
        self.number = number
        self.names = (f"{number:010}{KEYS_SUFFIX}", f"{number:010}{VALUES_SUFFIX}")
        self.keys_path, self.values_path = (f"{directory}/{name}" for name in self.names)
        self.keys_bytes = self.values_bytes = self.live_bytes = 0
        self.is_intact = True  # `load` found a valid entry for every byte
        self.has_bad_keys = False  # the disk could not read some entries, which may be temporary
        self.is_lost = False  # a file was deleted or truncated while the store was open
        self.has_remains = False  # of a failed append, which the full disk refused to cut off

    @property
    def size_bytes(self) -> int:
        return self.keys_bytes + self.values_bytes

    @property
    def waste_bytes(self) -> int:
        """The bytes of deleted or replaced values, and of torn or damaged writes."""
        return self.size_bytes - self.live_bytes

    def create(self) -> None:
        """Create the files, durably."""
        make_directory(self._fs, self._directory)
        self.create_files()
        sync_directory(self._fs, self._directory)

    def create_files(self) -> None:
        """Create the files. The caller syncs the directory."""
        for path in (self.keys_path, self.values_path):
            create_file(self._fs, path).close()

    def load(self) -> list[Entry]:
        """Measure existing files, and return their entries. Raises StorageUnusableError."""
        self.keys_bytes = size_or_zero(self._fs, self.keys_path)
        self.values_bytes = size_or_zero(self._fs, self.values_path)
        try:
            entries = self.entries()
        except OSError as error:
            raise unreadable(self.keys_path, error) from error
        self.is_intact = stored_bytes(entries) == self.size_bytes
        return entries

    def entries(self) -> list[Entry]:
        """Return the readable, valid entries whose records are within the file. Raises OSError."""
        data = b"".join([part or bytes(_BLOCK_BYTES) for part in self._read_keys()])
        # The segment's number seeds the checksum, so that zeros and misplaced blocks are invalid.
        seed, end = self.number, self.values_bytes
        packed = _ENTRY.iter_unpack(data[: len(data) - len(data) % ENTRY_BYTES])
        valid = b"".join([fields for fields, crc in packed if crc32(fields, seed) == crc])
        return [one for one in _FIELDS.iter_unpack(valid) if CRC_BYTES <= one[2] <= end - one[1]]

    def secure(self) -> None:
        """Make durable what `load` has found. A killed process may have left its last entries in
        the page cache only. After a failed sync, only writing them again gets them to the disk."""
        if self.keys_bytes:
            with closing(open_file(self._fs, self.keys_path)) as file:
                try:
                    parts = self._read_keys()
                except OSError as error:
                    raise unreadable(self.keys_path, error) from error
                with suppress(DiskFullError):  # the file system does not write in place
                    for number, part in enumerate(parts):
                        overwrite_fully(file, self.keys_path, number * _BLOCK_BYTES, part)
                sync_file(file, self.keys_path)

    def append(self, records: Sequence[tuple[bytes, bytes]]) -> list[Entry]:
        """Durably add records with their keys. After DiskFullError, none of them is added."""
        if self.has_remains:
            self._roll_back()
        entries, packed, offset = [], [], self.values_bytes
        for key, record in records:
            entries.append((key, offset, len(record)))
            fields = _FIELDS.pack(key, offset, len(record))
            packed.append(_ENTRY.pack(fields, crc32(fields, self.number)))
            offset += len(record)
        try:
            self._write(b"".join([record for _, record in records]), b"".join(packed))
        except DiskFullError:
            self._roll_back()
            raise
        self.values_bytes = offset
        self.keys_bytes += len(entries) * ENTRY_BYTES
        return entries

    def is_in_place(self) -> bool:
        """Return whether the files have the sizes that this process left them with."""
        sizes = [size_or_zero(self._fs, path) for path in (self.keys_path, self.values_path)]
        if self.has_remains:
            sizes = [min(sizes[0], self.keys_bytes), min(sizes[1], self.values_bytes)]
        return sizes == [self.keys_bytes, self.values_bytes]

    def remove(self, *, urgently: bool) -> None:
        """Remove the files. The caller syncs the directory. The system frees a large file in the
        background, unless its space is needed `urgently`."""
        for path in (self.keys_path, self.values_path):
            try:
                if urgently:
                    with closing(self._fs.open_append(path)) as file:
                        file.truncate(0)
                self._fs.remove(path)
            except FileNotFoundError:
                continue
            except OSError as error:
                raise storage_error(path, "remove", error) from error

    def _read_keys(self) -> list[bytes]:
        """Return the content of the keys file or, if the disk cannot read all of it, each of its
        blocks. Unreadable ones are empty. Raises OSError."""
        try:
            return [self._fs.read_all(self.keys_path)] if self.keys_bytes else []
        except OSError as error:
            if not is_bad_block(error):
                raise
        return [self._read_block(offset) for offset in range(0, self.keys_bytes, _BLOCK_BYTES)]

    def _read_block(self, offset: int) -> bytes:
        try:
            return self._fs.read_at(self.keys_path, offset, _BLOCK_BYTES)
        except OSError as error:
            if not is_bad_block(error):
                raise
        self.has_bad_keys = True
        return b""

    def _write(self, records: bytes, entries: bytes) -> None:
        append_durably(self._fs, self.values_path, records)
        append_durably(self._fs, self.keys_path, entries)

    def _roll_back(self) -> None:
        """Entries go first: one that outlived its record would lead to the next write's bytes."""
        self.has_remains = True
        for path, size in (
            (self.keys_path, self.keys_bytes),
            (self.values_path, self.values_bytes),
        ):
            with closing(open_file(self._fs, path)) as file:
                cut_file(file, path, size)
                sync_file(file, path)
        self.has_remains = False
