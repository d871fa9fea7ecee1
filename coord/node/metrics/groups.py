"""Metrics that are labelled with names that users choose, such as those of queues.

A cluster may have 100,000 queues, so only a limited number get series of their own. A name keeps
its series as long as it exists. The rest are combined under the name `(other)`. A scrape visits a
bounded number of them and the next one continues, so `(other)` shows the last complete pass."""

from __future__ import annotations

import fnmatch
import re
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from itertools import islice
from typing import Final

from prometheus_client.samples import Sample

from coord.core.base.names import DEFAULT_NAMESPACE, Name
from coord.core.state import State
from coord.node.metrics.families import Node, bucket_samples
from coord.node.metrics.pacing import Pacer

OTHER: Final[Name] = (DEFAULT_NAMESPACE, "(other)")
WORK_PER_SCRAPE: Final = 5_000  # for the unnamed members of one group; see `Group.cost`
_NAMES_AT_ONCE: Final = 100

Row = Sequence[float | None]
"""The cells of all columns of one member. None omits a sample."""


@dataclass(frozen=True, slots=True)
class Column:
    """One metric of a group. It takes one cell of a row, or one for each of `states`. A histogram
    takes one for each of `buckets`, and one for its sum. `combine` gives the value of `(other)`,
    or is None if the values of different members cannot be combined."""

    name: str
    help: str
    combine: Callable[[list[float]], float] | None = sum
    states: tuple[str, ...] = ()
    buckets: tuple[str, ...] = ()

    @property
    def kind(self) -> str:
        if self.buckets:
            return "histogram"
        return "counter" if self.name.endswith("_total") else "gauge"

    @property
    def width(self) -> int:
        return len(self.buckets) + 1 if self.buckets else len(self.states) or 1

    def samples(self, labels: dict[str, str], cells: Row) -> Iterator[Sample]:
        if self.buckets:
            *counts, sum_s = (cell or 0 for cell in cells)
            yield from bucket_samples(self.name, labels, self.buckets, counts, sum_s)
        elif self.states:
            for state, cell in zip(self.states, cells, strict=True):
                yield Sample(self.name, {**labels, "state": state}, cell or 0)
        elif cells[0] is not None:
            yield Sample(self.name, labels, cells[0])


@dataclass(frozen=True, slots=True)
class Group:
    """The metrics of one kind of named thing.

    `names_after` yields the names in order, starting after a name. `read` returns the row of a
    name at a cluster time, or None if it no longer exists. `cost` estimates that work, in units of
    about 5 µs. `prepare` is called before `read`, repeatedly until it returns True. A member
    gets series of its own only if `may_name` accepts it. A member that belongs to an `owner`
    is named by `owned_name`, and has both labels."""

    label: str
    columns: tuple[Column, ...]
    names_after: Callable[[State, Name | None], Iterator[Name]]
    read: Callable[[State, Name, int], Row | None]
    cost: Callable[[State, Name], int]
    prepare: Callable[[State, Name], bool] = lambda state, name: True
    may_name: Callable[[Name], bool] = lambda name: True
    owner: str = ""

    @property
    def labels(self) -> tuple[str, ...]:
        return ("ns", self.owner, self.label) if self.owner else ("ns", self.label)

    def labels_of(self, name: Name) -> dict[str, str]:
        """Return the labels of a member."""
        if not self.owner:
            return {"ns": name[0], self.label: name[1]}
        owner, own = split_name(name)
        return {"ns": name[0], self.owner: owner[1], self.label: own or owner[1]}


def owned_name(owner: Name, name: str) -> Name:
    """Return the name of a member that has an owner. No name contains the separator."""
    return owner[0], f"{owner[1]}\0{name}"


def split_name(name: Name) -> tuple[Name, str]:
    """Undo `owned_name`. Any other name is its own owner."""
    owner, _, own = name[1].partition("\0")
    return (name[0], owner), own


class Naming:
    """Which names may appear in labels. `patterns` are shell-style, and match `NAME` in the default
    namespace and `NAMESPACE/NAME` in others."""

    def __init__(self, patterns: Sequence[str], max_names: int) -> None:
        self.max_names = max_names if patterns else 0
        self._match = re.compile("|".join(map(fnmatch.translate, patterns))).match

    def allows(self, name: Name) -> bool:
        return name != OTHER and self._match("/".join(name) if name[0] else name[1]) is not None


class GroupReader:
    """Reads the rows of one group, and remembers which members have their own series."""

    def __init__(self, group: Group, naming: Naming) -> None:
        self.group = group
        self.unnamed = 0  # members in `(other)`
        self._naming = naming
        self._named: dict[Name, None] = {}
        self._cells = [column for column in group.columns for _ in range(column.width)]
        self._counters = [0.0] * len(self._cells)  # of `(other)`, as exported
        self._last_sums = [0.0] * len(self._cells)
        self._other: Row | None = None
        self._other_began_at: float | None = None
        self._term = 0
        # The pass in progress.
        self._cursor: Name | None = None
        self._began_at = 0.0
        self._seen = 0
        self._combined: Row = [None] * len(self._cells)

    @property
    def unnamed_age_s(self) -> float | None:
        """The age of the oldest figure in `(other)`, or None before the first complete pass."""
        return None if self._other_began_at is None else time.monotonic() - self._other_began_at

    async def rows(self, node: Node, pacer: Pacer) -> dict[Name, Row]:
        """Return the rows to export."""
        if node.status.term != self._term:  # another node may have led for a long time
            self._term, self._other, self._other_began_at = node.status.term, None, None
            self._begin_pass()
        rows: dict[Name, Row] = {}
        for name in list(self._named):
            row = await self._read(node, name, pacer)
            if row is None:
                del self._named[name]
            else:
                rows[name] = row
        await self._continue_pass(node, pacer, rows)
        if self._other is not None:
            rows[OTHER] = self._other
        return rows

    async def _read(self, node: Node, name: Name, pacer: Pacer) -> Row | None:
        await pacer.pause()
        while not self.group.prepare(node.state, name):
            await pacer.pause()
        return self.group.read(node.state, name, node.backend.clock.now_ms())

    async def _continue_pass(self, node: Node, pacer: Pacer, named_rows: dict[Name, Row]) -> None:
        if self._cursor is None:
            self._began_at = time.monotonic()
        work = 0
        while work < WORK_PER_SCRAPE:
            # The state changes during a pause, so no iterator may outlive one.
            names = list(islice(self.group.names_after(node.state, self._cursor), _NAMES_AT_ONCE))
            if not names:
                self._finish_pass()
                return
            unnamed: list[Row] = []
            for name in names:
                self._cursor = name
                if name in self._named:
                    continue
                if (row := await self._read(node, name, pacer)) is None:
                    work += 1
                    continue
                if self._admits(name):
                    self._named[name], named_rows[name] = None, row
                    continue
                unnamed.append(row)
                work += self.group.cost(node.state, name)
                if work >= WORK_PER_SCRAPE:
                    break
            self._add(unnamed)

    def _admits(self, name: Name) -> bool:
        has_space = len(self._named) < self._naming.max_names
        owner = split_name(name)[0]
        return has_space and self.group.may_name(owner) and self._naming.allows(owner)

    def _begin_pass(self) -> None:
        self._cursor, self._seen, self._combined = None, 0, [None] * len(self._cells)

    def _add(self, rows: list[Row]) -> None:
        self._seen += len(rows)
        combined: list[float | None] = []
        for column, cells in zip(self._cells, zip(self._combined, *rows, strict=True), strict=True):
            values = [cell for cell in cells if cell is not None]
            combined.append(column.combine(values) if values and column.combine else None)
        self._combined = combined

    def _finish_pass(self) -> None:
        row = list(self._combined)
        for at, column in enumerate(self._cells):
            if column.kind != "gauge":
                # The sum drops when a member is deleted. Prometheus would take that for a restart,
                # and count everything that remains again.
                total = row[at] or 0
                self._counters[at] += max(0, total - self._last_sums[at])
                self._last_sums[at], row[at] = total, self._counters[at]
        self.unnamed, self._other_began_at = self._seen, self._began_at
        self._other = row if self._seen else None
        self._begin_pass()
