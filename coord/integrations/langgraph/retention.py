"""Deleting and copying checkpoints, and freeing their blobs."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from langgraph.checkpoint.base.id import UUID

from coord.client import Compare, Delete, InvalidArgumentError, KeyValue, Put, prefix_end
from coord.common.threads import UNKNOWN, writers_in
from coord.integrations.keys import names_in, scan
from coord.integrations.langgraph.checkpoints import ThreadConflictError
from coord.integrations.langgraph.storage import (
    Record,
    Storage,
    Value,
    batches,
    decode_value,
    encode,
    piece_size,
)

_KINDS: Final = ("head", "checkpoint", "writes")
_UPLOAD_GRACE_MS: Final = 600_000
_UUID_EPOCH: Final = 0x01B21DD213814000  # 1970, in units of 100 ns since 1582

Place = tuple[str, str]  # a namespace and a checkpoint's ID


class Retention(NamedTuple):
    """How many checkpoints each namespace keeps, and how many bytes the thread. None: no limit."""

    keep: int | None
    max_bytes: int | None

    def is_due(self, number: int, step: int, record: Record, new_bytes: int) -> bool:
        """Return whether to trim after the checkpoint with this number. Trimming reads the whole
        thread, so it waits until a quarter of either limit has been written. `new_bytes` is what
        this process has added since its last trim, which includes the calls of subgraphs."""
        # A copy of a thread starts counting again, but its steps continue. The first step is -1.
        if self.keep and max(number, step + 2) > self.keep and number % max(1, self.keep // 4) == 0:
            return True
        if self.max_bytes is None:
            return False
        quarter, size = self.max_bytes // 4, sum(value.size for value in record.parts())
        return new_bytes >= quarter or number % max(1, quarter // max(1, size)) == 0


class Thread(NamedTuple):
    """The keys of a thread at one revision. `records` is ordered from the oldest to the newest."""

    heads: dict[str, KeyValue]
    records: dict[Place, Record]
    revisions: dict[Place, int]
    writes: dict[Place, dict[str, Value]]

    def head_places(self) -> set[Place]:
        return {(namespace, entry.value.decode()) for namespace, entry in self.heads.items()}

    def values(self, places: Iterable[Place]) -> list[Value]:
        found: list[Value] = []
        for place in places:
            found += self.records[place].parts() if place in self.records else ()
            found += self.writes.get(place, {}).values()
        return found

    def blobs(self) -> set[str]:
        values = self.values({*self.records, *self.writes})
        return {one for value in values for one in value.blobs}


async def read_thread(storage: Storage, thread: str) -> Thread:
    found, revision = [], 0
    for kind in _KINDS:
        prefix = storage.key(kind, thread)
        page = await storage.client.kv.range(prefix, prefix_end(prefix), revision=revision)
        revision = revision or page.revision
        found.append([(names_in(entry.key, prefix), entry) for entry in page.kvs])
    heads, records, writes = found
    records.sort(key=lambda row: (row[1].create_revision, row[0]))
    state = Thread({names[0]: entry for names, entry in heads}, {}, {}, {})
    for (namespace, checkpoint), entry in records:
        state.records[namespace, checkpoint] = Record.decode(entry.value)
        state.revisions[namespace, checkpoint] = entry.create_revision
    for (namespace, checkpoint, task), entry in writes:
        state.writes.setdefault((namespace, checkpoint), {})[task] = decode_value(entry.value)
    return state


def retained(state: Thread, retention: Retention) -> set[Place]:
    """Return the checkpoints to keep: the newest within the limits, and what those depend on."""
    heads, kept = state.head_places(), set()
    counts: Counter[str] = Counter()
    blobs: set[str] = set()
    total = 0
    for place in reversed(state.records):
        counts[place[0]] += 1
        if place not in heads and counts[place[0]] > (retention.keep or len(state.records)):
            continue
        for value in state.values([place]):
            shared = sum(map(piece_size, blobs.intersection(value.pieces)))
            total += 0 if value.blob in blobs else value.size - shared
            blobs.update(value.blobs)
        if place in heads or total <= (retention.max_bytes or total):
            kept.add(place)
    finished = {place[0] for place in heads if _is_finished_call(state, place, kept)}
    kept = {place for place in kept if place[0] not in finished}
    return kept | _delta_ancestors(state.records, kept)


def _is_finished_call(state: Thread, head: Place, kept: Collection[Place]) -> bool:
    """Return whether a namespace belongs to one call of a subgraph, in a step that is not kept. The
    checkpoint of that step may also be yet to arrive."""
    root, record = state.heads.get(""), state.records.get(head)
    if root is None or record is None or ":" not in head[0] or not record.owner:
        return False
    is_past = record.owner < root.value.decode() and state.revisions[head] < root.mod_revision
    return is_past and ("", record.owner) not in kept


def _delta_ancestors(records: Mapping[Place, Record], kept: Iterable[Place]) -> set[Place]:
    """Return the ancestors back to the last snapshot of each delta channel."""
    seen: set[tuple[Place, str]] = set()
    for start in kept:
        for channel in records[start].deltas:
            place = start[0], records[start].parent
            while place in records and (place, channel) not in seen:
                seen.add((place, channel))
                if channel not in records[place].deltas:
                    break
                place = place[0], records[place].parent
    return {place for place, _ in seen}


async def trim(storage: Storage, thread: str, retention: Retention, *, thorough: bool) -> None:
    """Delete what `retention` does not keep. With `thorough`, also delete recent uploads that no
    checkpoint refers to, which makes their writers upload again."""
    state = await read_thread(storage, thread)
    kept = retained(state, retention)
    doomed = [place for place in state.records if place not in kept]
    # Writes can arrive before their checkpoint, but also after it was deleted.
    doomed += [
        place
        for place in state.writes
        if place not in state.records
        and place[0] in state.heads
        and place[1] < state.heads[place[0]].value.decode()
    ]
    await _delete(storage, thread, state, doomed, thorough=thorough)


async def _delete(
    storage: Storage, thread: str, state: Thread, doomed: Sequence[Place], *, thorough: bool
) -> None:
    gone = set(doomed)
    for namespace, _ in sorted(state.head_places() & gone):
        head = state.heads[namespace]
        rest = [place for place in state.records if place[0] == namespace and place not in gone]
        change = Put(head.key, rest[-1][1]) if rest else Delete(head.key)
        await storage.commit([Compare.mod_revision(head.key, "=", head.mod_revision)], [change])
    keys = [storage.key("checkpoint", thread, *place) for place in doomed]
    for place in doomed:
        keys += [
            storage.key("writes", thread, *place, task) for task in state.writes.get(place, ())
        ]
    await storage.delete(keys)
    released = {one for value in state.values(doomed) for one in value.blobs}
    await _sweep(storage, thread, released, thorough=thorough)


async def _sweep(
    storage: Storage, thread: str, released: Collection[str], *, thorough: bool
) -> None:
    """Delete the blobs that no key refers to. Those in `released` have lost their last key. Any
    other was left by a crash, or its writer is about to refer to it."""
    blobs = await storage.client.blobs.list(storage.blob_prefix(thread))
    if not blobs:
        return
    used = (await read_thread(storage, thread)).blobs()
    old_ms = max(blob.written_unix_ms for blob in blobs) - _UPLOAD_GRACE_MS
    garbage = {
        blob.name
        for blob in blobs
        if blob.name not in used
        and (thorough or blob.name in released or blob.written_unix_ms < old_ms)
    }
    if garbage.difference(released):
        # From here on, `Storage.commit` refuses to refer to any of the listed blobs.
        await storage.commit((), [Put(storage.swept_key, b"")])
        garbage -= (await read_thread(storage, thread)).blobs()
    for batch in batches(sorted(garbage)):
        await asyncio.gather(*map(storage.client.blobs.delete, batch))


async def delete_thread(storage: Storage, thread: str, only_if: Sequence[Compare] = ()) -> bool:
    """Delete a thread, atomically if it fits in one request. Return False if `only_if` is false."""
    prefixes = [storage.key(kind, thread) for kind in (*_KINDS, "writers")]
    storage.noted.pop(thread, None)
    try:
        result = await storage.commit(only_if, [Delete(one, prefix_end(one)) for one in prefixes])
    except InvalidArgumentError as error:
        if error.reason != "TOO_LARGE":
            raise
        result = await storage.commit(only_if, [Delete(storage.key("head", thread, ""))])
        for prefix in prefixes if result.succeeded else ():
            await storage.client.kv.delete_prefix(prefix, fence=storage.fence)
    if result.succeeded:
        await _sweep(storage, thread, (), thorough=True)
    return result.succeeded


async def delete_idle_threads(storage: Storage, before_unix_ms: int) -> int:
    """Delete the threads whose latest checkpoint is older than a time, and return their number."""
    prefix, count = storage.key("head"), 0
    async for head in scan(storage.client, prefix):
        thread, namespace = names_in(head.key, prefix)
        key = storage.key("checkpoint", thread, "", head.value.decode())
        entry = None if namespace else await storage.client.kv.get(key)
        if entry is not None and Record.decode(entry.value).written_unix_ms < before_unix_ms:
            is_idle = Compare.mod_revision(head.key, "=", head.mod_revision)
            count += await delete_thread(storage, thread, [is_idle])
    return count + await _delete_remains(storage, before_unix_ms)


async def _delete_remains(storage: Storage, before_unix_ms: int) -> int:
    """Delete the old keys of threads without a head. A run leaves those if it crashes before its
    first checkpoint, or if it does not notice that its thread was deleted."""
    count = 0
    for kind in "checkpoint", "writes":
        prefix = storage.key(kind)
        start, end = prefix.encode(), prefix_end(prefix)
        while first := (await storage.client.kv.range(start, end, limit=1, keys_only=True)).kvs:
            thread = names_in(first[0].key, prefix)[0]
            start, head = prefix_end(storage.key(kind, thread)), storage.key("head", thread, "")
            if await storage.client.kv.get(head) is None:
                state = await read_thread(storage, thread)
                times = [record.written_unix_ms for record in state.records.values()]
                times += [_created_unix_ms(checkpoint) for _, checkpoint in state.writes]
                if times and max(times) < before_unix_ms:
                    count += await delete_thread(storage, thread, [Compare.missing(head)])
    return count


def _created_unix_ms(checkpoint: str) -> int:
    """Return the time in a checkpoint's ID, or 0 if LangGraph did not generate it."""
    try:
        return (UUID(checkpoint).time - _UUID_EPOCH) // 10_000
    except ValueError:
        return 0


async def delete_runs(storage: Storage, run_ids: Collection[str]) -> None:
    prefix = storage.key("checkpoint")
    threads = {
        names_in(entry.key, prefix)[0]
        async for entry in scan(storage.client, prefix)
        if Record.decode(entry.value).run_id in run_ids
    }
    for thread in sorted(threads):
        state = await read_thread(storage, thread)
        doomed = [place for place, record in state.records.items() if record.run_id in run_ids]
        await _delete(storage, thread, state, doomed, thorough=True)


async def copy_thread(storage: Storage, source: str, target: str) -> None:
    """Copy a thread to one that does not exist. Repeating a finished copy does nothing."""
    while True:
        state, existing = await read_thread(storage, source), await read_thread(storage, target)
        if "" in existing.heads and existing.head_places() != state.head_places():
            raise ThreadConflictError(
                f"cannot copy to thread {target!r}, which exists: delete it, or use another ID"
            )
        if "" in existing.heads or not state.records:
            return
        record = await storage.client.kv.get(storage.key("writers", source))
        if record is not None:
            await storage.note_writer(target, writers_in(record.value) or UNKNOWN)
        elif storage.fence is not None:
            await storage.note_writer(target, UNKNOWN)
        if await _copy(storage, state, target):
            return


async def _copy(storage: Storage, state: Thread, target: str) -> bool:
    """Write the outermost graph's head last, so that the copy appears when it is complete. Return
    False if another writer or a sweep interfered."""
    copies: dict[Value, Value] = {}
    conditions = [Compare.missing(storage.key("head", target, ""))]

    async def copied(value: Value) -> Value:
        if value.blobs and value not in copies:
            copies[value] = await storage.pack(target, await storage.unpack(value))
        return copies.get(value, value)

    async def write(key: str, value: bytes) -> bool:
        result = await storage.commit(conditions, [Put(key, value)])
        # Until it has a head, the copy looks like the remains of a thread, and may be deleted.
        conditions[1:] = [Compare.exists(key)]
        return result.succeeded

    for place, record in state.records.items():
        copy = record._replace(
            body=await copied(record.body),
            metadata=await copied(record.metadata),
            values={name: await copied(value) for name, value in record.values.items()},
        )
        if not await write(storage.key("checkpoint", target, *place), encode(copy)):
            return False
        for task, value in state.writes.get(place, {}).items():
            if not await write(
                storage.key("writes", target, *place, task), encode(await copied(value))
            ):
                return False
    for namespace in sorted(state.heads, reverse=True):
        if not await write(storage.key("head", target, namespace), state.heads[namespace].value):
            return False
    return True
