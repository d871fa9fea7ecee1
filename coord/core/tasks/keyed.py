"""The unfinished tasks of a queue that have needs: how many there are of each kind, and which ones
have a concurrency key."""

from __future__ import annotations

from coord.core.base.lines import Lines
from coord.core.base.sorted_keys import SortedKeys
from coord.core.scheduling.lanes import ClassKey
from coord.core.scheduling.needs import Needs, pinned_to


class KeyedTasks:
    """The serials of tasks with a concurrency key: those that run, and those that wait for a
    worker, a retry or their time."""

    __slots__ = ("kinds", "lines", "running", "waiting")

    def __init__(self) -> None:
        # The scheduling classes that claims may have to look at one by one, now or later.
        self.kinds: dict[ClassKey, int] = {}
        self.running: dict[str, SortedKeys[int]] = {}
        self.waiting: dict[str, SortedKeys[int]] = {}
        self.lines: Lines[tuple[str, int]] = Lines()  # see `coord.core.tasks.turns`

    def count(self, key: str) -> int:
        """Return the number of unfinished tasks with a key."""
        return len(self.running.get(key, ())) + len(self.waiting.get(key, ()))

    def oldest(self, key: str) -> int:
        """Return the serial of the unfinished task that was submitted first. The key has some."""
        return min([one[key].first() for one in (self.running, self.waiting) if key in one])

    def enter(self, kind: str, needs: Needs, serial: int, *, runs: bool) -> None:
        """Note a task that runs, or waits, from now on. `kind`: its type."""
        at = (kind, pinned_to(0, needs.demands))
        self.kinds[at] = self.kinds.get(at, 0) + 1
        if needs.concurrency_key:
            _add(self.running if runs else self.waiting, needs.concurrency_key, serial)

    def change_kind(self, kind: str, before: Needs | None, after: Needs | None) -> None:
        """Note that a task has other demands. Its keys stay."""
        for needs, change in ((after, 1), (before, -1)):
            if needs is not None:
                at = (kind, pinned_to(0, needs.demands))
                self.kinds[at] = self.kinds.get(at, 0) + change
                if not self.kinds[at]:
                    del self.kinds[at]

    def start(self, needs: Needs, serial: int) -> None:
        """Note that a task that waited runs."""
        if needs.concurrency_key:
            _remove(self.waiting, needs.concurrency_key, serial)
            _add(self.running, needs.concurrency_key, serial)

    def leave(self, kind: str, needs: Needs, serial: int, *, runs: bool) -> None:
        """Forget a task that runs, or waits, no more."""
        at = (kind, pinned_to(0, needs.demands))
        left = self.kinds[at] - 1
        if left:
            self.kinds[at] = left
        else:
            del self.kinds[at]
        if needs.concurrency_key:
            _remove(self.running if runs else self.waiting, needs.concurrency_key, serial)


def _add(index: dict[str, SortedKeys[int]], key: str, serial: int) -> None:
    index.setdefault(key, SortedKeys()).add(serial)


def _remove(index: dict[str, SortedKeys[int]], key: str, serial: int) -> None:
    serials = index[key]
    serials.remove_first(serial)
    if not len(serials):
        del index[key]
