"""The errors of the value store."""

from __future__ import annotations

from coord.storage.wal.errors import StorageError


class StoreReplacedError(StorageError):
    """Files of the store were damaged or deleted, so no value counts as durable until it is written
    again. The failed change can be repeated. Reads still find whatever is intact."""


class ValueUnavailableError(Exception):
    """A value is missing or damaged on this node, and no other node supplied it.

    `lost`: every other member answered that it has no copy. Otherwise a retry may succeed."""

    def __init__(self, key: bytes, *, lost: bool) -> None:
        others = (
            "no other node has a copy; restore a backup, or delete the task, workflow or blob that "
            "it belongs to"
            if lost
            else "no reachable node has a copy; retry when all nodes are up"
        )
        super().__init__(f"value {key[:8].hex()} is missing or damaged on this node, and {others}")
        self.key = key
        self.lost = lost
