"""The write operations that a replica sends to its storage, in one ordered stream."""

from __future__ import annotations

from collections.abc import Callable

from coord.common.records import dataclass
from coord.storage.wal import JoinState

Entry = tuple[bytes, int, int]  # command, index, term


@dataclass(slots=True)
class AppendEntry:
    """Append one entry to the log."""

    entry: Entry


@dataclass(frozen=True, slots=True)
class TruncateFrom:
    """Drop the entries from `index` on."""

    index: int


@dataclass(frozen=True, slots=True)
class ResetLog:
    """Drop the whole log, and start it anew with `base`, the last entry of a snapshot."""

    base: Entry


@dataclass(frozen=True, slots=True)
class StoreVote:
    """Store term and vote. `voted_for` is None if the node has not voted."""

    term: int
    voted_for: str | None


@dataclass(frozen=True, slots=True)
class StoreJoinState:
    """Store how far this node has joined its cluster."""

    join_state: JoinState


@dataclass(frozen=True, slots=True)
class StoreBoot:
    """Store the number from which the runs of this node count."""

    boot_id: int


@dataclass(frozen=True, slots=True)
class Done:
    """Do nothing: this replaces an operation that was carried out ahead of earlier ones."""


@dataclass(frozen=True, slots=True)
class DropBefore:
    """Allow the storage to delete the entries below `index`. It need not do so."""

    index: int


@dataclass(frozen=True, slots=True)
class StartSegment:
    """Store later entries in a new file, so that `DropBefore` can delete all earlier ones."""


WriteOp = (
    AppendEntry
    | TruncateFrom
    | ResetLog
    | StoreVote
    | StoreJoinState
    | StoreBoot
    | DropBefore
    | StartSegment
    | Done
)

WriteSink = Callable[[int, WriteOp], None]
"""A function that takes operation number `sequence` (1, 2, 3, ...). It is reported later when the
operation is durable."""
