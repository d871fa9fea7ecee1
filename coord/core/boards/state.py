"""The tables of the board domain: their size, their derived data and their invariants."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from functools import partial
from typing import Any

from coord.core.base.context import Context
from coord.core.base.invariants import invariant
from coord.core.base.levels import BOARDS_LEVEL
from coord.core.base.limits import Limits
from coord.core.base.table import Table
from coord.core.boards.authors import node_of
from coord.core.boards.history import BoardsWithHistory, writes_size
from coord.core.boards.store import BOARD_BYTES, WATCH_BYTES, Board, BoardStore, WatchId, entry_size
from coord.core.journal.state import JournalTables
from coord.core.state import State
from coord.core.tasks.tables import TaskTables
from coord.core.workflows.state.tables import FlowTables


class BoardTables:
    """The boards, the workflows that own some of them, and the tasks that use them."""

    __slots__ = ("flows", "journals", "store", "tasks")

    def __init__(self, flows: FlowTables) -> None:
        self.flows = flows
        self.journals: JournalTables = flows.journals
        self.tasks: TaskTables = flows.tasks
        self.store = BoardsWithHistory(
            self.tasks.blobs, self.tasks.other_bytes, partial(node_of, flows)
        )

    def tables(self) -> list[Table[Any, Any]]:
        """Return the tables with rows."""
        return [*self.store.tables(), self.store.history, self.store.purged]

    def is_unfinished(self, serial: int) -> bool:
        """Return whether a task with this serial has yet to finish."""
        task = self.tasks.tasks.get(serial)
        return task is not None and not task.finished


def make_tables(limits: Limits, parts: Mapping[str, Any]) -> BoardTables:
    """Return empty tables, and register the hooks that tasks and workflows call."""
    tables = BoardTables(parts["workflows"])
    tables.tasks.boards = tables.store
    return tables


def board_tables(state: State) -> BoardTables:
    """Return the tables of a state."""
    tables: BoardTables = state.parts["boards"]
    return tables


def board_store(state: State) -> BoardsWithHistory:
    """Return the boards of a state."""
    return board_tables(state).store


def tables_size(tables: BoardTables) -> int:
    """Return the bytes of all boards and watches."""
    store = tables.store
    return store.size + store.boards.size * BOARD_BYTES + store.watches.size * WATCH_BYTES


def _owners(store: BoardStore) -> dict[int, tuple[str, Board | None]]:
    """Return the namespace and the board of each serial that may have entries."""
    found: dict[int, tuple[str, Board | None]] = {}
    for serial, namespace in store.dropped.items():
        found[serial] = (namespace, None)
    for scope, board in store.boards.items():
        found[board.serial] = (scope[0], board)
    return found


def _watching(store: BoardStore) -> dict[int, dict[str, WatchId]]:
    found: dict[int, dict[str, WatchId]] = {}
    for at, watch in store.watches.items():
        found.setdefault(watch.task, {})[watch.signal] = at
    return found


def rebuild(ctx: Context, tables: BoardTables) -> None:
    """Derive the counts and indexes from the rows. The blob domain comes later, and finds the
    contents of large values in use."""
    store = tables.store
    owners = _owners(store)
    for (serial, key), entry in store.entries.items():
        namespace, board = owners[serial]
        store.count(namespace, board, key, entry, 1)
        ctx.refs.restored(namespace, entry.value)
    for at, writes in store.history.items():
        store.index(at, writes)
        if writes.entry is not None:
            ctx.refs.restored(writes.namespace, writes.entry.value)
    store.watching = _watching(store)
    for serial in store.watching:
        if not tables.is_unfinished(serial):
            store.task_ended(serial)


def check(state: State) -> None:
    """Check the invariants. Raises InvariantViolation."""
    tables = board_tables(state)
    store = tables.store
    is_used = sum([len(table) for table in store.tables()]) > 0
    invariant(not is_used or state.level >= BOARDS_LEVEL, "boards need their level", state.level)
    _check_entries(state, store)
    for namespace, serial, name in store.boards:
        invariant(bool(serial) != bool(name), "a board has a workflow or a name", (serial, name))
        workflow = tables.flows.workflows.get(serial)
        is_kept = workflow is not None and tables.flows.by_name.get(workflow.name) == serial
        invariant(is_kept or not serial, "a board goes with its workflow", (namespace, serial))
    invariant(store.watching == _watching(store), "watches by task", store.watching)
    left = [serial for serial in sorted(store.watching) if not tables.is_unfinished(serial)]
    invariant(list(store.left_watchers) == left, "watches go with their tasks", left)
    _check_wakeups(store)
    for serial in store.summaries:
        is_owned = serial in tables.flows.workflows or serial in store.purged
        invariant(is_owned, "a board's history goes with its workflow", serial)


def _check_entries(state: State, store: BoardsWithHistory) -> None:
    owners = _owners(store)
    keys: Counter[int] = Counter()
    sizes: Counter[int] = Counter()
    bytes_in: Counter[str] = Counter()
    contents = Counter([entry.content for entry in store.entries.values() if entry.content])
    for (serial, key), entry in store.entries.items():
        invariant(serial in owners, "an entry has a board", (serial, key))
        invariant(0 < entry.version <= state.revision, "a version is a revision", (serial, key))
        size = entry_size(key, entry.value, entry.author)
        keys[serial] += 1
        sizes[serial] += size
        bytes_in[owners[serial][0]] += size
    kept: Counter[str] = Counter()
    for at, writes in store.history.items():
        if writes.entry is not None:
            kept[writes.namespace] += store.weight_of(writes.entry)
        bytes_in[writes.namespace] += writes_size(at, writes)
        if writes.entry is not None and writes.entry.content:
            contents[writes.entry.content] += 1
    invariant(store.kept_in == dict(kept), "weight of earlier values", store.kept_in)
    for namespace, size in bytes_in.items():
        usage = state.task_tables.other_bytes.get(namespace, 0)
        invariant(usage >= size, "entries count for their namespace", namespace)
    for content, count in contents.items():
        borrowed = state.task_tables.blobs.borrowed.get(content, 0)
        invariant(borrowed >= count, "large values keep their blobs", content)
    invariant(store.size == sum(bytes_in.values()), "size of the entries", store.size)
    for serial, (_, board) in owners.items():
        invariant(0 < keys[serial] <= state.limits.max_board_keys, "a board has keys", serial)
        if board is not None:
            counted = (keys[serial], sizes[serial])
            invariant((board.keys, board.size) == counted, "totals of a board", serial)


def _check_wakeups(store: BoardStore) -> None:
    for at in store.watches:
        if store.version((at[0], at[1], at[2]), at[3]) > at[4]:
            due = [
                revision
                for revision, one in store.wakeups.items()
                if revision > at[4] and one[:4] == at[:4]
            ]
            invariant(bool(due), "a change wakes the watches before it", at)
