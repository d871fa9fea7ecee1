"""The initial data of a replica, and its interface to the world around it."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import field
from typing import Protocol

from coord.common.records import dataclass
from coord.replication.epoch import NEVER_RESTORED, Lineage
from coord.replication.messages import Message
from coord.replication.storage.writes import Entry, WriteOp
from coord.storage.wal import JoinState, PeerRun, SnapshotMeta

VOTES_ALREADY = JoinState()
ReadLog = Callable[[int, int], list[Entry]]
"""A blocking function that returns durable entries from an index on, up to a number of bytes."""


class ReplicaPorts(Protocol):
    """The interface of a replica to the world around it."""

    def now(self) -> float:
        """Return the seconds of a clock that never goes back."""
        ...

    def real_now(self) -> float:
        """Return the seconds of a clock that never goes back and, unlike `now`, always goes on
        while this node is stopped."""
        ...

    def wall_ms(self) -> int:
        """Return the wall-clock time of this machine, which may be wrong."""
        ...

    def send(self, peer_id: str, message: Message) -> bool:
        """Queue a message. Return False if it was not taken."""
        ...

    def write(self, sequence: int, operation: WriteOp) -> None:
        """Make an operation durable, in order. `Replica.synced(sequence)` reports it."""
        ...

    def applied(self, index: int, term: int, result: object) -> None:
        """Note that an entry was applied, with this result."""
        ...

    def applied_by_snapshot(self, index: int) -> None:
        """Note that all entries up to `index` were applied at once, without results."""
        ...

    def changed(self) -> None:
        """Note that role, term or leader has changed."""
        ...

    def peers_changed(self, addresses: Mapping[str, str]) -> None:
        """Talk to these nodes (id -> peer address) from now on, and to no others."""
        ...

    def failed(self, error: BaseException) -> None:
        """Stop the replica. This is called outside of any call into it."""
        ...


@dataclass(frozen=True, slots=True)
class Boot:
    """The initial data of a replica.

    `boot_id` grows with each run of the node. The state machine has already been restored from
    `snapshot`. `peer_runs` has the last run seen of each peer. `may_found`: the node started with
    the permission to found a cluster."""

    boot_id: int
    entries: Sequence[Entry]
    reset: bool
    commit_index: int
    term: int
    voted_for: str | None
    snapshot: SnapshotMeta | None
    join_state: JoinState = VOTES_ALREADY
    peer_runs: Mapping[str, PeerRun] = field(default_factory=dict)
    snapshot_bytes: int = 0
    read_log: ReadLog | None = None
    may_found: bool = False


@dataclass(frozen=True, slots=True)
class OwnRun:
    """The present run of this node.

    `is_new`: its directory is new, and it takes no part yet. `runs` has the last runs with this
    directory. `recovered_index` is the last log index that this run found on disk. `address` is
    its peer address: the configured one until it votes. `history_id` is that of its cluster, or ""
    until it has one."""

    boot_id: int
    run_id: str = ""
    is_new: bool = False
    runs: tuple[PeerRun, ...] = ()
    lineage: Lineage = NEVER_RESTORED
    recovered_index: int = 0
    address: str = ""
    history_id: str = ""
