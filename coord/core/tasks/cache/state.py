"""The rows of the result cache.

An entry holds its own copy of a result, so it outlives the task that produced it."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from coord.common.pointers import is_pointer, parse
from coord.common.records import NamedTuple
from coord.core.base.context import Context
from coord.core.base.request import Labels, labels_in_row
from coord.core.base.sizes import labels_size
from coord.core.base.table import GivenRow, Row, Table
from coord.core.base.timers import Timers
from coord.core.base.values import KEY_BYTES, Value, key_of, size_of
from coord.core.tasks.flows import Commit, CommittedItem
from coord.core.tasks.records import Task

RETENTION_TIMER: Final = 415  # ident: the key of the entry; among `ResultCache.timers`
ROW_BYTES: Final = 250  # of a candidate or a job
_ENTRY_BYTES: Final = 900
_PART_BYTES: Final = 150  # of a fact or an item
ONE_TASK: Final = b""  # in place of a digest, in a job for a single candidate
_TURN_PREFIX: Final = "cache:"
_ARGUMENTS_BYTES: Final = 1 + KEY_BYTES  # of a digest of arguments: a letter and a hash
_TENANT_MARK: Final = b"t"

Call = tuple[str, str, str, bytes]
"""What makes tasks equal: their namespace, queue and type, and the digest of their arguments and
tenant."""

EntryKey = tuple[str, str, str, bytes, str]
"""A `Call`, and the version of the application that produced the result."""

CandidateKey = tuple[str, str, str, bytes, int]
"""A `Call`, and the serial of a task."""


class Entry(NamedTuple):
    """The result of the task `source`. `content` is the blob that the result points to, or 0.
    `commit` has the facts and items of a workflow node. `labels` are the task's, for erasure.
    `code` identifies the function's source: see `coord.core.tasks.cache.scopes`."""

    source: int
    stored_ms: int
    expires_at_ms: int
    payload_form: int
    result: Value
    content: int
    commit: Commit | None
    labels: Labels = ()
    code: str = ""


def _no_review(ctx: Context, task: Task) -> None:
    """Stand in for the review in a machine without the cache domain."""


class ResultCache:
    """The entries, and the unfinished tasks that a new entry may complete."""

    __slots__ = ("bytes_in", "candidates", "entries", "jobs", "review", "timers")

    def __init__(self) -> None:
        self.entries: Table[EntryKey, Entry] = Table(
            "cached_results", _entry_row, _entry_in, place=1150
        )
        self.candidates: Table[CandidateKey, bool] = Table(
            "cache_candidates", _candidate_row, _candidate_in, place=1160
        )
        # The serial from which candidates have yet to be offered a new entry.
        self.jobs: Table[Call, int] = Table("cache_jobs", _job_row, _job_in, place=1170)
        self.review: Callable[[Context, Task], None] = _no_review  # see `coord.core.cache.review`
        # ---- derived
        self.timers = Timers()  # cluster time
        self.bytes_in: dict[str, int] = {}  # the sum of `entry_weight`, by namespace

    def tables(self) -> list[Table[Any, Any]]:
        """Return the tables with rows."""
        return [self.entries, self.candidates, self.jobs]

    def turn_came(self, task: Task) -> None:
        """Have a result offered to one task, which has waited for its ordered key."""
        if not self.awaits_offer(task):
            self.jobs.insert(_job_of(task), task.serial)

    def awaits_offer(self, task: Task) -> bool:
        """Return whether that offer is still to be made. No worker gets the task until then."""
        return _job_of(task) in self.jobs

    def revisit(self, call: Call) -> None:
        """Have all candidates of a call looked at again."""
        if call in self.jobs:
            self.jobs.remove(call)
        self.jobs.insert(call, 0)

    def task_ended(self, task: Task) -> None:
        """Stop offering results to a task that has a `cache_key`."""
        key = candidate_key(task)
        if key in self.candidates:
            self.candidates.remove(key)


def _job_of(task: Task) -> Call:
    return (task.queue[0], task.queue[1], str(task.serial), ONE_TASK)


def with_tenant(digest: bytes, tenant: str) -> bytes:
    """Extend a digest of arguments. It remains a prefix, so clearing it covers all tenants."""
    return digest + _TENANT_MARK + key_of(tenant.encode())


def without_tenant(digest: bytes) -> bytes:
    """Return the digest of the arguments alone."""
    return digest[:_ARGUMENTS_BYTES]


def call_of(task: Task) -> Call:
    """Return what equal tasks have in common."""
    return (task.queue[0], task.queue[1], task.type, task.cache_key)


def candidate_key(task: Task) -> CandidateKey:
    """Return the key of a task among the candidates."""
    return (task.queue[0], task.queue[1], task.type, task.cache_key, task.serial)


def turn_key(task: Task) -> str:
    """Return the concurrency key with which equal tasks run one at a time."""
    arguments, tenant = task.cache_key[:8], task.cache_key[_ARGUMENTS_BYTES:][:8]
    return f"{_TURN_PREFIX}{task.type[:64]}:{(arguments + tenant).hex()}"


def takes_turns(task: Task) -> bool:
    """Return whether the cache, and not the submitter, has given a task its concurrency key."""
    if not task.cache_key or task.needs is None:
        return False
    return task.needs.concurrency_key == turn_key(task)


def values_of(entry: Entry) -> list[Value]:
    """Return the values that an entry holds."""
    items = () if entry.commit is None else entry.commit.items
    return [entry.result, *[item.payload for item in items]]


def entry_size(key: EntryKey, entry: Entry) -> int:
    """Return the bytes that an entry counts for in its queue."""
    size = _ENTRY_BYTES + len(key[2]) + len(key[4]) + len(entry.code) + size_of(entry.result)
    if entry.labels:
        size += labels_size(entry.labels)
    if entry.commit is not None:
        for name, value in entry.commit.facts:
            size += _PART_BYTES + len(name) + (len(value) if isinstance(value, str) else 0)
        for item in entry.commit.items:
            size += _PART_BYTES + size_of(item.payload) + len(item.fairness_key)
    return size


def entry_weight(key: EntryKey, entry: Entry) -> int:
    """Return the bytes that an entry keeps in its namespace, including its blob."""
    size, result = entry_size(key, entry), entry.result
    return size + parse(result).size if isinstance(result, bytes) and is_pointer(result) else size


def _entry_row(key: EntryKey, entry: Entry) -> Row:
    commit, parts = entry.commit, None
    if commit is not None:
        items = tuple([(item.payload, item.fairness_key) for item in commit.items])
        parts = (commit.facts, items, commit.items_in_result)
    row = (*key, *entry[:-3], parts)
    if entry.code:
        return (*row, entry.labels, entry.code)
    return (*row, entry.labels) if entry.labels else row


def _entry_in(row: GivenRow) -> tuple[EntryKey, Entry]:
    commit = None
    if row[11] is not None:
        facts, items, items_in_result = row[11]
        commit = Commit(
            tuple([(name, value) for name, value in facts]),
            tuple([CommittedItem(payload, key) for payload, key in items]),
            items_in_result=items_in_result,
        )
    labels = labels_in_row(row[12]) if row[12:] else ()
    entry = Entry(row[5], row[6], row[7], row[8], row[9], row[10], commit, labels, *row[13:])
    return (row[0], row[1], row[2], row[3], row[4]), entry


def _candidate_row(key: CandidateKey, _: bool) -> Row:
    return key


def _candidate_in(row: GivenRow) -> tuple[CandidateKey, bool]:
    return (row[0], row[1], row[2], row[3], row[4]), True


def _job_row(call: Call, first: int) -> Row:
    return (*call, first)


def _job_in(row: GivenRow) -> tuple[Call, int]:
    return (row[0], row[1], row[2], row[3]), row[4]
