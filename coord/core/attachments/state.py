"""The tables of the blob domain: their size, their derived data and their invariants."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from typing import Any

from coord.common.pointers import is_pointer, parse
from coord.core.base.context import Context
from coord.core.base.invariants import invariant
from coord.core.base.levels import BLOBS_LEVEL, FILES_LEVEL
from coord.core.base.limits import Limits
from coord.core.base.table import Table
from coord.core.base.values import size_of
from coord.core.blobs.store import (
    CHUNK_ROW_BYTES,
    DELETED,
    FILES,
    ROW_BYTES,
    UPLOAD_TIMER,
    BlobStore,
)
from coord.core.state import State
from coord.core.tasks.tables import TaskTables
from coord.core.workflows.state.tables import FlowTables


class BlobTables:
    """The blobs, and the tasks and workflows that own some of them."""

    __slots__ = ("flows", "store", "tasks")

    def __init__(self, flows: FlowTables) -> None:
        self.flows = flows
        self.tasks: TaskTables = flows.tasks
        self.store: BlobStore = flows.tasks.blobs

    def tables(self) -> list[Table[Any, Any]]:
        """Return the tables with rows."""
        return self.store.tables()

    def exists(self, owner: int) -> bool:
        """Return whether a task or workflow has this serial."""
        return owner in self.tasks.tasks or owner in self.flows.workflows


def make_tables(limits: Limits, parts: Mapping[str, Any]) -> BlobTables:
    """Return the tables for the tasks and workflows that were made before."""
    return BlobTables(parts["workflows"])


def blob_tables(state: State) -> BlobTables:
    """Return the tables of a state."""
    tables: BlobTables = state.parts["blobs"]
    return tables


def tables_size(tables: BlobTables) -> int:
    """Return the bytes of all blobs and uploads. A shared content counts once."""
    store = tables.store
    if not store.size and not store.owners:
        return 0
    return store.size + (len(store.contents) + len(store.named) + len(store.owned)) * ROW_BYTES


def rebuild(ctx: Context, tables: BlobTables) -> None:
    """Derive the counts, indexes and timers from the rows."""
    store = tables.store
    for (serial, _), chunk in store.chunks.items():
        namespace = store.contents[serial].namespace
        store.count_chunk(namespace, chunk, 1)
        ctx.refs.restored(namespace, chunk)
    for blob in store.named.values():
        store.count(blob, 1)
    for (owner, _), blob in store.owned.items():
        store.count(blob, 1)
        store.count_owned(owner, blob, 1)
    for owner in store.owners:
        if not tables.exists(owner):
            store.left_owners.add(owner)
    for serial, content in store.contents.items():
        if content.expires_at_ms:
            ctx.timers.arm(UPLOAD_TIMER, serial, content.expires_at_ms)
            if content.complete:
                store.note_upload(serial, content)
        elif not content.blobs:
            store.unused.add(serial)


def check(state: State) -> None:
    """Check the invariants. Raises InvariantViolation."""
    tables = blob_tables(state)
    store = tables.store
    if not sum([len(table) for table in store.tables()]):
        invariant(not store.size and not store.owners, "no blobs take no space", store.size)
        return
    invariant(state.level >= BLOBS_LEVEL, "blobs need their level", state.level)
    _check_contents(store)
    owners = Counter([owner for owner, _ in store.owned])
    invariant(store.owners == owners, "blobs by owner", (store.owners, owners))
    files = Counter([owner for (owner, _), blob in store.owned.items() if blob.role == FILES])
    invariant(store.files == files, "files by owner", (store.files, files))
    invariant(not files or state.level >= FILES_LEVEL, "files need their level", state.level)
    left = [owner for owner in owners if not tables.exists(owner)]
    invariant(list(store.left_owners) == left, "blobs go with their owners", left)
    for task in state.tasks.values():
        owner = task.serial if task.flow is None else task.flow.workflow
        values: list[Any] = [task.payload, task.result]
        for value in values:
            if is_pointer(value):
                is_kept = (owner, parse(value).name) in store.owned
                invariant(is_kept, "a pointer of a task has its blob", task.serial)


def _check_contents(store: BlobStore) -> None:
    sizes: Counter[int] = Counter()
    for (serial, _), chunk in store.chunks.items():
        invariant(serial in store.contents, "a chunk has a content", serial)
        sizes[serial] += size_of(chunk)
    total = sum(sizes.values()) + len(store.chunks) * CHUNK_ROW_BYTES
    invariant(store.size == total, "size of the chunks", (store.size, total))
    invariant(sum(store.bytes_in.values()) == total, "chunks by namespace", store.bytes_in)
    blobs = Counter([one.content for one in (*store.named.values(), *store.owned.values())])
    blobs.update(store.borrowed)
    for serial in blobs:
        invariant(serial == DELETED or serial in store.contents, "a blob has a content", serial)
    unused = []
    for serial, content in store.contents.items():
        invariant(content.blobs == blobs[serial], "blobs of a content", serial)
        invariant(content.complete or not content.blobs, "a blob is complete", serial)
        if content.blobs or content.expires_at_ms:
            invariant(sizes[serial] == content.size, "a content has all its chunks", serial)
        else:
            unused.append(serial)
    invariant(list(store.unused) == unused, "unused contents", unused)
