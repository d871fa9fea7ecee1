"""The errors of storage.

A node refuses to start on damaged data. After a full disk, a call can be retried. A failed sync
ends the use of the file for good."""

from __future__ import annotations

REJOIN_ADVICE = (
    "stop this node, move its data directory away, and restart it: it copies the state from the "
    "other nodes automatically and resumes voting when that is safe, which requires all other "
    "nodes to be reachable. Do this on one node at a time ('coord status' shows it as a learner "
    "until it is done), never on a majority of the nodes at once"
)


class StorageError(Exception):
    """The base of all errors that coord.storage.wal raises about files."""


class StorageDamagedError(StorageError):
    """Durable data is missing or has changed. The node must not start with it.

    `offset` is the byte position in `path`; -1 stands for the file as a whole."""

    def __init__(self, path: str, offset: int, what: str, advice: str = REJOIN_ADVICE) -> None:
        place = path if offset < 0 else f"{path} at byte {offset}"
        super().__init__(f"storage is damaged: {place}: {what}. What to do: {advice}")
        self.path = path
        self.offset = offset
        self.what = what
        self.advice = advice


class StorageUnusableError(StorageError):
    """The system does not let this node read its files. That is no damage: once the cause is gone,
    the data is as good as it was."""

    def __init__(self, path: str, operation: str, reason: str, advice: str) -> None:
        super().__init__(f"cannot {operation} {path}: {reason}. What to do: {advice}")
        self.path = path
        self.operation = operation
        self.reason = reason
        self.advice = advice


class DiskFullError(StorageError):
    """There is no space or quota left (ENOSPC, EDQUOT).

    The error is definite: nothing of the failed call is kept, and the same call can succeed once
    there is space."""

    def __init__(self, path: str, advice: str = "") -> None:
        what_to_do = f". What to do: {advice}" if advice else ""
        super().__init__(f"no space left to write {path}{what_to_do}")
        self.path = path
        self.advice = advice


class SyncFailedError(StorageError):
    """A write or sync failed in a way that leaves the durable content of the file unknown.

    The call is never retried. After a failed fsync, the kernel may have dropped the dirty pages,
    and a second fsync would report success for data that is gone (Rebello et al., "Can Applications
    Recover from fsync Failures?", USENIX ATC 2020). The node has to stop, and recovery reads what
    is on disk."""

    def __init__(self, path: str, operation: str, reason: str, advice: str = "") -> None:
        what_to_do = f". What to do: {advice}" if advice else ""
        text = f"{operation} of {path} failed: {reason}; the node must stop{what_to_do}"
        super().__init__(text)
        self.path = path
        self.operation = operation
        self.reason = reason
        self.advice = advice


def is_failed_sync(error: object) -> bool:
    """Return whether a sync has failed, as opposed to a write or another call. The system may
    report that only once, so it matters for the whole directory, even if the file does not."""
    return isinstance(error, SyncFailedError) and error.operation == "sync"


class SnapshotRejectedError(StorageError):
    """A received snapshot is not the announced one. It was dropped; nothing else changed."""


class DataDirectoryLostError(StorageError):
    """The data directory was removed or replaced while the node was running. The node has to stop,
    because its next start would not find anything that it writes now."""

    def __init__(self, path: str, what: str) -> None:
        super().__init__(
            f"data directory {path}: {what} while this node was running. The node is stopping "
            "because any write that it acknowledged now would be lost. What to do: if the "
            "directory was moved, move it back and restart the node; if it was replaced, find out "
            "which one is right before you restart; if it is gone, start the node with an empty "
            "one: it copies the state from the other nodes and resumes voting when that is safe. "
            "Never do that on a majority of the nodes at once"
        )
        self.path = path


class DataDirectoryError(StorageError):
    """This node cannot use the data directory. It is in use, belongs to another node or cluster, or
    has a newer format. The message says which, and what to do."""
