"""The bytes of the step inputs in journals: see `coord.core.journal.inputs`."""

from __future__ import annotations

from typing import Any

from coord.core.base.names import Name
from coord.core.base.sharded import ShardedDict
from coord.core.base.values import REF_BYTES, Ref, Value, size_of


class InputSizes:
    """Derived totals. Those of the cluster include the journals that purged tasks have left."""

    __slots__ = ("by_namespace", "by_queue", "by_task", "on_disk", "refs", "total")

    def __init__(self) -> None:
        self.by_task: ShardedDict[int, int] = ShardedDict()
        self.by_queue: ShardedDict[Name, int] = ShardedDict()
        self.by_namespace: ShardedDict[str, int] = ShardedDict()
        self.total = self.on_disk = self.refs = 0

    @property
    def in_memory(self) -> int:
        return self.total - self.on_disk + self.refs * REF_BYTES

    def count(self, held: Value, times: int) -> None:
        """Add (1) or remove (-1) an input in the totals of the cluster."""
        self.total += times * size_of(held)
        if isinstance(held, Ref):
            self.refs += times
            self.on_disk += times * held.size

    def of_task(self, serial: int) -> int:
        return (self.by_task.get(serial) or 0) if self.total else 0

    def add(self, serial: int, queue: Name, size: int) -> None:
        """Attribute bytes to a task. A negative size subtracts."""
        _add(self.by_task, serial, size)
        _add(self.by_queue, queue, size)
        _add(self.by_namespace, queue[0], size)

    def disown(self, serial: int, queue: Name) -> None:
        """Note that a task is purged."""
        if size := self.of_task(serial):
            self.add(serial, queue, -size)


def _add(sizes: ShardedDict[Any, int], key: Any, size: int) -> None:
    if total := (sizes.get(key) or 0) + size:
        sizes.put(key, total)
    else:
        sizes.discard(key)
