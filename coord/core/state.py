"""The replicated state, as readers see it.

The tables are the replicated part: snapshots contain them and digests compare them. Everything else
is derived from them (`coord.core.snapshot` rebuilds it) or exists only while a batch is applied.
Code that changes the state receives the `Context` and the tables of its own domain; all other code
reads the state here."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Mapping
from typing import Any

from coord.core.base.context import Context
from coord.core.base.limits import Limits
from coord.core.base.names import Name
from coord.core.base.request import Event
from coord.core.base.table import Table
from coord.core.kv.store import KvStore
from coord.core.locks.state import Lock, LockTables, Waiter
from coord.core.sessions.state import KeptReply, NonceKey, Session, SessionTables
from coord.core.tasks.queues.records import Queue, Redrive, Tombstone
from coord.core.tasks.records import Task
from coord.core.tasks.tables import TaskTables


class State:
    """The whole state. `parts` holds the tables of each domain, by domain name. The tables that
    readers use most also have attributes of their own; a new domain needs none. Only the core
    changes the state.

    `coord.core.invariants` lists the invariants that hold between batches."""

    __slots__ = (
        "ctx",
        "finished",
        "kv",
        "lock_tables",
        "locks",
        "parts",
        "queues",
        "redrives",
        "replies",
        "session_by_nonce",
        "session_tables",
        "sessions",
        "settings",
        "task_tables",
        "tasks",
        "tombstones",
        "waiters",
        "waiting",
    )

    def __init__(self, ctx: Context, parts: Mapping[str, Any]) -> None:
        self.ctx = ctx
        self.parts = parts
        self.session_tables: SessionTables = parts["sessions"]
        self.task_tables: TaskTables = parts["tasks"]
        self.lock_tables: LockTables = parts["locks"]
        self.kv: KvStore = parts["kv"]
        self.settings: Table[str, int] = parts["cluster"]
        self.sessions: Table[int, Session] = self.session_tables.sessions
        self.replies: Table[tuple[int, int], KeptReply] = self.session_tables.replies
        self.session_by_nonce: dict[NonceKey, int] = self.session_tables.session_by_nonce
        self.queues: Table[Name, Queue] = self.task_tables.queues
        self.tasks: Table[int, Task] = self.task_tables.tasks
        self.redrives: Table[Name, Redrive] = self.task_tables.redrives
        self.tombstones: Table[int, Tombstone] = self.task_tables.tombstones
        self.finished: OrderedDict[int, None] = self.task_tables.finished
        self.locks: Table[Name, Lock] = self.lock_tables.locks
        self.waiters: Table[tuple[Name, int], Waiter] = self.lock_tables.waiters
        self.waiting: dict[tuple[Name, int, str], int] = self.lock_tables.waiting

    @property
    def limits(self) -> Limits:
        return self.ctx.limits

    @property
    def level(self) -> int:
        """The feature level, which decides the rules that apply: see `coord.core.base.levels`."""
        return self.ctx.level

    @property
    def revision(self) -> int:
        return self.ctx.revision

    @property
    def key_revision(self) -> int:
        return self.ctx.key_revision

    @property
    def now_ms(self) -> int:
        """Cluster time as of the last batch."""
        return self.ctx.now_ms

    @property
    def wall_ms(self) -> int:
        """Unix time as of the last batch."""
        return self.ctx.wall_ms

    @property
    def events(self) -> list[Event]:
        """The events of the last batch."""
        return self.ctx.events

    @property
    def reply_bytes(self) -> int:
        """The size of all kept replies in bytes."""
        return self.session_tables.reply_bytes

    def tables(self) -> list[Table[Any, Any]]:
        """Return all tables, in the order of snapshots and digests."""
        found = [table for part in self.parts.values() for table in part.tables()]
        return sorted(found, key=_place_of)


def _place_of(table: Table[Any, Any]) -> int:
    return table.place
