"""Results above 1 MiB. A record refers to the chunks of their blobs as to any other large value, so
they count against the budget, and are copied, evicted and erased with it."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from coord.common.pointers import MAX_BLOB_BYTES, MAX_INLINE_BYTES
from coord.core.base.levels import LARGE_RESULTS_LEVEL
from coord.core.base.values import REF_BYTES, Value, size_of
from coord.core.blobs.attaching import names_in
from coord.core.blobs.store import DELETED
from coord.core.history.state import history_tables
from coord.core.state import State
from coord.node.history.records import RecordedBlob, TaskBody, WorkflowBody
from coord.node.history.search import Found

_MAX_PACKED_BYTES: Final = 8 * 1024 * 1024  # of a list of results, which the event loop packs


def _max_bytes(state: State) -> int:
    """Return the size of the largest result that is kept. One run must not evict all others."""
    if state.level < LARGE_RESULTS_LEVEL:
        return 0
    return min(history_tables(state).settings.budget_bytes // 2, MAX_BLOB_BYTES)


def is_list_kept(state: State, results: Sequence[Value | None]) -> bool:
    """Return whether the record of a workflow can have its list of results."""
    size = sum([size_of(one or b"") for one in results])
    if size <= MAX_INLINE_BYTES:
        return True
    packed = sum([len(one) if isinstance(one, bytes) else REF_BYTES for one in results])
    return size <= _max_bytes(state) and packed <= _MAX_PACKED_BYTES


def blobs_of(state: State, owners: Sequence[int], result: object) -> tuple[RecordedBlob, ...]:
    """Return the blobs of these owners to which a result points, or none if they are too large."""
    store, room = state.task_tables.blobs, _max_bytes(state)
    found = []
    for name in dict.fromkeys(names_in(result)):
        blob = next(filter(None, [store.find_owned(owner, name) for owner in owners]), None)
        if blob is None or blob.content == DELETED:
            continue
        size = store.contents[blob.content].size
        if (room := room - size) < 0:
            return ()
        keys = store.chunks.keys_between((blob.content, 0), (blob.content + 1, 0))
        chunks = tuple(store.chunks.records(keys))
        found.append(RecordedBlob(name, size, blob.content, blob.written_wall_ms, chunks))
    return tuple(found)


def recorded_blob(found: Found, name: str) -> RecordedBlob | None:
    """Return a blob of a recorded run's result."""
    if found.run is None:
        return None
    body = TaskBody(*found.body) if found.run.head.queue else WorkflowBody(*found.body)
    return next((RecordedBlob(*one) for one in body.blobs if one[0] == name), None)
