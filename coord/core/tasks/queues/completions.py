"""The serials of a retention line, in the order in which their tasks completed."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from itertools import chain
from typing import Final

from coord.core.base.table import Table
from coord.core.tasks.records import Task

_CHUNK: Final = 512


class Completions:
    """A queue from which any item can be removed. A single deque would be searched from its start,
    which takes milliseconds for each of a million tasks."""

    __slots__ = ("_chunks", "_size")

    def __init__(self) -> None:
        self._chunks: list[deque[int]] = []  # none is empty
        self._size = 0

    def __len__(self) -> int:
        return self._size

    def __iter__(self) -> Iterator[int]:
        return chain.from_iterable(self._chunks)

    def first(self) -> int:
        return self._chunks[0][0]

    def append(self, serial: int) -> None:
        chunks = self._chunks
        if not chunks or len(chunks[-1]) >= _CHUNK:
            chunks.append(deque())
        chunks[-1].append(serial)
        self._size += 1

    def popleft(self) -> int:
        chunk = self._chunks[0]
        serial = chunk.popleft()
        self._size -= 1
        if not chunk:
            del self._chunks[0]
        return serial

    def remove(self, task: Task, tasks: Table[int, Task]) -> None:
        """Remove a task of the line. The line is sorted by `mod_revision`."""
        chunks = self._chunks
        low, high = 0, len(chunks) - 1
        while low < high:
            middle = (low + high) // 2
            if tasks[chunks[middle][-1]].mod_revision < task.mod_revision:
                low = middle + 1
            else:
                high = middle
        chunks[low].remove(task.serial)
        self._size -= 1
        if not chunks[low]:
            del chunks[low]
