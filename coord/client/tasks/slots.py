"""The slots of one worker: which ones a node may fill, and when they are free again.

    free -> stated to the node -> in use by a task -> free, as its result is sent
     ^             |
     +- taken back +

Every slot is in one of these places. So no node can send more tasks than there are slots, whatever
was lost on the way. While as many results as there are slots wait for their answers, further
results free their slots only when they are answered.

A task that waits can lend its slot. If that is stated or filled when the task takes it back, the
number of free slots is negative until another task leaves.
"""

from __future__ import annotations

import math
from collections.abc import Iterable

from coord.common.records import dataclass

MAX_STATED = 1_000  # the most credit that a node accepts: what one claim can take
Key = tuple[str, int]  # a task, and the fencing token under which it is held


@dataclass(frozen=True, slots=True)
class Leaving:
    """The slots whose tasks are being settled. `early` of them are free already. `late` are the
    tasks whose slots become free with the answer."""

    early: int
    late: tuple[Key, ...]


class Slots:
    """The slots of one worker."""

    def __init__(self, total: int) -> None:
        self.arrivals = 0  # tasks, since the start
        self.limit: float = math.inf  # of active tasks, while the cluster is congested
        self.total = total
        self._free = total
        self._stated = 0
        self._in_use: set[Key] = set()
        self._kept: set[Key] = set()
        self._lent: set[Key] = set()  # in use, and also counted as free
        self._settling = 0  # already free, although the results of their tasks are not answered

    @property
    def in_use(self) -> int:
        """The number of slots with a task in them."""
        return len(self._in_use)

    @property
    def active(self) -> int:
        """The number of tasks that have not lent their slot."""
        return len(self._in_use) - len(self._lent)

    @property
    def has_unstated(self) -> bool:
        """True if there are free slots that the node does not know of."""
        return self._free > 0

    @property
    def is_limited(self) -> bool:
        """True if `limit` is in force."""
        return self.limit < math.inf

    @property
    def stated_beyond_limit(self) -> float:
        """The number of stated slots that `limit` does not allow to be filled."""
        return min(self._stated, self.active + self._stated - self.limit)

    def raise_limit(self, factor: float) -> None:
        """Multiply `limit`, and remove it once it allows all slots."""
        self.limit = math.inf if self.limit * factor >= self.total else self.limit * factor

    def awaits_tasks(self) -> bool:
        """Return whether the node may send a task."""
        return self._stated > 0

    def resize(self, total: int) -> bool:
        """Change the number of slots. Return whether a node may still fill removed ones."""
        change, self.total = total - self.total, total
        self._free += change
        return change < 0 and self._free < 0 < self._stated

    def state(self) -> int:
        """Count the free slots, and mark them as stated: the node is told about them, and may fill
        them."""
        most = min(MAX_STATED, self.limit - self.active)
        stated = max(0, int(min(self._free, most - self._stated)))
        self._free -= stated
        self._stated += stated
        return stated

    def fill(self, key: Key) -> None:
        """Fill a stated slot with a task that has come."""
        self._stated -= 1
        self.arrivals += 1
        self._in_use.add(key)

    def fill_taken(self, key: Key) -> None:
        """Fill a slot that was taken back with a task that came all the same. The task must not be
        passed on."""
        self.arrivals += 1
        self._in_use.add(key)

    def take_back(self) -> int:
        """Take back all stated slots: the node will fill no more. Those that it has not filled
        belong to nobody until `give`."""
        taken, self._stated = self._stated, 0
        return taken

    def give(self, count: int) -> None:
        """Free the slots that were taken back."""
        self._free += count

    def keep(self, key: Key) -> None:
        """Keep the slot of this task in use when the task is settled."""
        if key in self._in_use:
            self._kept.add(key)

    def lend(self, key: Key) -> None:
        """Count the slot of this task as free, although the task is still held."""
        if key in self._in_use and key not in self._lent:
            self._lent.add(key)
            self._free += 1

    def reclaim(self, key: Key) -> None:
        """Take back the slot of this task, if it is lent."""
        if key in self._lent:
            self._lent.remove(key)
            self._free -= 1

    def leave(self, key: Key) -> bool:
        """Free the slot of this task. Returns False if it was free already."""
        self._kept.discard(key)
        self.reclaim(key)
        if key not in self._in_use:
            return False
        self._in_use.remove(key)
        self._free += 1
        return True

    def settle(self, keys: Iterable[Key]) -> Leaving:
        """Note that the results of these tasks are being sent. `settled` must follow."""
        leaving = [key for key in keys if key in self._in_use and key not in self._kept]
        early = leaving[: max(0, self.total - self._settling)]
        for key in early if self._lent else ():
            self.reclaim(key)
        self._in_use.difference_update(early)
        self._settling += len(early)
        self._free += len(early)
        return Leaving(len(early), tuple(leaving[len(early) :]))

    def settled(self, leaving: Leaving) -> None:
        """Note that the results are answered, or given up."""
        self._settling -= leaving.early
        for key in leaving.late:
            self.leave(key)
