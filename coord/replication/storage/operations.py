"""The execution of write operations on the WAL and the vote file, in order. Blocking."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from dataclasses import replace

from coord.replication.storage.writes import (
    AppendEntry,
    Done,
    DropBefore,
    Entry,
    ResetLog,
    StartSegment,
    StoreBoot,
    StoreJoinState,
    StoreVote,
    TruncateFrom,
    WriteOp,
)
from coord.storage.wal import DiskFullError, JoinState, Vote, VoteFile, WriteAheadLog

MAX_GROUP_BYTES = 4 * 1024 * 1024
Numbered = tuple[int, WriteOp]


class LogWriter:
    """The only user of a node's WAL and vote file. `vote` is the stored one. `on_join_state` is
    called with each new join state once it is durable."""

    def __init__(
        self,
        wal: WriteAheadLog,
        votes: VoteFile,
        vote: Vote,
        on_join_state: Callable[[JoinState], None] = lambda _: None,
    ) -> None:
        self._on_join_state = on_join_state
        self._wal = wal
        self._votes = votes
        self._vote = vote

    def carry_out(self, queue: deque[Numbered]) -> int:
        """Carry out the operations in `queue`, and return the number of the last one. All of them
        are durable after `sync`.

        An operation leaves the queue only when it is done, so the call can be repeated after a
        DiskFullError. Also raises SyncFailedError."""
        done = 0
        while queue:
            done = self._next_group(queue)
        return done

    def store_vote_ahead(self, queue: deque[Numbered]) -> int:
        """Store the last vote in `queue` durably, ahead of operations that the disk has no room
        for.

        A vote needs no room, and it binds the node whatever becomes of its log. It may only
        overtake operations on entries. Return the number of the vote, or 0 if none could be stored.
        Raises SyncFailedError."""
        waiting: dict[int, Numbered] = {}
        for place, (sequence, operation) in enumerate(queue):
            if isinstance(operation, StoreVote):
                waiting[place] = (sequence, operation)
            elif not isinstance(
                operation, AppendEntry | TruncateFrom | DropBefore | StartSegment | Done
            ):
                break
        if not waiting:
            return 0
        try:
            stored = self._next_group(deque(waiting.values()))
        except DiskFullError:  # a file system that does not write in place
            return 0
        for place, (sequence, _) in waiting.items():
            queue[place] = (sequence, Done())
        return stored

    def sync(self) -> None:
        """Make everything that was carried out durable. Raises SyncFailedError."""
        self._wal.sync()

    @property
    def active_segment(self) -> str:
        """The path of the WAL segment that is being written. Usable from any thread."""
        return self._wal.active_path

    @property
    def durable_end(self) -> int | None:
        """The number of the last WAL record, or None if some records are unsynced."""
        return None if self._wal.unsynced else self._wal.last_sequence

    def close(self) -> None:
        """Close the files. Idempotent."""
        self._wal.close()

    def _next_group(self, queue: deque[Numbered]) -> int:
        """Carry out the operations of one kind at the front of the queue, together if possible.
        Return the number of the last one."""
        sequence, operation = queue[0]
        count = 1
        match operation:
            case AppendEntry():
                count = self._append(self._leading_entries(queue))
            case StoreVote():
                while len(queue) > count and isinstance(queue[count][1], StoreVote):
                    count += 1  # only the last of several votes matters
                last = queue[count - 1][1]
                if isinstance(last, StoreVote):
                    self._store(replace(self._vote, term=last.term, voted_for=last.voted_for))
            case StoreJoinState(join_state):
                self._store(replace(self._vote, join_state=join_state))
                self._on_join_state(join_state)
            case StoreBoot(boot_id):
                self._store(replace(self._vote, boot_count=boot_id))
            case TruncateFrom(index):
                self._wal.truncate_from(index)
            case ResetLog(base):
                self._wal.reset([base])
            case DropBefore(index):
                self._wal.drop_before(index)
            case StartSegment():
                self._wal.start_segment()
        for _ in range(count):
            sequence, _ = queue.popleft()
        return sequence

    def _append(self, entries: list[Entry]) -> int:
        """Append entries. Return how many were written: if there is no room for all, there may be
        room for the first one."""
        try:
            self._wal.append(entries)
        except DiskFullError:
            if len(entries) == 1:
                raise
            self._wal.append(entries[:1])
            return 1
        return len(entries)

    def _store(self, vote: Vote) -> None:
        self._votes.store(vote)
        self._vote = vote

    @staticmethod
    def _leading_entries(queue: deque[Numbered]) -> list[Entry]:
        entries: list[Entry] = []
        size = 0
        for _, operation in queue:
            if not isinstance(operation, AppendEntry) or size > MAX_GROUP_BYTES:
                break
            entries.append(operation.entry)
            size += len(operation.entry[0])
        return entries
