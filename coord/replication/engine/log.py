"""The engine's log: a list in memory, where every change is also a write operation for the storage.

The engine works on the list. The write operations leave in the order of the changes, and are
reported durable in that order some time later. `synced_index` is the last index of the list that is
durable. `write_sequence` numbers everything written so far, so that a message which promises
durability can wait until `synced_sequence` has reached its number.

The first entry is the base of the log: its index and term are known, and its command is not needed.
The command of a durable entry may be `Evicted`; see `LogCache`.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from itertools import islice
from typing import overload

from coord.replication.engine.evicted import Evicted, is_evicted
from coord.replication.entry_kinds import MEMBERS, REGULAR
from coord.replication.errors import InvariantError
from coord.replication.membership import Membership, MembershipHistory, decode_members
from coord.replication.storage.writes import (
    AppendEntry,
    DropBefore,
    Entry,
    ResetLog,
    StartSegment,
    StoreBoot,
    StoreJoinState,
    StoreVote,
    TruncateFrom,
    WriteOp,
    WriteSink,
)
from coord.storage.wal import JoinState

MAX_BATCH_ENTRIES = 16 * 1024  # fewer than a message may carry (`frames`)
ENTRY_OVERHEAD_BYTES = 16  # so that many small entries count as well

_Unsynced = tuple[int, int, int]
"""A write operation: its number, the last index of the log after it, and the bytes of its entry."""


def entry_size(command: bytes) -> int:
    """Return how many bytes an entry counts for where memory or a message is bounded."""
    return len(command) + ENTRY_OVERHEAD_BYTES


class EngineLog:
    """The log in the shape of a list, with the method names that PySyncObj expects and the
    methods that this project needs.

    `recovered` is durable already. `commit_index` is known to be committed, as a snapshot covers
    it. `membership` is the one in force before the entries behind its index. `memberships` follows
    the log."""

    def __init__(
        self,
        recovered: Sequence[Entry],
        term: int,
        voted_for: str | None,
        commit_index: int,
        sink: WriteSink,
        membership: Membership,
    ) -> None:
        self._entries: list[Entry] = list(recovered)
        self._bytes = sum(len(entry[0]) for entry in self._entries)
        self._term = term
        self._voted_for = voted_for
        self._commit_index = commit_index
        self._sink = sink
        self._unsynced: deque[_Unsynced] = deque()
        self._unsynced_bytes = 0
        self.committed_index = commit_index  # entries up to here are never truncated
        self.write_sequence = 0
        self.synced_sequence = 0  # <= write_sequence
        self.vote_sequence = 0  # of the last term or vote; <= write_sequence
        self._stored_vote_sequence = 0
        self.last_index = self.synced_index = self._entries[-1][1] if self._entries else 0
        self.memberships = MembershipHistory(membership)
        for command, index, _ in self._entries:
            if index > membership.index and not is_evicted(command):
                self._note_members(command, index)

    # Reports of the storage

    def mark_synced(self, sequence: int) -> None:
        """Note that all operations up to `sequence` are durable."""
        self.synced_sequence = max(self.synced_sequence, sequence)
        while self._unsynced and self._unsynced[0][0] <= sequence:
            _, self.synced_index, size = self._unsynced.popleft()
            self._unsynced_bytes -= size

    def mark_vote_stored(self, sequence: int) -> None:
        """Note that the term and vote written as `sequence` are durable, ahead of earlier
        writes."""
        self._stored_vote_sequence = max(self._stored_vote_sequence, sequence)

    @property
    def vote_is_stored(self) -> bool:
        """True if the present term and vote are durable."""
        return max(self.synced_sequence, self._stored_vote_sequence) >= self.vote_sequence

    # The log as the rest of replication sees it

    @property
    def first_index(self) -> int:
        """The index of the base."""
        return self._entries[0][1]

    @property
    def last_term(self) -> int:
        return self._entries[-1][2]

    @property
    def size_bytes(self) -> int:
        """The total size of the commands, in memory or not."""
        return self._bytes

    @property
    def unsynced_bytes(self) -> int:
        """The size of the entries that wait for the disk, including those truncated since."""
        return self._unsynced_bytes

    def term_at(self, index: int) -> int | None:
        """Return the term of the entry at `index`, or None if it is not in the log."""
        position = index - self._entries[0][1]
        return self._entries[position][2] if position >= 0 and index <= self.last_index else None

    def command_at(self, index: int) -> bytes | None:
        """Return the command at `index`, or None unless the log has it after its base."""
        position = index - self._entries[0][1]
        return self._entries[position][0] if 0 < position < len(self._entries) else None

    def replace_command(self, index: int, command: bytes) -> None:
        """Exchange a command for its placeholder, or back."""
        position = index - self._entries[0][1]
        self._entries[position] = (command, index, self._entries[position][2])

    def entries_from(self, index: int, count: int | None) -> list[Entry]:
        """Return up to `count` entries from `index` on, or none if the log begins later."""
        position = index - self._entries[0][1]
        if position < 0:
            return []
        return self._entries[position : None if count is None else position + count]

    def batch_from(self, index: int, max_bytes: int) -> list[Entry]:
        """Return entries from `index` on: at least one if there is one, then as many as fit into
        `max_bytes` and into one message. The batch ends before an evicted command."""
        position = index - self._entries[0][1]
        if position < 0:
            return []
        end, total = position, 0
        while end < len(self._entries):
            command = self._entries[end][0]
            if command.__class__ is Evicted:  # type: ignore[comparison-overlap]
                break
            total += len(command)
            if end > position and (total > max_bytes or end - position >= MAX_BATCH_ENTRIES):
                break
            end += 1
        return self._entries[position:end]

    def bytes_after(self, index: int) -> int:
        """Return the total size of the commands behind `index`."""
        start = max(0, index + 1 - self._entries[0][1])
        return sum(len(entry[0]) for entry in self._entries[start:])

    def start_of_tail(self, max_bytes: int) -> int:
        """Return the lowest index behind which the commands have at most `max_bytes`."""
        for command, index, _ in reversed(self._entries):
            max_bytes -= len(command)
            if max_bytes < 0:
                return index
        return self.first_index

    def has_data_after(self, index: int) -> bool:
        """Return whether an entry after `index` is for the state machine, or may have been."""
        start = index + 1 - self.first_index
        later = islice(self._entries, max(0, start), None)
        return start < 1 or any(is_evicted(c) or c.startswith(REGULAR) for c, _, _ in later)

    def drop_before(self, index: int) -> None:
        """Make the entry at `index` the base. The log must have it."""
        position = index - self._entries[0][1]
        if position <= 0:
            return
        if position >= len(self._entries):
            raise InvariantError(f"cannot drop the log up to {index}, past its end")
        self._bytes -= sum(len(entry[0]) for entry in self._entries[:position])
        del self._entries[:position]
        self.memberships.forget_before(index)
        self._emit(DropBefore(index))

    def start_segment(self) -> None:
        """Store later entries in a new file."""
        self._emit(StartSegment())

    def drop_through(self, index: int) -> None:
        """Like `drop_before`, but the storage need not keep the base: a snapshot covers it."""
        self.drop_before(index)
        self._emit(DropBefore(index + 1))

    def reset_to(self, base: Entry, membership: Membership) -> None:
        """Replace the whole log by `base`, the last entry of an installed snapshot, with the
        membership of that point."""
        self._entries = [base]
        self.last_index = base[1]
        self.memberships.reset(membership)
        self._bytes = len(base[0])
        self.synced_index = 0
        self._unsynced = deque((sequence, 0, size) for sequence, _, size in self._unsynced)
        self._emit(ResetLog(base))
        self._unsynced.append((self.write_sequence, base[1], 0))

    def store_join_state(self, join_state: JoinState) -> None:
        """Store the join state. It becomes durable after everything written before."""
        self._emit(StoreJoinState(join_state))

    def store_boot(self, boot_id: int) -> None:
        """Store the boot id. It becomes durable before everything written later."""
        self._emit(StoreBoot(boot_id))

    # Methods that PySyncObj calls

    def add(self, command: bytes, idx: int, term: int) -> None:
        """Append one entry."""
        if self._entries and idx != self._entries[-1][1] + 1:
            raise InvariantError(f"entry {idx} does not follow {self._entries[-1][1]}")
        if self._entries and term < self._entries[-1][2]:
            raise InvariantError(f"entry {idx} of term {term} follows {self._entries[-1][2]}")
        entry = (command, idx, term)
        self._entries.append(entry)
        self.last_index = idx
        self._bytes += len(command)
        self._note_members(command, idx)
        self._emit(AppendEntry(entry))
        size = entry_size(command)
        self._unsynced.append((self.write_sequence, idx, size))
        self._unsynced_bytes += size

    def deleteEntriesFrom(self, entryFrom: int) -> None:  # noqa: N802, N803
        """Drop the entries from list position `entryFrom` on."""
        if entryFrom >= len(self._entries):
            return
        if entryFrom < 1:
            raise InvariantError("the base of the log cannot be truncated")
        first_cut = self._entries[entryFrom][1]
        if first_cut <= self.committed_index:
            raise InvariantError(f"cannot truncate entry {first_cut}, which is committed")
        self._bytes -= sum(len(entry[0]) for entry in self._entries[entryFrom:])
        del self._entries[entryFrom:]
        self.last_index = first_cut - 1
        self.memberships.cut_from(first_cut)
        self.synced_index = min(self.synced_index, first_cut - 1)
        self._unsynced = deque(
            (sequence, min(last, first_cut - 1), size) for sequence, last, size in self._unsynced
        )
        self._emit(TruncateFrom(first_cut))

    def deleteEntriesTo(self, entryTo: int) -> None:  # noqa: N802, N803
        """Raise InvariantError: the engine's own compaction is switched off."""
        raise InvariantError(f"the engine compacted its log by itself (to {entryTo})")

    def clear(self) -> None:
        """Raise InvariantError: the engine's own snapshot loading is switched off."""
        raise InvariantError("the engine cleared its log by itself")

    @overload
    def __getitem__(self, item: int) -> Entry: ...
    @overload
    def __getitem__(self, item: slice) -> list[Entry]: ...
    def __getitem__(self, item: int | slice) -> Entry | list[Entry]:
        return self._entries[item]

    def __len__(self) -> int:
        return len(self._entries)

    def setCurrentTerm(self, term: int, votedForNodeId: str | None) -> None:  # noqa: N802, N803
        """Store term and vote. They become durable with everything written before."""
        if term < self._term:
            raise InvariantError(f"the term decreased from {self._term} to {term}")
        if term == self._term and self._voted_for not in (None, votedForNodeId):
            raise InvariantError(f"a second vote in term {term}")
        self._term = term
        self._voted_for = votedForNodeId
        self._emit(StoreVote(term, votedForNodeId))
        self.vote_sequence = self.write_sequence

    def getCurrentTerm(self) -> int:  # noqa: N802
        return self._term

    def getVotedForNodeId(self) -> str | None:  # noqa: N802
        return self._voted_for

    def setRaftCommitIndex(self, raftCommitIndex: int) -> None:  # noqa: N802, N803
        """Do nothing: the commit index is not stored, and a restarted node learns it anew."""

    def getRaftCommitIndex(self) -> int:  # noqa: N802
        return self._commit_index

    def onOneSecondTimer(self) -> None:  # noqa: N802
        """Do nothing."""

    def _destroy(self) -> None:
        """Do nothing: the storage is closed by whoever opened it."""

    def _note_members(self, command: bytes, index: int) -> None:
        if command[:1] == MEMBERS:
            try:
                members = decode_members(command[1:])
            except ValueError as error:
                raise InvariantError(f"entry {index} changes the members: {error}") from error
            self.memberships.append(Membership(index, members))

    def _emit(self, operation: WriteOp) -> None:
        self.write_sequence += 1
        self._sink(self.write_sequence, operation)

    def __bool__(self) -> bool:
        return True
