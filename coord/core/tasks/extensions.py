"""The tasks, workflows and idempotency keys that are kept beyond their guaranteed retention period.

A dead task or a failed workflow with the default retention is not purged when that
period ends. It gets an *extension* instead, as do its *members*, the runs kept only for it.
Extended runs use spare capacity: quotas admit work as if they were gone, and record the *pressure*
that has them evicted.

The idempotency key of a purged task is extended in the same way, until a day after the task's end,
and so is a message ID. Such a key has no row here, because its own row records the extension.
The overdue messages of topics (`coord.core.topics.retention`) use spare capacity too.

The methods here change only these tables, so they can be called in the middle of a transition.
`coord.core.extensions` finds the members and evicts."""

from __future__ import annotations

from typing import Final

from coord.common.records import NamedTuple, dataclass
from coord.core.base.names import Name
from coord.core.base.sharded import ShardedDict
from coord.core.base.sorted_keys import SortedKeys
from coord.core.base.table import GivenRow, Row, Table
from coord.core.base.timers import Timers

EXTENDED_MS: Final = 14 * 86_400_000
EXTENDED_KEY_MS: Final = 86_400_000
RETENTION_TIMER: Final = 450  # ident: serial; among `Extensions.scans`
RETENTION_KEYS_TIMER: Final = 451  # ident: 0; for the first extended key, in `Extensions.scans`
_ROW_BYTES: Final = 350
_KEY_BYTES: Final = 150  # an `ExtendedKey` and its places in the pools

Scope = tuple[str, str, str]
"""What a quota or limit covers: its kind, and the namespace and the queue if it has them."""

QUEUE: Final = "queue"
NAMESPACE: Final = "namespace"
MEMORY: Final[Scope] = ("memory", "", "")
DISK: Final[Scope] = ("disk", "", "")
TASK_COUNT: Final[Scope] = ("task_count", "", "")
WORKFLOW_COUNT: Final[Scope] = ("workflow_count", "", "")
ID_REUSED: Final = "id_reused"
REASONS: Final = (QUEUE, NAMESPACE, MEMORY[0], DISK[0], TASK_COUNT[0], WORKFLOW_COUNT[0], ID_REUSED)
IDLE_QUEUE: Final = "idle_queue"
KEY_REASONS: Final = (*REASONS, IDLE_QUEUE)
_OF_KEYS: Final = "key/"  # precedes a reason in `Extensions.evictions`


def queue_scope(name: Name) -> Scope:
    return (QUEUE, name[0], name[1])


def namespace_scope(namespace: str) -> Scope:
    return (NAMESPACE, namespace, "")


@dataclass(slots=True)
class Extension:
    """The extension of one task or workflow, whose serial is its key."""

    namespace: str
    queue: str  # "" for a workflow
    since_ms: int  # when it would have been purged
    owner: int = 0  # of a member: the run that it is kept for
    until_ms: int = 0  # of any other run: when it is purged
    size: int = 0  # that counts for its queue
    attached_size: int = 0  # of its blobs and its board, which count only for its namespace
    on_disk: bool = False  # whether it may have values on disk
    # ---- the scan for its members
    scan_ms: int = 0  # when it continues; 0: all members are known
    scanned: int = 0  # the last serial that it has seen
    rescan_ms: int = 0  # the first time at which a run that it has skipped may be a member


class ExtendedKey(NamedTuple):
    """An idempotency key past its guaranteed period. Keys expire and are evicted in this order."""

    until_ms: int
    serial: int  # of its tombstone, or of its topic
    message_id: str = ""


OverdueTopic = tuple[int, Name]
"""The time of a topic's oldest message, which is overdue, and the topic's name."""


class Pool:
    """The extended runs and keys and the overdue messages in one scope, and the tasks and bytes
    that their eviction frees."""

    __slots__ = ("keys", "message_bytes", "serials", "size", "tasks", "topics")

    def __init__(self) -> None:
        self.keys: SortedKeys[ExtendedKey] = SortedKeys()
        self.serials: SortedKeys[int] = SortedKeys()
        self.topics: SortedKeys[OverdueTopic] = SortedKeys()
        self.message_bytes = 0  # of their rows
        self.tasks = 0
        self.size = 0


_EMPTY: Final = Pool()


class Extensions:
    """All extensions, and the scopes that need their capacity."""

    __slots__ = ("evictions", "members", "orphaned", "pools", "pressure", "rows", "scans")

    def __init__(self) -> None:
        self.rows: Table[int, Extension] = Table("extensions", _encode, _decode, place=650)
        # For memory and disk: the bytes that runs may still use. For a namespace: the bytes of
        # evicted blobs and boards that may not be collected yet. Otherwise 0.
        self.pressure: Table[Scope, int] = Table(
            "quota_pressure", _encode_pressure, _decode_pressure, place=651
        )
        self.evictions: Table[str, int] = Table(
            "evictions", _encode_count, _decode_count, place=652
        )
        # ---- derived
        self.pools: dict[Scope, Pool] = {}
        self.members: ShardedDict[int, SortedKeys[int]] = ShardedDict()  # by owner
        self.orphaned: SortedKeys[int] = SortedKeys()  # owners with members, but no extension
        self.scans = Timers()

    @property
    def size(self) -> int:
        """The bytes that the rows and the index of keys take."""
        pool = self.pools.get(MEMORY)
        return 0 if pool is None else self.rows.size * _ROW_BYTES + len(pool.keys) * _KEY_BYTES

    def pool(self, scope: Scope) -> Pool:
        """Return what can be evicted in a scope."""
        return self.pools.get(scope, _EMPTY)

    def add(self, serial: int, row: Extension) -> None:
        """Give a run an extension, in place of any that it has."""
        self.remove(serial)
        self.rows.insert(serial, row)
        self.index(serial, row)

    def index(self, serial: int, row: Extension) -> None:
        """Enter a row into the derived data."""
        self._count(serial, row, 1)
        if row.scan_ms:
            self.scans.arm(RETENTION_TIMER, serial, row.scan_ms)
        if serial in self.orphaned:
            self.orphaned.remove(serial)
        if not row.owner:
            return
        siblings = self.members.get(row.owner)
        if siblings is None:
            siblings = SortedKeys()
            self.members.put(row.owner, siblings)
            if row.owner not in self.rows:
                self.orphaned.add(row.owner)
        siblings.add(serial)

    def remove(self, serial: int) -> None:
        """Remove the extension of a run, if it has one."""
        if not self.rows.size or serial not in self.rows:
            return
        row = self.rows.remove(serial)
        self._count(serial, row, -1)
        self.scans.disarm(RETENTION_TIMER, serial)
        scope = namespace_scope(row.namespace)
        if row.attached_size and scope in self.pressure:
            self.pressure.replace(scope, self.pressure[scope] + row.attached_size)
        if serial in self.members:
            self.orphaned.add(serial)
        if row.owner:
            siblings = self.members[row.owner]
            siblings.remove(serial)
            if not len(siblings):
                self.members.discard(row.owner)
                if row.owner not in self.rows:
                    self.orphaned.remove(row.owner)

    def add_key(self, key: ExtendedKey, scopes: tuple[Scope, ...], size: int) -> None:
        """Index an extended key, whose `size` counts for the cluster's memory and for `scopes`."""
        for scope in (MEMORY, *scopes):
            pool = self.pools.get(scope)
            if pool is None:
                pool = self.pools[scope] = Pool()
            pool.keys.add(key)
            pool.size += size
        self._arm_keys()

    def remove_key(self, key: ExtendedKey, scopes: tuple[Scope, ...], size: int) -> None:
        """Undo `add_key`."""
        for scope in (MEMORY, *scopes):
            pool = self.pools[scope]
            pool.keys.remove(key)
            pool.size -= size
            if not len(pool.keys) and not len(pool.serials) and not len(pool.topics):
                del self.pools[scope]
        self._arm_keys()

    def count_topic(
        self, topic: OverdueTopic, row_bytes: int, blob_bytes: int, on_disk: bool, change: int
    ) -> None:
        """Index the overdue messages of a topic (1), or undo that (-1)."""
        scopes = (MEMORY, namespace_scope(topic[1][0]))
        for scope in (*scopes, DISK) if on_disk else scopes:
            pool = self.pools.get(scope)
            if pool is None:
                pool = self.pools[scope] = Pool()
            (pool.topics.add if change > 0 else pool.topics.remove)(topic)
            pool.message_bytes += change * row_bytes
            pool.size += change * (row_bytes + blob_bytes)
            if not len(pool.keys) and not len(pool.serials) and not len(pool.topics):
                del self.pools[scope]

    def _arm_keys(self) -> None:
        keys = self.pool(MEMORY).keys
        if len(keys):
            self.scans.arm(RETENTION_KEYS_TIMER, 0, keys.first().until_ms)
        else:
            self.scans.disarm(RETENTION_KEYS_TIMER, 0)

    def retried(self, serial: int, now_ms: int) -> None:
        """Remove the extension of a run that runs again. A member may become one again later."""
        row = self.rows.get(serial)
        self.remove(serial)
        if row is not None and row.owner in self.rows:
            owner = self.rows.edit(row.owner)
            owner.scan_ms, owner.scanned = now_ms, 0
            self.scans.arm(RETENTION_TIMER, row.owner, now_ms)

    def root_of(self, serial: int) -> int:
        """Return the failed run for which a run is extended, which may be itself; 0 if none."""
        while (row := self.rows.get(serial)) is not None:
            if not row.owner:
                return serial
            serial = row.owner
        return 0

    def press(self, scope: Scope) -> None:
        """Have the extended keys and runs of a scope evicted until it is within its quota."""
        if scope in self.pools and scope not in self.pressure:
            self.pressure.insert(scope, 0)

    def count_eviction(self, reason: str) -> None:
        if reason in self.evictions:
            self.evictions.replace(reason, self.evictions[reason] + 1)
        else:
            self.evictions.insert(reason, 1)

    def count_key_eviction(self, reason: str) -> None:
        """Count a key or workflow ID that can be used again earlier than if there were room."""
        self.count_eviction(_OF_KEYS + reason)

    def evicted_keys(self, reason: str) -> int:
        return self.evictions.get(_OF_KEYS + reason) or 0

    def _count(self, serial: int, row: Extension, change: int) -> None:
        scopes = [MEMORY, TASK_COUNT if row.queue else WORKFLOW_COUNT]
        scopes.append(namespace_scope(row.namespace))
        if row.queue:
            scopes.append(queue_scope((row.namespace, row.queue)))
        if row.on_disk:
            scopes.append(DISK)
        for scope in scopes:
            pool = self.pools.get(scope)
            if pool is None:
                pool = self.pools[scope] = Pool()
            pool.tasks += change if row.queue else 0
            pool.size += change * (row.size if scope[0] == QUEUE else row.size + row.attached_size)
            if change > 0:
                pool.serials.add(serial)
            elif len(pool.serials) > 1 or len(pool.keys) or len(pool.topics):
                pool.serials.remove(serial)
            else:
                del self.pools[scope]


def _encode(serial: int, e: Extension) -> Row:
    run = (e.namespace, e.queue, e.since_ms, e.owner, e.until_ms)
    return (serial, *run, e.size, e.attached_size, e.on_disk, e.scan_ms, e.scanned, e.rescan_ms)


def _decode(row: GivenRow) -> tuple[int, Extension]:
    return row[0], Extension(*row[1:])


def _encode_pressure(scope: Scope, size: int) -> Row:
    return (*scope, size)


def _decode_pressure(row: GivenRow) -> tuple[Scope, int]:
    return (row[0], row[1], row[2]), row[3]


def _encode_count(reason: str, count: int) -> Row:
    return (reason, count)


def _decode_count(row: GivenRow) -> tuple[str, int]:
    return row[0], row[1]
