"""An index of the schedules, rates and budgets that connected workers have in their code.

It is derived from the catalogs of task types that have workers."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from coord.core.base.names import Name
from coord.core.base.table import Row

Mention = tuple[str, Row]
"""The name of a limit and its declared numbers, or the name of a schedule and an empty row."""


class Mentions:
    """For each mention in a namespace, the number of catalogs that have it in each queue."""

    __slots__ = ("counts",)

    def __init__(self) -> None:
        self.counts: dict[tuple[str, Mention], dict[str, int]] = {}

    def count(self, queue: Name, mentions: Iterable[Mention], change: int) -> None:
        """Add a catalog that has got its first worker, or subtract one that has lost its last."""
        for mention in mentions:
            queues = self.counts.setdefault((queue[0], mention), {})
            if total := queues.pop(queue[1], 0) + change:
                queues[queue[1]] = total
            if not queues:
                del self.counts[queue[0], mention]

    def queues(self, name: Name, numbers: Row = ()) -> Collection[str]:
        """Return the queues whose workers declare a schedule, or a limit with these numbers."""
        return self.counts.get((name[0], (name[1], numbers)), ())
