"""The tables of tasks and queues."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Mapping
from functools import partial
from typing import Any, Final, TypeVar

from coord.common.records import NamedTuple
from coord.core.base.context import Context
from coord.core.base.limits import Limits
from coord.core.base.names import Name
from coord.core.base.sorted_keys import SortedKeys
from coord.core.base.table import GivenRow, Row, Table
from coord.core.base.timers import Timers
from coord.core.blobs.store import BlobStore
from coord.core.locks.state import LockTables
from coord.core.scheduling.needs import Needs
from coord.core.scheduling.state import SchedulingTables
from coord.core.sessions.state import Session, SessionTables
from coord.core.tasks.boards import Boards
from coord.core.tasks.cache.state import ResultCache
from coord.core.tasks.declared.state import Declarations
from coord.core.tasks.events import QueueEvents
from coord.core.tasks.extensions import Extensions
from coord.core.tasks.family import Family
from coord.core.tasks.flows import Flows
from coord.core.tasks.input_sizes import InputSizes
from coord.core.tasks.live_waits import LiveWaits
from coord.core.tasks.mail import Mail
from coord.core.tasks.overlap import Schedules
from coord.core.tasks.prefixes import OwnedPrefixes
from coord.core.tasks.questions import Questions
from coord.core.tasks.queues.records import (
    NamespaceQuota,
    NamespaceUse,
    Queue,
    QueueRetries,
    Redrive,
    Reorder,
    Tombstone,
    decode_namespace_quota,
    decode_queue,
    decode_redrive,
    decode_reorder,
    decode_retries,
    decode_tombstone,
    encode_namespace_quota,
    encode_queue,
    encode_redrive,
    encode_reorder,
    encode_retries,
    encode_tombstone,
    note_use,
)
from coord.core.tasks.recorder import AddToTotals, History, Recorder
from coord.core.tasks.records import VALUE_COLUMNS, Task, decode_task, encode_task, serial_of
from coord.core.tasks.releases import Releases

T = TypeVar("T")

_MAX_SHARED: Final = 4_096


class ReleasedKey(NamedTuple):
    """The record of a task that has released its exclusive concurrency key before it completed."""

    key: str  # empty once the task or another one has taken the key
    lost_at: int  # the fencing token with which another task last took it over; 0: never


class TaskTables:
    """Queues, their tasks, and the tombstones of purged tasks."""

    __slots__ = (
        "_shared",
        "add_to_totals",
        "blobs",
        "boards",
        "cache",
        "compact_after",
        "dead",
        "declared",
        "elsewhere",
        "events",
        "extensions",
        "family",
        "finished",
        "flows",
        "former_holders",
        "history",
        "input_sizes",
        "key_holders",
        "left_journals",
        "left_journals_size",
        "live_waits",
        "locks",
        "mail",
        "namespace_quotas",
        "other_bytes",
        "parked_tasks",
        "prefixes",
        "questions",
        "queues",
        "recorder",
        "redrives",
        "released_keys",
        "releases",
        "reorders",
        "retention_timers",
        "retries",
        "schedules",
        "scheduling",
        "sessions",
        "settings",
        "spared",
        "tasks",
        "tasks_size",
        "tombstones",
        "uses",
    )

    def __init__(
        self,
        sessions: SessionTables,
        settings: Table[str, int],
        scheduling: SchedulingTables,
        locks: LockTables,
    ) -> None:
        self.locks = locks
        self.sessions = sessions
        self.scheduling = scheduling
        self.settings = settings  # of the cluster
        self.queues: Table[Name, Queue] = Table("queues", encode_queue, decode_queue, place=30)
        sessions.worker_left = partial(_note_worker_left, self.queues)
        self.tasks: Table[int, Task] = Table(
            "tasks", encode_task, decode_task, place=40, value_columns=VALUE_COLUMNS
        )
        # Redrives that go on in the next entries, by queue.
        self.redrives: Table[Name, Redrive] = Table(
            "redrives", encode_redrive, decode_redrive, place=70
        )
        # Changes of the order of queues that go on in the next entries.
        self.reorders: Table[Name, Reorder] = Table(
            "reorders", encode_reorder, decode_reorder, place=170
        )
        # What is left of completed tasks that were forgotten, by their serials.
        self.tombstones: Table[int, Tombstone] = Table(
            "tombstones", encode_tombstone, decode_tombstone, place=110
        )
        self.retries: Table[Name, QueueRetries] = Table(
            "retries", encode_retries, decode_retries, place=180
        )
        self.namespace_quotas: Table[str, NamespaceQuota] = Table(
            "namespace_quotas", encode_namespace_quota, decode_namespace_quota, place=220
        )
        # By the serials of their tasks: see `coord.core.tasks.queues.exclusion`.
        self.released_keys: Table[int, ReleasedKey] = Table(
            "released_keys", _released_row, _released_in, place=718
        )
        self.declared = Declarations(scheduling.versions)  # its own domain lists its tables
        self.family = Family(self.tasks)  # `coord.core.children` lists its tables
        self.blobs = BlobStore()  # and `coord.core.attachments` these
        self.extensions = Extensions()  # and `coord.core.extensions` these
        self.cache = ResultCache()  # and `coord.core.cache` these
        self.prefixes = OwnedPrefixes()  # and `coord.core.fences` this one
        self.events = QueueEvents()  # and `coord.core.events` these
        self.releases = Releases(scheduling)  # and `coord.core.deployments` this one
        # And this one, by the serials of tasks and workflows: see `coord.core.tasks.sparing`.
        self.spared: Table[int, bool] = Table("spared_runs", _spared_row, _spared_in, place=717)
        self.recorder: Recorder | None = None  # set by a node, and not part of the state
        # ---- derived
        self.uses: dict[str, NamespaceUse] = {}  # without the default namespace
        self.elsewhere = NamespaceUse()  # of all of them together
        self.other_bytes: dict[str, int] = {}  # that other domains hold in each namespace
        self.mail = Mail()
        self.live_waits = LiveWaits()
        self.parked_tasks: SortedKeys[tuple[str, int]] = SortedKeys()  # by namespace and serial
        self.dead: SortedKeys[tuple[str, int]] = SortedKeys()  # likewise
        self.questions = Questions()  # see `coord.core.tasks.asking`
        # By queue and key: see `coord.core.tasks.queues.exclusion`.
        self.key_holders: dict[tuple[Name, str], tuple[int, ...]] = {}
        self.former_holders: dict[tuple[Name, str], tuple[int, ...]] = {}  # of `released_keys`
        self.tasks_size = 0  # bytes of all tasks and tombstones: coord.core.tasks.accounting
        # Revision after which completed tasks are kept compactly, once it is known and asked for.
        self.compact_after: int | None = None
        self.finished: OrderedDict[int, None] = OrderedDict()  # serials, oldest end first
        self.retention_timers = Timers()  # cluster time: what `Queue.retained` begins with
        # Forgotten tasks whose journals `coord.core.journal` has not removed yet.
        self.left_journals: SortedKeys[int] = SortedKeys()
        self.left_journals_size = 0  # bytes
        self.input_sizes = InputSizes()
        self._shared: dict[Any, Any] = {}
        # ---- hooks, which higher domains register when their tables are created
        self.flows: Flows
        self.boards: Boards
        self.history: History
        self.add_to_totals: AddToTotals
        self.schedules: Schedules

    def tables(self) -> list[Table[Any, Any]]:
        """Return the tables with rows."""
        return [
            self.queues,
            self.tasks,
            self.redrives,
            self.tombstones,
            self.retries,
            self.reorders,
            self.namespace_quotas,
            self.released_keys,
        ]

    def task_here(self, ctx: Context, task_id: str) -> Task | None:
        """Return the task with this id, if it is in the namespace of the request."""
        task = self.tasks.get(serial_of(task_id))
        return None if task is None or task.queue[0] != ctx.namespace else task

    def share(self, value: T) -> T:
        """Return one object for equal values, so that a million tasks of one kind hold one text."""
        shared = self._shared
        found = shared.get(value)
        if found is None:
            if len(shared) >= _MAX_SHARED:
                shared.clear()
            found = shared[value] = value
        kept: T = found
        return kept

    def share_needs(self, needs: Needs) -> Needs:
        """Return one object for equal needs. Many tasks have equal demands and different keys."""
        if needs.demands is not None:
            needs = needs._replace(demands=self.share(needs.demands))
        return self.share(needs)


def _released_row(serial: int, released: ReleasedKey) -> Row:
    return (serial, *released)


def _released_in(row: GivenRow) -> tuple[int, ReleasedKey]:
    return row[0], ReleasedKey(row[1], row[2])


def _spared_row(serial: int, _: bool) -> Row:
    return (serial,)


def _spared_in(row: GivenRow) -> tuple[int, bool]:
    return row[0], True


def _note_worker_left(queues: Table[Name, Queue], ctx: Context, worker: Session) -> None:
    for name in worker.queues:
        if (worker.namespace, name) in queues:
            note_use(ctx, queues.edit((worker.namespace, name)))


def make_tables(limits: Limits, parts: Mapping[str, Any]) -> TaskTables:
    """Tasks are held by sessions. How they are kept depends on a setting of the cluster."""
    return TaskTables(parts["sessions"], parts["cluster"], parts["scheduling"], parts["locks"])
