"""The recovery of a node's log from its snapshot and its WAL after a restart. Pure.

The WAL may end before the snapshot: the snapshot was installed, and the node died before it
started the log anew. In the same case, the WAL may also contradict the snapshot, if it has
entries of a leader that lost. In both cases the log is the snapshot alone. In every other case, all
entries of the WAL stay: a snapshot never costs an entry that matches it.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from coord.common.records import dataclass
from coord.replication.entry_kinds import NO_OP
from coord.replication.errors import SnapshotUnusableError
from coord.replication.membership import Membership, decode_members, membership
from coord.replication.port import Member
from coord.replication.storage.writes import Entry
from coord.storage.wal import Founders, SnapshotMeta, StorageDamagedError

BASE_COMMAND = NO_OP  # the command of a base is never applied or sent


@dataclass(frozen=True, slots=True)
class RecoveredLog:
    """The recovered log.

    `entries` are meant for the engine; empty means a new log. `reset`: the WAL has to start
    anew with them. `commit_index` is the index of the snapshot, or 1 without one."""

    entries: list[Entry]
    reset: bool
    commit_index: int


def recover_log(
    wal_path: str, entries: Sequence[Entry], snapshot: tuple[int, int] | None
) -> RecoveredLog:
    """Recover the log. `snapshot` is the index and the term of the latest one. Raises
    StorageDamagedError if there is a gap."""
    if snapshot is None:
        if entries and entries[0][1] != 1:
            what = f"the log starts at entry {entries[0][1]}, but no snapshot precedes it"
            raise StorageDamagedError(wal_path, -1, what)
        return RecoveredLog(list(entries), False, 1)
    index, term = snapshot
    base: Entry = (BASE_COMMAND, index, term)
    if not entries or entries[-1][1] < index:
        return RecoveredLog([base], True, index)
    first = entries[0][1]
    if first > index + 1:
        what = f"the log starts at entry {first}, but the latest snapshot ends at {index}"
        raise StorageDamagedError(wal_path, -1, what)
    if first == index + 1:
        return RecoveredLog([base, *entries], False, index)
    if entries[index - first][2] != term:
        return RecoveredLog([base], True, index)
    return RecoveredLog(list(entries), False, index)


def first_membership(seeds: Sequence[Member], founders: Founders) -> Membership:
    """Return the members before the first membership change.

    Once a cluster is founded, a configuration only provides addresses: nodes with different lists
    would otherwise count different majorities. `seeds` are the members in the configuration; of two
    with the same id, the later one counts. `founders` is () until this node knows them."""
    if not founders:
        return membership(0, seeds)
    nowhere = Member("", "", "")
    known = {member.node_id: member for member in seeds}
    found = [replace(known.get(i, nowhere), node_id=i, learner=False) for i, _ in founders]
    return membership(0, found)


def membership_of(snapshot: SnapshotMeta | None, first: Membership) -> Membership:
    """Return the membership as of a snapshot, or `first` if it had never been changed. Raises
    SnapshotUnusableError."""
    if snapshot is None or not snapshot.members:
        return first
    try:
        return Membership(snapshot.index, decode_members(snapshot.members))
    except ValueError as error:
        raise SnapshotUnusableError(f"the snapshot of entry {snapshot.index}: {error}") from error
