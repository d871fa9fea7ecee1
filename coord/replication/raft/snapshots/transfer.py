"""The taking, sending and receiving of snapshots.

A snapshot is taken beside the running node. It is sent to a node that needs entries which are no
longer in the log. This module does no I/O of its own: a `SnapshotWorker` does the file work, in
order, away from the event loop.

A snapshot is taken at an applied index. Its file is committed first, and only then is the log
shortened. A crash in between leaves a snapshot and a longer log, which recovery accepts.

A transfer handles one piece at a time. The sender names the snapshot, the size and the offset. The
receiver writes the piece and then answers with how much it has. So either side can lose the
connection, and the transfer goes on where it was. Every byte is verified before the file counts.

A snapshot that cannot be taken is no reason to stop, because the log still has everything. If the
state machine cannot write it or the store does not take it, the snapshot is given up. A failed
write or sync is different: it casts doubt on the disk, so the node has to stop.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, Protocol

from coord.common.records import dataclass
from coord.replication.errors import FatalReplicaError
from coord.replication.messages import Message
from coord.replication.port import SnapshotSource
from coord.storage.values.writer import Synced
from coord.storage.wal import (
    DiskFullError,
    RawSnapshotWriter,
    SnapshotMeta,
    SnapshotRejectedError,
    SnapshotStore,
    SnapshotWriter,
    StorageError,
    is_failed_sync,
)

MAX_WRITES_WAITING = 4
WRITE_BYTES = 256 * 1024  # a job for the worker's thread costs as much as encoding a small chunk
KEEP_SNAPSHOTS = 2


class SnapshotWorker(Protocol):
    """A worker that runs jobs on the snapshot store one after the other. It then calls back on the
    event loop with the result or the exception of the job."""

    def run(self, job: Callable[[SnapshotStore], Any], done: Callable[[Any], None]) -> None: ...


class SnapshotTaker:
    """The writer of this node's own snapshots, one at a time.

    `on_taken(meta)` is called once the snapshot is durable, `on_given_up(error)` if it cannot be
    taken, and `on_error(error)` if the node has to stop. `sync_values(done)` makes the values that
    it refers to durable."""

    def __init__(
        self,
        worker: SnapshotWorker,
        on_taken: Callable[[SnapshotMeta], None],
        on_given_up: Callable[[BaseException], None],
        on_error: Callable[[BaseException], None],
        sync_values: Callable[[Synced], None],
    ) -> None:
        self._worker = worker
        self._sync_values = sync_values
        self._on_taken = on_taken
        self._on_given_up = on_given_up
        self._on_error = on_error
        self._source: SnapshotSource | None = None
        self._meta: SnapshotMeta | None = None
        self._writer: SnapshotWriter | None = None
        self._waiting = 0
        self._unwritten: list[bytes] = []
        self._submitted_bytes = 0
        self.bytes_taken = 0  # size of the state in the present or last snapshot

    @property
    def busy(self) -> bool:
        return self._meta is not None

    def begin(self, meta: SnapshotMeta, source: SnapshotSource) -> None:
        """Take the snapshot that `source` yields. Not allowed while busy."""
        self._meta, self._source, self._writer, self._waiting = meta, source, None, 0
        self.bytes_taken = self._submitted_bytes = 0
        self._submit(meta, lambda store: self._open(store, meta))

    def step(self) -> bool:
        """Read one slice of the state. Return False if there is nothing to do for now."""
        source, meta = self._source, self._meta
        if source is None or meta is None or self._waiting >= MAX_WRITES_WAITING:
            return False
        try:
            chunk = source.next_chunk()
        except Exception as error:
            self._give_up(error)
            return False
        if chunk is None:
            source.close()
            self._source = None
            self._flush(meta)
            self._sync_values(lambda error: self._synced(meta, error))
            return False
        self.bytes_taken += len(chunk)
        self._unwritten.append(chunk)
        if self.bytes_taken - self._submitted_bytes >= WRITE_BYTES:
            self._flush(meta)
        return True

    def _flush(self, meta: SnapshotMeta) -> None:
        chunks, self._unwritten = self._unwritten, []
        self._submitted_bytes = self.bytes_taken
        self._submit(meta, lambda _: self._write(chunks))

    def cancel(self) -> None:
        """Give up the snapshot that is being written."""
        if self._source is not None:
            self._source.close()
        self._source = self._meta = None
        self._unwritten = []
        writer, self._writer = self._writer, None
        if writer is not None:
            self._worker.run(lambda _: writer.abort(), lambda _: None)

    # On the worker

    def _open(self, store: SnapshotStore, meta: SnapshotMeta) -> None:
        self._writer = store.begin(meta)

    def _write(self, chunks: list[bytes]) -> None:
        if self._writer is not None:
            self._writer.write(*chunks)

    def _commit(self, store: SnapshotStore) -> bool:
        if self._writer is None:
            return False
        self._writer.commit()
        store.purge(KEEP_SNAPSHOTS)
        return True

    # Back on the event loop

    def _synced(self, meta: SnapshotMeta, error: BaseException | None) -> None:
        if meta is not self._meta:
            return
        if error is None:
            self._submit(meta, self._commit)
        else:
            self._give_up(error)

    def _submit(self, meta: SnapshotMeta, job: Callable[[SnapshotStore], Any]) -> None:
        self._waiting += 1
        self._worker.run(job, lambda result: self._done(meta, result))

    def _done(self, meta: SnapshotMeta, result: Any) -> None:
        if meta is not self._meta:
            if is_failed_sync(result):
                self._on_error(result)
            return
        self._waiting -= 1
        if isinstance(result, BaseException):
            if _is_fatal(result):
                self.cancel()
                self._on_error(result)
            else:
                self._give_up(result)
        elif result is True:
            self._meta = self._writer = None
            self._on_taken(meta)

    def _give_up(self, error: BaseException) -> None:
        self.cancel()
        self._on_given_up(error)


def _is_fatal(error: BaseException) -> bool:
    """Return whether the error casts doubt on the data on disk, or on the replica itself."""
    if isinstance(error, DiskFullError):
        return False
    return isinstance(error, StorageError | OSError | FatalReplicaError)


@dataclass(slots=True)
class SnapshotSender:
    """The leader's side of one transfer. `send(message fields)` sends a piece to the peer."""

    worker: SnapshotWorker
    send: Callable[[dict[str, Any]], None]
    meta: SnapshotMeta
    chunk_bytes: int
    bytes_per_s: int
    resend_s: float
    size: int = -1
    offset: int = 0  # how much the peer is known to have
    asked: bool = False  # the peer has answered the first, empty piece
    reading: bool = False
    sent_at: float = -1.0
    due_at: float = 0.0
    awaiting: bool = False
    gone: bool = False  # the file no longer exists

    def tick(self, now: float) -> None:
        """Send the next piece if it is due, or resend one that was not answered."""
        if self.reading or self.gone or now < self.due_at:
            return
        if self.awaiting and now - self.sent_at < self.resend_s:
            return
        if self.offset == self.size:  # the peer is fetching values, and the file may be purged
            self._read(now, self.offset, (self.size, b""))
            return
        self.reading = True
        meta, offset = self.meta, self.offset
        length = self.chunk_bytes if self.asked else 0
        self.worker.run(
            lambda store: (store.size(meta), store.read_at(meta, offset, length)),
            lambda result: self._read(now, offset, result),
        )

    def _read(self, now: float, offset: int, result: Any) -> None:
        self.reading = False
        if isinstance(result, BaseException):
            self.gone = True
            return
        self.size, data = result
        self.awaiting, self.sent_at = True, now
        self.due_at = now + len(data) / self.bytes_per_s
        self.send(describe(self.meta, self.size, offset, data))

    def acknowledged(self, offset: int, now: float) -> None:
        """Note that the peer has `offset` bytes."""
        if self.size < 0 or offset > self.size:
            return
        self.asked, self.awaiting, self.offset = True, offset == self.size, offset
        self.tick(now)


def describe(meta: SnapshotMeta, size: int, offset: int, data: bytes) -> dict[str, Any]:
    """Return the fields of a `snapshot` message."""
    return {
        "index": meta.index,
        "snapshot_term": meta.term,
        "prev_index": meta.prev_index,
        "prev_term": meta.prev_term,
        "members": meta.members,
        "created_wall_ms": meta.created_wall_ms,
        "format": meta.format,
        "size": size,
        "offset": offset,
        "data": data,
    }


def meta_of(message: Message) -> SnapshotMeta:
    """Return the metadata of the snapshot that a `snapshot` message belongs to."""
    return SnapshotMeta(
        index=message["index"],
        term=message["snapshot_term"],
        prev_index=message["prev_index"],
        prev_term=message["prev_term"],
        members=message["members"],
        created_wall_ms=message["created_wall_ms"],
        format=message["format"],
    )


class SnapshotReceiver:
    """The follower's side of a transfer.

    `answer(meta, offset)` is called after each piece, and `on_complete(meta)` once the whole file
    is verified. It counts only after `commit`."""

    def __init__(
        self,
        worker: SnapshotWorker,
        answer: Callable[[SnapshotMeta, int], None],
        on_complete: Callable[[SnapshotMeta], None],
        on_error: Callable[[BaseException], None],
    ) -> None:
        self._worker = worker
        self._answer = answer
        self._on_complete = on_complete
        self._on_error = on_error
        self._meta: SnapshotMeta | None = None
        self.size = 0
        self._offset = 0
        self._writer: RawSnapshotWriter | None = None
        self._busy = False

    def receive(self, message: Message) -> None:
        """Take a piece. If it does not continue the received part, answer with that part's size."""
        if self._busy:
            return
        meta, size = meta_of(message), message["size"]
        if not self.holds(message):
            self._begin(meta, size)
            return
        data: bytes = message["data"]
        if message["offset"] != self._offset or not data:
            self._answer(meta, self._offset)
        elif self._offset + len(data) <= size:
            self._run(lambda _: self._write(data), lambda result: self._wrote(len(data), result))

    def holds(self, message: Message) -> bool:
        """Return whether a piece belongs to the snapshot that is being received."""
        return meta_of(message) == self._meta and message["size"] == self.size

    def read_chunks(self) -> Iterable[bytes]:
        """Return the chunks of the complete file. To be called on the worker. Raises
        SnapshotRejectedError."""
        if self._writer is None:
            raise SnapshotRejectedError("the received snapshot was discarded")
        return self._writer.read_chunks()

    def commit(self, done: Callable[[bool], None]) -> None:
        """Make the complete file durable and the latest snapshot. Report whether that worked."""
        writer, self._writer, self._meta = self._writer, None, None

        def publish(store: SnapshotStore) -> bool:
            if writer is not None:
                writer.commit()
                store.purge(KEEP_SNAPSHOTS)
            return writer is not None

        def committed(result: Any) -> None:
            if isinstance(result, BaseException):
                self._failed(result)
            done(result is True)

        self._worker.run(publish, committed)

    def abandon(self) -> None:
        """Discard the part that was received so far."""
        self._meta = None
        writer, self._writer = self._writer, None
        if writer is not None:
            self._worker.run(lambda _: writer.abort(), lambda _: None)

    def _begin(self, meta: SnapshotMeta, size: int) -> None:
        self.abandon()
        self._meta, self.size, self._offset = meta, size, 0
        self._run(
            lambda store: self._open(store, meta, size), lambda result: self._wrote(0, result)
        )

    def _run(self, job: Callable[[SnapshotStore], Any], done: Callable[[Any], None]) -> None:
        self._busy = True
        self._worker.run(job, done)

    def _open(self, store: SnapshotStore, meta: SnapshotMeta, size: int) -> None:
        self._writer = store.begin_raw(meta, size)

    def _write(self, data: bytes) -> None:
        if self._writer is not None:
            self._writer.write(data)

    def _wrote(self, count: int, result: Any) -> None:
        self._busy = False
        meta = self._meta
        if isinstance(result, BaseException):
            self._failed(result)
        elif meta is not None:
            self._offset += count
            if count and self._offset == self.size:
                self._on_complete(meta)
            else:
                self._answer(meta, self._offset)

    def _failed(self, error: BaseException) -> None:
        self._writer = None
        self._meta = None
        if not isinstance(error, DiskFullError | SnapshotRejectedError):  # retried
            self._on_error(error)
