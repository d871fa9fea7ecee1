"""Reads of the history's store. Blocking, with bounded work."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

from coord.common.records import NamedTuple
from coord.core.base.values import Value
from coord.core.workflows.queries.views import WorkflowInfo
from coord.node.history.chunks import beginning
from coord.node.history.records import (
    WORKFLOW,
    Head,
    LeaseEnd,
    RecordedBlob,
    TaskBody,
    WorkflowBody,
    first_field,
    unsealed,
)
from coord.node.history.segment import Conditions, Segment, Stored
from coord.node.history.shared_bodies import root_of
from coord.node.history.store import Store
from coord.node.history.terms import Filter, folded, query_of, term

MAX_EXAMINED: Final = 30_000
"""The candidates that one call examines, so that a search cannot hold up the writes for long."""

LAST: Final = (1 << 63) - 1
PREVIEW_BYTES: Final = 512
_MAX_BODY_BYTES: Final = 128 * 1024  # that is read for a preview: a few hundred steps
_SMALL_BODY_BYTES: Final = 32 * 1024
_MAX_LEASES: Final = 1_000
_FURTHER_HEADS: Final = (200, 250, 500)  # in each later read of `list_matching`


class Page(NamedTuple):
    """Runs, newest first. The search continues before `next_before`, unless that is 0."""

    heads: list[Head]
    next_before: int


class Found(NamedTuple):
    """The records of a run, newest first. `run` is the newest one with a `body`, if any."""

    records: list[Stored]
    run: Stored | None = None
    body: Any = None


def list_runs(store: Store, wanted: Filter, limit: int, before: int = 0) -> Page:
    """Return up to `limit` runs that were recorded before a revision, or the newest ones."""
    conditions = Conditions(
        query_of(wanted), folded(wanted.error), wanted.since_ms, wanted.until_ms
    )
    return _search(store, conditions, limit, before) if conditions.query else Page([], 0)


def list_matching(
    store: Store, wanted: Filter, limit: int, before: int, matches: Callable[[Head], bool]
) -> Page:
    """Do the same as `list_runs` with a further condition, for which there is no index."""
    heads: list[Head] = []
    for count in (limit, *_FURTHER_HEADS):
        seen, before = list_runs(store, wanted, count, before)
        heads += filter(matches, seen)
        if len(heads) > limit:
            return Page(heads[:limit], heads[limit - 1].revision)
        if len(heads) == limit or len(seen) < count or not before:
            break
    return Page(heads, before)


def find_task(store: Store, namespace: str, serial: int, since_ms: int) -> Found:
    """Return the records of a task. A run that finished before `since_ms` is omitted, with the
    attempts that led to it."""
    found = _find(store, namespace, serial, since_ms)
    return found if found.records and found.records[0].head.queue else Found([])


def find_turn(store: Store, found: Found, back: int, since_ms: int) -> Found:
    """Return one of a task's turns as a run. The last one that has restarted is 1 `back`."""
    ends = [
        one
        for one in found.records
        if one.head.lease
        and not one.head.state
        and LeaseEnd(*one.head.lease).outcome == "completed"
    ]
    if back > len(ends) or ends[back - 1].head.finished_ms < max(1, since_ms):
        return Found(found.records)
    turn = ends[back - 1]
    revision, run = turn.head.revision, turn._replace(head=turn.head._replace(state="restarted"))
    for extent, segment in store.newest_first():
        is_here = store.attempt(extent, segment.revisions, revision, revision)
        if is_here and (body := store.attempt(extent, segment.body, revision)):
            return Found([turn], run, body)
    return Found(found.records)


def find_workflow(
    store: Store, namespace: str, workflow_id: str, since_ms: int, serial: int = 0
) -> Found:
    """Return the records of the newest workflow with an ID, or of the one with this `serial`."""
    if serial:
        found = _find(store, namespace, serial, since_ms)
        return found if found.records and found.records[0].head.id == workflow_id else Found([])
    conditions = Conditions(term(namespace, WORKFLOW, workflow_id), b"", since_ms, LAST)
    heads = _search(store, conditions, 1, 0).heads
    return _find(store, namespace, heads[0].serial, since_ms) if heads else Found([])


def recorded_blob(found: Found, name: str) -> RecordedBlob | None:
    """Return a blob of a recorded run's result."""
    if found.run is None:
        return None
    body = TaskBody(*found.body) if found.run.head.queue else WorkflowBody(*found.body)
    return next((RecordedBlob(*one) for one in body.blobs if one[0] == name), None)


def fork_source_of(store: Store, workflow: Head) -> str:
    """Return the ID of the workflow from which this one was forked, or ""."""
    if workflow.workflow_id:  # a child workflow is never a fork
        return ""
    body = _find(store, workflow.namespace, workflow.serial, 0).body
    return "" if body is None else WorkflowInfo(*WorkflowBody(*body).info).forked_from


def recorded_payloads(
    store: Store, revisions: Mapping[int, int], since_ms: int
) -> dict[int, Value]:
    """Return payloads by serial, or at least their first PREVIEW_BYTES. `revisions` has the one at
    which each task has finished. Tasks with very long journals are left out."""
    found: dict[int, Value] = {}
    for extent, segment in store.newest_first():
        serials = range(extent.first_serial, extent.last_serial + 1)
        if wanted := {
            at: one for at, one in revisions.items() if at in serials and at not in found
        }:
            found |= store.attempt(extent, _payloads_in, segment, wanted, since_ms) or {}
    return found


def small_runs(store: Store, heads: Sequence[Head]) -> list[Found]:
    """Return the records of those listed runs that are stored whole in a few kilobytes."""
    found: dict[int, Found] = {}
    for extent, segment in store.newest_first():
        serials = range(extent.first_serial, extent.last_serial + 1)
        wanted = {h.serial: h for h in heads if h.serial in serials and h.revision not in found}
        runs = [(serial, head.revision) for serial, head in wanted.items()]
        rows = store.attempt(extent, segment.runs_at, runs, _SMALL_BODY_BYTES) if runs else None
        for sealed_head, body in rows or ():
            stored = unsealed(sealed_head)
            if not isinstance(stored[0], int):  # see `coord.node.history.blocks`
                for member, one in zip(stored[1], unsealed(body), strict=True):
                    if head := member and wanted.get(member[0]):
                        found[head.revision] = Found([Stored(head, "")], Stored(head, ""), one)
            elif (head := wanted.get(Head(*stored).serial)) and not root_of(body):
                found[head.revision] = _find(store, head.namespace, head.serial, 0)
    return [one for head in heads if (one := found.get(head.revision)) and one.run is not None]


def _payloads_in(segment: Segment, wanted: Mapping[int, int], since_ms: int) -> dict[int, Value]:
    found: dict[int, Value] = {}
    for sealed_head, body in segment.runs_at([*wanted.items()], _MAX_BODY_BYTES):
        stored = unsealed(sealed_head)
        is_block = not isinstance(stored[0], int)  # see `coord.node.history.blocks`
        head = Head(*(stored[0] if is_block else stored))
        if head.finished_ms < since_ms:
            continue
        if is_block:
            for member, one in zip(stored[1], unsealed(body), strict=True):
                if member and member[0] in wanted:
                    found[member[0]] = TaskBody(*one).payload
        elif head.serial in wanted:
            found[head.serial] = _payload_of(segment, body)
    return found


def _payload_of(segment: Segment, body: bytes) -> Value:
    root = root_of(body)
    payload: Value | int = first_field(body, is_shared=bool(root))
    if isinstance(payload, int):  # the length of a value that has moved into chunks
        return beginning(root, segment.chunks.get, min(payload, PREVIEW_BYTES))
    return payload


def _search(store: Store, wanted: Conditions, limit: int, before: int) -> Page:
    """Look for one run more than the limit, to learn whether there is another page."""
    search = _Search(wanted, limit + 1, (before or LAST) - 1)
    for extent, segment in store.newest_first():
        if extent.last_ms < wanted.since_ms or extent.first_ms >= wanted.until_ms:
            continue
        is_within = wanted.since_ms <= extent.first_ms and extent.last_ms < wanted.until_ms
        stopped_at = store.attempt(extent, search.scan, segment, is_within)
        if len(search.heads) > limit:
            return Page(search.heads[:limit], search.heads[limit - 1].revision)
        if stopped_at:
            return Page(search.heads, stopped_at)
    return Page(search.heads, 0)


class _Search:
    def __init__(self, wanted: Conditions, count: int, last: int) -> None:
        self._wanted = wanted
        self._count = count
        self._last = last
        self._left = MAX_EXAMINED
        self.heads: list[Head] = []

    def scan(self, segment: Segment, is_within: bool) -> int:
        """Add the runs of a segment. Return the revision at which this has stopped, or 0 at the end
        of the segment."""
        wanted, heads, first, last = self._wanted, self.heads, 1, LAST
        if not is_within:
            first, last = segment.revisions_within(wanted.since_ms, wanted.until_ms)
        last, most = min(last, self._last), self._count
        while first <= last:
            found, lowest = segment.search(wanted, first, last, most)
            heads += segment.heads(found, self._last, self._count - len(heads))
            if not lowest:
                break
            self._left -= most
            if len(heads) == self._count or self._left <= 0:
                return lowest
            last, most = lowest - 1, min(8 * most, self._left)
        return 0


def _find(store: Store, namespace: str, serial: int, since_ms: int) -> Found:
    records: list[Stored] = []
    run = body = None
    for extent, segment in store.newest_first():
        if not extent.first_serial <= serial <= extent.last_serial:
            continue
        found = store.attempt(extent, segment.records_of, serial, _MAX_LEASES - len(records)) or []
        found = [one for one in found if one.head.namespace == namespace]
        records += found
        if run is None and (run := next((one for one in found if one.head.state), None)):
            body = store.attempt(extent, segment.body, run.head.revision)
    if run is not None and run.head.finished_ms < since_ms:
        return Found([one for one in records if one.head.revision > run.head.revision])
    if run is None or body is None:
        return Found(records)
    return Found(records, run, body)
