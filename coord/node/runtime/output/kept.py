"""The output of tasks that is kept in memory, within bounds.

Each task keeps its newest chunks. When a user has very many tasks, they get equal shares of the
memory. If that is full, the user who holds the most loses the least recently written output.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import Counter, OrderedDict
from collections.abc import Iterable
from typing import Final

MAX_BYTES: Final = 128 * 1024 * 1024
MAX_TASK_BYTES: Final = 1024 * 1024
# The memory that an attempt, and a chunk, take beside their data.
ATTEMPT_BYTES: Final = 1_000
CHUNK_BYTES: Final = 100

Chunk = tuple[int, bytes]
"""The number of a chunk in its attempt, and its data."""


class Ring:
    """The newest chunks of one attempt. `last` is the highest number that a chunk has had."""

    __slots__ = ("_data", "_numbers", "last", "size", "token", "user")

    def __init__(self, token: int, user: str = "") -> None:
        self.token = token
        self.user = user
        self.last = 0
        self.size = ATTEMPT_BYTES
        self._numbers: list[int] = []
        self._data: list[bytes] = []

    def add(self, number: int, data: bytes) -> None:
        """Add a chunk. One that is not newer than all others is known, and changes nothing."""
        if number > self.last:
            self.last = number
            self.size += len(data) + CHUNK_BYTES
            self._numbers.append(number)
            self._data.append(data)

    def shrink(self, size: int) -> None:
        """Drop the oldest chunks until the ring has at most this size, but never the newest one."""
        count = 0
        while self.size > size and count < len(self._data) - 1:
            self.size -= len(self._data[count]) + CHUNK_BYTES
            count += 1
        del self._numbers[:count], self._data[:count]

    def behind(self, number: int, most_bytes: int) -> tuple[list[bytes], int]:
        """Return the chunks behind this number, as many as fit but at least one, and the number of
        the last of them. Without any, that is the given number."""
        start = end = bisect_right(self._numbers, number)
        while end < len(self._data) and (end == start or most_bytes > 0):
            most_bytes -= len(self._data[end])
            end += 1
        return self._data[start:end], self._numbers[end - 1] if end > start else number


class KeptOutput:
    """The rings of all tasks. `forgotten` is the highest fencing token of an attempt whose ring
    went for want of room."""

    def __init__(self, max_bytes: int = MAX_BYTES, max_task_bytes: int = MAX_TASK_BYTES) -> None:
        self._max_bytes = max_bytes
        self._max_task_bytes = max_task_bytes
        self._rings: dict[str, Ring] = {}
        self._tasks_of: dict[str, OrderedDict[str, None]] = {}  # least recently written first
        self._held: Counter[str] = Counter()
        self.used = 0
        self.forgotten = 0

    def __len__(self) -> int:
        """Return the number of tasks with output."""
        return len(self._rings)

    def find(self, task_id: str) -> Ring | None:
        """Return the output of the newest attempt that has any."""
        return self._rings.get(task_id)

    def add(self, task_id: str, token: int, chunks: Iterable[Chunk], user: str = "") -> None:
        """Add chunks, in the order of their numbers. The first word of a newer attempt replaces the
        output of the one before it."""
        ring = self._rings.get(task_id)
        if ring is not None and ring.token != token:
            if ring.token > token:
                return
            self.drop(task_id, ring.token)
            ring = None
        before = 0 if ring is None else ring.size
        if ring is None:
            ring = self._rings[task_id] = Ring(token, user)
            self._tasks_of.setdefault(user, OrderedDict())[task_id] = None
        tasks = self._tasks_of[ring.user]
        for number, data in chunks:
            ring.add(number, data)
        ring.shrink(min(self._max_task_bytes, self._share_of(ring.user) // len(tasks)))
        self.used += ring.size - before
        self._held[ring.user] += ring.size - before
        tasks.move_to_end(task_id)
        self._make_room()

    def drop(self, task_id: str, token: int) -> None:
        """Forget the output of an attempt, if it is still there."""
        ring = self._rings.get(task_id)
        if ring is not None and ring.token == token:
            del self._rings[task_id], self._tasks_of[ring.user][task_id]
            self.used -= ring.size
            self._held[ring.user] -= ring.size
            if not self._held[ring.user]:
                del self._held[ring.user], self._tasks_of[ring.user]

    def clear(self) -> None:
        """Forget everything."""
        self._rings.clear()
        self._tasks_of.clear()
        self._held.clear()
        self.used = self.forgotten = 0

    def _share_of(self, user: str) -> int:
        """Return what the other users leave free, but at least an equal part."""
        free = self._max_bytes - self.used + self._held[user]
        return max(free, self._max_bytes // len(self._tasks_of))

    def _make_room(self) -> None:
        while self.used > self._max_bytes and len(self._rings) > 1:
            task_id = next(iter(self._tasks_of[self._held.most_common(1)[0][0]]))
            ring = self._rings[task_id]
            self.drop(task_id, ring.token)
            self.forgotten = max(self.forgotten, ring.token)
