"""The history of workflows' boards, from which a fork gets the board as of its fork point.

A fork inherits whole nodes, so the history needs only the last value that each node wrote to each
key. The newest value of a key is on the board, and moves here when another writer replaces it. A
full history never refuses a write: it records the gap. A fork whose board cannot be reconstructed
gets the board as it is now; below BOARD_COPY_LEVEL, such a fork is refused."""

from __future__ import annotations

from collections.abc import Callable, Container
from dataclasses import field
from itertools import islice
from typing import Final

from coord.common.records import NamedTuple, dataclass
from coord.core.base.context import Context
from coord.core.base.levels import BOARD_HISTORY_LEVEL
from coord.core.base.table import GivenRow, Row, Table
from coord.core.blobs.store import BlobStore
from coord.core.boards.store import (
    ALL_KEYS,
    ENTRY_US,
    Author,
    BoardStore,
    Entry,
    Scope,
    entry_size,
)
from coord.core.tasks.boards import BoardConflict
from coord.core.tasks.records import serial_of

OUTSIDE: Final = ""  # a writer that is not part of the workflow; every fork keeps its writes
MAX_ROWS: Final = 20_000
MAX_BYTES: Final = 67_108_864
_ROW_BYTES: Final = 400

WritesId = tuple[int, str, str]
"""The serial of a workflow, a key and a writer. `ALL_KEYS` stands for writes to a full history."""


class Writes(NamedTuple):
    """The writes of one node to one key, by their revisions. The last one was computed from all
    values of the key since `base`. `entry` is None for a deletion and for the newest value."""

    namespace: str
    first: int
    last: int
    base: int
    is_lost: bool = False
    entry: Entry | None = None


@dataclass(slots=True)
class Summary:
    """The derived data of one history."""

    rows: int = 0
    size: int = 0
    blob_size: int = 0
    newest: dict[str, str] = field(default_factory=dict)  # the last writer of each key


class _Rewound(NamedTuple):
    entries: dict[str, Entry]
    writes: dict[tuple[str, str], Writes]  # by key and writer


def writes_size(at: WritesId, writes: Writes) -> int:
    """Return the bytes that a row counts for."""
    entry, size = writes.entry, _ROW_BYTES + len(at[1]) + len(at[2])
    return size if entry is None else size + entry_size("", entry.value, entry.author)


class BoardsWithHistory(BoardStore):
    """All boards, and the histories of those that belong to workflows."""

    __slots__ = ("history", "kept_in", "node_of", "purged", "summaries")

    def __init__(
        self, blobs: BlobStore, bytes_in: dict[str, int], node_of: Callable[[int, int], str]
    ) -> None:
        super().__init__(blobs, bytes_in)
        self.node_of = node_of  # see `coord.core.boards.authors`
        self.history: Table[WritesId, Writes] = Table(
            "board_history", _writes_row, _writes_in, place=1142
        )
        self.purged: Table[int, str] = Table(  # workflows whose history is yet to be removed
            "dropped_board_histories", _purged_row, _purged_in, place=1144
        )
        # ---- derived
        self.summaries: dict[int, Summary] = {}
        self.kept_in: dict[str, int] = {}  # the weight of earlier values, by namespace

    def weight_of(self, entry: Entry) -> int:
        """Return the bytes that an earlier value keeps in use, including its blob."""
        size = entry_size("", entry.value, entry.author)
        return size + self._blobs.size_of_content(entry.content)

    def record(
        self, ctx: Context, scope: Scope, key: str, writer: str, is_update: bool, has_room: bool
    ) -> None:
        """Record a write that the next revision makes. `has_room`: quotas allow the old value."""
        namespace, workflow, revision = scope[0], scope[1], ctx.revision + 1
        summary = self.summaries.get(workflow) or Summary()
        if summary.rows >= MAX_ROWS or ALL_KEYS in summary.newest:
            self._set(ctx, (workflow, ALL_KEYS, writer), Writes(namespace, 0, revision, 0))
            return
        old, previous = self.entry(scope, key), summary.newest.get(key, OUTSIDE)
        newest = self.history.get((workflow, key, previous))
        if newest is None and writer == OUTSIDE:
            return
        if newest is None and old is not None:
            newest = Writes(namespace, old.version, old.version, old.version)
        if newest is not None and old is not None and previous != writer:
            size = len(key) + self.weight_of(old)
            fits = has_room and summary.size + summary.blob_size + size <= MAX_BYTES
            kept = newest._replace(entry=old) if fits else newest._replace(is_lost=True)
            self._set(ctx, (workflow, key, previous), kept)
        own = self.history.get((workflow, key, writer))
        base = newest.base if is_update and newest is not None else revision
        first = revision if own is None else own.first
        self._set(ctx, (workflow, key, writer), Writes(namespace, first, revision, base))

    def _set(self, ctx: Context, at: WritesId, writes: Writes) -> None:
        old = self.history.get(at)
        if writes.entry is not None:
            ctx.refs.hold(writes.namespace, writes.entry.value)
        if old is None:
            self.history.insert(at, writes)
        else:
            self.history.replace(at, writes)
        self.index(at, writes)
        if old is not None:
            self._release_writes(ctx, at, old)

    def index(self, at: WritesId, writes: Writes) -> None:
        """Add a stored row to the derived data."""
        newest = self.summaries.setdefault(at[0], Summary()).newest
        if writes.last >= self.history[at[0], at[1], newest.get(at[1], at[2])].last:
            newest[at[1]] = at[2]
        self._count_writes(at, writes, 1)

    def _count_writes(self, at: WritesId, writes: Writes, change: int) -> None:
        summary, size = self.summaries[at[0]], change * writes_size(at, writes)
        summary.rows += change
        summary.size += size
        self._account(writes.namespace, size)
        if writes.entry is None:
            return
        if kept := self.kept_in.pop(writes.namespace, 0) + change * self.weight_of(writes.entry):
            self.kept_in[writes.namespace] = kept
        if writes.entry.content:
            summary.blob_size += change * self._blobs.size_of_content(writes.entry.content)
            self._blobs.borrow(writes.entry.content, change)

    def _release_writes(self, ctx: Context, at: WritesId, writes: Writes) -> None:
        self._count_writes(at, writes, -1)
        if writes.entry is not None:
            ctx.refs.drop(writes.namespace, writes.entry.value)

    def _rows_of(self, workflow: int, at_most: int | None) -> list[WritesId]:
        rows = self.history.keys_between((workflow, "", ""), (workflow + 1, "", ""))
        return list(islice(rows, at_most))

    # ---- forks

    def check_copy(
        self, ctx: Context, workflow: int, inherited: Container[str]
    ) -> BoardConflict | None:
        """Return why the writes of these nodes cannot be separated from the others, or None."""
        if ctx.level < BOARD_HISTORY_LEVEL:
            return None
        found = self._rewind(ctx.namespace, workflow, inherited)
        if isinstance(found, BoardConflict):
            return found
        # Writes from before the history began cannot be undone, but their authors are known.
        for task_id, key in {one.author.task_id: key for key, one in found.entries.items()}.items():
            writer = self.node_of(workflow, serial_of(task_id))
            if writer != OUTSIDE and writer not in inherited:
                return BoardConflict("board_lost", key)
        return None

    def copy(self, ctx: Context, original: int, workflow: int, inherited: Container[str]) -> None:
        """Give a fork its board and the history of that. `check_copy` has accepted it."""
        found = self._rewind(ctx.namespace, original, inherited)
        assert isinstance(found, _Rewound)
        if found.entries:
            self._create(ctx, workflow, found.entries, self.of_workflow(ctx.namespace, original))
        for (key, writer), writes in found.writes.items():
            self._set(ctx, (workflow, key, writer), writes)

    def copy_current(self, ctx: Context, original: int, workflow: int) -> None:
        """Give a fork the board of its source as it is now. The fork's history begins as a full
        one, which names only the writers, so that its own forks are not mistaken for exact."""
        if entries := self._entries(ctx.namespace, original):
            self._create(ctx, workflow, entries, self.of_workflow(ctx.namespace, original))
        authors = {one.author.task_id for one in entries.values()}
        writers = {self.node_of(original, serial_of(one)) for one in authors}
        for writer in sorted(writers.union([at[2] for at in self._rows_of(original, None)])):
            self._set(ctx, (workflow, ALL_KEYS, writer), Writes(ctx.namespace, 0, ctx.revision, 0))

    def _entries(self, namespace: str, workflow: int) -> dict[str, Entry]:
        board = self.of_workflow(namespace, workflow)
        places = [] if board is None else self.keys_of(board.serial, board.keys)
        return {at[1]: self.entries[at] for at in places}

    def _rewind(
        self, namespace: str, workflow: int, inherited: Container[str]
    ) -> _Rewound | BoardConflict:
        found = _Rewound(self._entries(namespace, workflow), {})
        kept: dict[str, dict[str, Writes]] = {}
        undone: dict[str, dict[str, Writes]] = {}
        for at in self._rows_of(workflow, None):
            is_kept = at[2] == OUTSIDE or at[2] in inherited
            (kept if is_kept else undone).setdefault(at[1], {})[at[2]] = self.history[at]
            if is_kept:
                found.writes[at[1], at[2]] = self.history[at]
        if undone and (ALL_KEYS in kept or ALL_KEYS in undone):
            return BoardConflict("board_full", "")
        for key, others in undone.items():
            if why := _rewind_key(found, key, kept.get(key, {}), list(others.values())):
                return BoardConflict(why, key)
        return found

    # ---- sizes and removal

    def entry_bytes(self, namespace: str, workflow: int) -> int:
        """Return the bytes of the entries on a workflow's board and in its history."""
        summary = self.summaries.get(workflow) or Summary()
        return super().entry_bytes(namespace, workflow) + summary.size

    def total_bytes(self, namespace: str, workflow: int) -> int:
        """Return `entry_bytes` plus the bytes of large values."""
        summary = self.summaries.get(workflow) or Summary()
        return super().total_bytes(namespace, workflow) + summary.size + summary.blob_size

    def copy_us(self, namespace: str, workflow: int) -> int:
        """Return the cost of copying a workflow's board and its history."""
        summary = self.summaries.get(workflow) or Summary()
        return super().copy_us(namespace, workflow) + 2 * summary.rows * ENTRY_US

    def workflow_purged(self, ctx: Context, namespace: str, workflow: int) -> None:
        """Remove the board of a workflow, and leave its history to `collect`."""
        super().workflow_purged(ctx, namespace, workflow)
        if workflow in self.summaries and workflow not in self.purged:
            self.purged.insert(workflow, namespace)

    def has_dropped(self) -> bool:
        """Return whether `collect` has work."""
        return self.dropped.size > 0 or self.purged.size > 0

    def collect(self, ctx: Context, at_most: int) -> int:
        """Remove the next rows of dropped boards and histories, and return their number."""
        done = super().collect(ctx, at_most)
        while done < at_most and self.purged.size:
            workflow = next(iter(self.purged))
            for at in self._rows_of(workflow, at_most - done):
                self._release_writes(ctx, at, self.history.remove(at))
                done += 1
            if not self.summaries[workflow].rows:
                del self.summaries[workflow]
                self.purged.remove(workflow)
        return done


def _rewind_key(found: _Rewound, key: str, kept: dict[str, Writes], undone: list[Writes]) -> str:
    """Take the `undone` writes out of a key. Return the reason if that is impossible."""
    current = found.entries.pop(key, None)
    if not kept:
        return ""
    newest = max([(writes.last, writer) for writer, writes in kept.items()])[1]
    left, undone_until = sorted(undone, key=lambda one: -one.first), 0
    for writer, writes in sorted(kept.items(), key=lambda pair: pair[1].last):
        while left and left[-1].first < writes.last:
            undone_until = max(undone_until, left.pop().last)
        if writes.base < writes.last and undone_until >= writes.base:  # it updated an undone value
            if writer == newest:
                return "board_mixed"
            found.writes[key, writer] = writes._replace(entry=None, is_lost=True)
    writes = kept[newest]
    if writes.is_lost:
        return "board_lost"
    entry = writes.entry if left or undone_until > writes.last else current
    if entry is not None:
        found.entries[key] = entry
    found.writes[key, newest] = writes._replace(entry=None)
    return ""


def _writes_row(at: WritesId, writes: Writes) -> Row:
    row, entry = (*at, *writes[:5]), writes.entry
    return row if entry is None else (*row, *entry[:4], *entry.author)


def _writes_in(row: GivenRow) -> tuple[WritesId, Writes]:
    entry = Entry(row[8], row[9], row[10], row[11], Author(*row[12:])) if len(row) > 8 else None
    return (row[0], row[1], row[2]), Writes(row[3], row[4], row[5], row[6], row[7], entry)


def _purged_row(workflow: int, namespace: str) -> Row:
    return (workflow, namespace)


def _purged_in(row: GivenRow) -> tuple[int, str]:
    return row[0], row[1]
