"""The snapshots of one node. They are written or received under temporary names, verified, and then
get their final names.

A snapshot with its final name is complete and was synced. If it cannot be verified, it is damaged.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from coord.storage.wal.errors import SnapshotRejectedError, StorageDamagedError, StorageError
from coord.storage.wal.filesystem import FileSystem
from coord.storage.wal.io import (
    TEMPORARY_SUFFIX,
    create_file,
    list_directory,
    make_directory,
    name_anew,
    publish,
    put_back,
    read_part,
    remove_quietly,
    sync_directory,
    sync_file,
    write_fully,
)
from coord.storage.wal.snapshot_format import (
    SEAL_PREFIX_BYTES,
    ChunkEncoder,
    SnapshotDecoder,
    SnapshotFormatError,
    SnapshotMeta,
    decode_header,
    encode_header,
    header_size,
)

READ_BYTES = 1024 * 1024
_NAME = re.compile(r"(\d{20})-(\d{20})\.snapshot")
# One sync of a large file would take so long that the disk would seem to have stalled.
_SYNC_BYTES = 16 * 1024 * 1024


class _NewFile:
    """A file that gets its final name when it is complete. Any error drops it."""

    def __init__(self, fs: FileSystem, path: str, suffix: str) -> None:
        self._fs = fs
        self._path = path
        self.temporary = path + suffix
        self._file = create_file(fs, self.temporary)
        self._open = True
        self._unsynced_bytes = 0

    def write(self, data: bytes) -> None:
        if not self._open:
            raise ValueError("the snapshot is closed")
        try:
            write_fully(self._file, self.temporary, data)
            self._unsynced_bytes += len(data)
            if self._unsynced_bytes >= _SYNC_BYTES:
                self._unsynced_bytes = 0
                sync_file(self._file, self.temporary)
        except StorageError:
            self.drop()
            raise

    def publish(self) -> None:
        if not self._open:
            raise ValueError("the snapshot is closed")
        try:
            sync_file(self._file, self.temporary)
            publish(self._fs, self.temporary, self._path)
        except StorageError:
            self.drop()
            raise
        self._open = False
        self._file.close()

    def drop(self) -> None:
        if self._open:
            self._open = False
            self._file.close()
            remove_quietly(self._fs, self.temporary)


class SnapshotWriter:
    """The writer of a new snapshot. Each method may raise DiskFullError or SyncFailedError, and
    then drops the unfinished snapshot."""

    def __init__(self, fs: FileSystem, path: str, meta: SnapshotMeta) -> None:
        header = encode_header(meta)
        self._encoder = ChunkEncoder(header)
        self._file = _NewFile(fs, path, TEMPORARY_SUFFIX)
        self._file.write(header)

    def write(self, *chunks: bytes) -> None:
        """Add chunks with one write. `read_chunks` returns them separately again."""
        frame = self._encoder.frame
        self._file.write(b"".join([part for chunk in chunks for part in (frame(chunk), chunk)]))

    def commit(self) -> None:
        """Make the snapshot durable and the latest one, in one step."""
        self._file.write(self._encoder.end())
        self._file.publish()

    def abort(self) -> None:
        """Drop the snapshot. Idempotent; does nothing after `commit`."""
        self._file.drop()


class RawSnapshotWriter:
    """The writer of a received snapshot: it takes the bytes of another node's `read_at`, in
    order."""

    def __init__(self, fs: FileSystem, path: str, meta: SnapshotMeta, size: int) -> None:
        self._fs = fs
        self._meta = meta
        self._size = size
        self._decoder = SnapshotDecoder()
        self._file = _NewFile(fs, path, ".raw" + TEMPORARY_SUFFIX)
        self._offset = 0

    @property
    def offset(self) -> int:
        """The number of bytes received so far, which is where the next write continues."""
        return self._offset

    def write(self, data: bytes) -> None:
        """Add bytes at `offset`. Raises SnapshotRejectedError, DiskFullError or SyncFailedError,
        and then drops the received part."""
        try:
            self._verify(data)
        except SnapshotFormatError as error:
            self._file.drop()
            raise SnapshotRejectedError(f"rejected the received snapshot: {error}") from error
        self._file.write(data)
        self._offset += len(data)

    def read_chunks(self) -> Iterator[bytes]:
        """Return the chunks of the whole snapshot, before its commit. Raises SnapshotRejectedError
        if it is incomplete."""
        self._check_complete()
        return _read_chunks(self._fs, self._file.temporary, self._meta)

    def commit(self) -> None:
        """Make the snapshot durable and the latest one, in one step. Raises SnapshotRejectedError
        if it is incomplete."""
        self._check_complete()
        self._file.publish()

    def _check_complete(self) -> None:
        if not self._decoder.complete or self._offset != self._size:
            self._file.drop()
            what = f"{self._offset} of {self._size} bytes"
            raise SnapshotRejectedError(f"rejected the received snapshot: incomplete, {what}")

    def abort(self) -> None:
        """Drop the snapshot. Idempotent; does nothing after `commit`."""
        self._file.drop()

    def _verify(self, data: bytes) -> None:
        if self._offset + len(data) > self._size:
            raise SnapshotFormatError(f"it is larger than the announced {self._size} bytes")
        self._decoder.feed(data)
        if self._decoder.meta is not None and self._decoder.meta != self._meta:
            raise SnapshotFormatError("it does not match the announced snapshot")


class SnapshotStore:
    """All snapshots in a directory. Opening the store removes the remains of interrupted writes,
    and may raise SyncFailedError."""

    def __init__(self, fs: FileSystem, directory: str) -> None:
        self._fs = fs
        self._directory = directory
        make_directory(fs, directory)
        put_back(fs, directory)
        for name in list_directory(fs, directory):
            if name.endswith(TEMPORARY_SUFFIX):
                remove_quietly(fs, f"{directory}/{name}")
        sync_directory(fs, directory)  # a killed process may have left names that are not durable

    def begin(self, meta: SnapshotMeta) -> SnapshotWriter:
        """Start to write a snapshot. Raises DiskFullError."""
        return SnapshotWriter(self._fs, self._path(meta.index, meta.term), meta)

    def begin_raw(self, meta: SnapshotMeta, size: int) -> RawSnapshotWriter:
        """Start to receive a snapshot of `size` bytes. Raises DiskFullError."""
        return RawSnapshotWriter(self._fs, self._path(meta.index, meta.term), meta, size)

    def latest(self) -> SnapshotMeta | None:
        """Return the newest snapshot, with its header verified, or None. Raises
        StorageDamagedError."""
        positions = self._positions()
        return self._read_meta(self._path(*positions[-1])) if positions else None

    def confirm(self, meta: SnapshotMeta) -> None:
        """Make sure that the name of a snapshot found at the start of a node is durable. Its
        content already is, because it was synced before it got its name."""
        name_anew(self._fs, self._path(meta.index, meta.term))

    def all(self) -> list[SnapshotMeta]:
        """Return all snapshots, oldest first. Raises StorageDamagedError."""
        return [self._read_meta(self._path(*position)) for position in self._positions()]

    def size(self, meta: SnapshotMeta) -> int:
        """Return the size of the file, as transferred. Raises OSError if it has been purged."""
        return self._fs.size(self._path(meta.index, meta.term))

    def read_at(self, meta: SnapshotMeta, offset: int, length: int) -> bytes:
        """Return raw bytes for a transfer. They are fewer than `length` only at the end. Raises
        OSError if the snapshot has been purged."""
        return self._fs.read_at(self._path(meta.index, meta.term), offset, length)

    def read_chunks(self, meta: SnapshotMeta) -> Iterator[bytes]:
        """Yield the chunks as they were written.

        Each chunk is verified before it is yielded, but only the end shows whether the snapshot is
        complete. Raises StorageDamagedError."""
        return _read_chunks(self._fs, self._path(meta.index, meta.term), meta)

    def purge(self, keep: int = 2) -> int:
        """Remove all snapshots except the newest `keep`. Return the number of removed ones. Raises
        SyncFailedError."""
        if keep < 1:
            raise ValueError("the newest snapshot must be kept")
        old = self._positions()[:-keep]
        for position in old:
            remove_quietly(self._fs, self._path(*position))
        if old:
            sync_directory(self._fs, self._directory)
        return len(old)

    def _positions(self) -> list[tuple[int, int]]:
        matches = map(_NAME.fullmatch, list_directory(self._fs, self._directory))
        return sorted((int(match[1]), int(match[2])) for match in matches if match)

    def _path(self, index: int, term: int) -> str:
        return f"{self._directory}/{index:020d}-{term:020d}.snapshot"

    def _read(self, path: str, offset: int, length: int) -> bytes:
        return read_part(self._fs, path, offset, length)

    def _read_meta(self, path: str) -> SnapshotMeta:
        try:
            size = header_size(self._read(path, 0, SEAL_PREFIX_BYTES))
            meta = decode_header(self._read(path, 0, size))
        except SnapshotFormatError as error:
            raise StorageDamagedError(path, 0, str(error)) from error
        if path != self._path(meta.index, meta.term):
            raise StorageDamagedError(path, 0, "the snapshot is for a different log position")
        return meta


def _read_chunks(fs: FileSystem, path: str, meta: SnapshotMeta) -> Iterator[bytes]:
    decoder = SnapshotDecoder()
    offset = 0
    while data := read_part(fs, path, offset, READ_BYTES):
        try:
            chunks = decoder.feed(data)
        except SnapshotFormatError as error:
            raise StorageDamagedError(path, offset, str(error)) from error
        offset += len(data)
        yield from chunks
    if not decoder.complete:
        raise StorageDamagedError(path, offset, "the snapshot is truncated")
    if decoder.meta != meta:
        raise StorageDamagedError(path, 0, "the file contains a different snapshot than expected")
