"""The bytes of the step inputs in journals: see `coord.core.journal.inputs`."""

from __future__ import annotations

from typing import Any

from coord.core.base.names import Name
from coord.core.base.sharded import ShardedDict


class InputSizes:
    """Derived totals. Only `total` includes the journals of purged tasks until they are removed."""

    __slots__ = ("by_namespace", "by_queue", "by_task", "total")

    def __init__(self) -> None:
        self.by_task: ShardedDict[int, int] = ShardedDict()
        self.by_queue: ShardedDict[Name, int] = ShardedDict()
        self.by_namespace: ShardedDict[str, int] = ShardedDict()
        self.total = 0

    def of_task(self, serial: int) -> int:
        return (self.by_task.get(serial) or 0) if self.total else 0

    def add(self, serial: int, queue: Name, size: int) -> None:
        """Count bytes of a task. A negative size subtracts."""
        self.total += size
        _add(self.by_task, serial, size)
        _add(self.by_queue, queue, size)
        _add(self.by_namespace, queue[0], size)

    def disown(self, serial: int, queue: Name) -> None:
        """Note that a task is purged."""
        if size := self.of_task(serial):
            self.add(serial, queue, -size)
            self.total += size


def _add(sizes: ShardedDict[Any, int], key: Any, size: int) -> None:
    if total := (sizes.get(key) or 0) + size:
        sizes.put(key, total)
    else:
        sizes.discard(key)
