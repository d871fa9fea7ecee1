"""Reading and writing the checkpoints of a thread."""

from __future__ import annotations

import time
from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple

import msgpack
from langgraph.checkpoint.base import WRITES_IDX_MAP, CheckpointTuple, get_checkpoint_metadata
from langgraph.checkpoint.serde.types import _DeltaSnapshot

from coord.client import (
    Compare,
    Get,
    KeyValue,
    NotFoundError,
    Put,
    PutResult,
    RangeResult,
    TxnResult,
)
from coord.integrations.keys import names_in, scan
from coord.integrations.langgraph.batching import Batcher, Offer
from coord.integrations.langgraph.storage import Record, Storage, Value, decode_value, encode

# In the config of a subgraph whose parent branches off an earlier checkpoint.
_REPLAYING: Final = "__pregel_replay_state"
_READ_TRIES: Final = 5
# A task's writes do not wait for the upload of the next checkpoint if it is larger than this.
_BATCHED_BYTES: Final = 256 * 1024

Config = Mapping[str, Any]


class ThreadConflictError(Exception):
    """A checkpoint was rejected because another writer changed the thread first."""


class _EarlierId(str):
    """The ID of an earlier checkpoint that was read on purpose, with the thread's head at that
    time. LangGraph passes it back to `put`, which tells a branch from a stale writer by it. A key
    of its own in the config would reach the application, and outlive the run."""

    head: str


class Address(NamedTuple):
    thread: str
    namespace: str
    id: str  # empty for the latest checkpoint, or for none

    @classmethod
    def of(cls, config: Config) -> Address:
        given = config.get("configurable") or {}
        if given.get("thread_id") is None:
            raise ValueError(
                "the config has no thread: pass {'configurable': {'thread_id': 'my-thread'}}"
            )
        namespace, checkpoint = given.get("checkpoint_ns") or "", given.get("checkpoint_id") or ""
        return cls(str(given["thread_id"]), namespace, str(checkpoint))

    def config(self) -> dict[str, Any]:
        names = "thread_id", "checkpoint_ns", "checkpoint_id"
        return {"configurable": dict(zip(names, self, strict=True))}


class Known(NamedTuple):
    """A stored checkpoint, whose unchanged values its child can take over. `deltas` names the
    graph's delta channels. If this process wrote it, `number` counts the checkpoints of its
    namespace so far, and `revision` is also that of the head."""

    id: str
    revision: int
    values: dict[str, Value]
    versions: dict[str, Any]
    deltas: frozenset[str]
    number: int

    @classmethod
    def of(
        cls, checkpoint: Any, metadata: Any, record: Record, revision: int, number: int = 0
    ) -> Known:
        values, versions = checkpoint["channel_values"], dict(checkpoint["channel_versions"])
        snapshots = [name for name, value in values.items() if isinstance(value, _DeltaSnapshot)]
        deltas = frozenset([*(metadata.get("counters_since_delta_snapshot") or ()), *snapshots])
        return cls(checkpoint["id"], revision, record.values, versions, deltas, number)

    def unchanged(self, versions: Mapping[str, Any], new: Mapping[str, Any]) -> dict[str, Value]:
        """Return the values that a child with these channel versions takes over."""
        return {
            name: value
            for name, value in self.values.items()
            if name not in new and name in versions and versions[name] == self.versions.get(name)
        }


class Checkpoints:
    """The checkpoints in a storage. `recent` has the last one that this process read or wrote, for
    each thread and namespace."""

    def __init__(
        self, storage: Storage, serde: Any, recent: dict[tuple[str, str], Known], batcher: Batcher
    ) -> None:
        self.storage = storage
        self._kv = storage.client.kv
        self._serde = serde
        self._recent = recent
        self._batcher = batcher

    async def get(self, address: Address) -> Any:
        """Return a checkpoint's tuple, or None if there is no such checkpoint."""
        if not address.namespace:  # every call of a graph starts here, and may find a new thread
            self.storage.noted.pop(address.thread, None)
        for _ in range(_READ_TRIES):  # retention may delete the head as soon as it has a successor
            head = await self._kv.get(self.storage.key("head", *address[:2]))
            if head is None:
                self._recent.pop(address[:2], None)  # a run may now start the thread again
                return None
            latest = head.value.decode()
            found = await self.load(address._replace(id=address.id or latest))
            if found is not None and address.id not in ("", latest):
                earlier = found.config["configurable"]["checkpoint_id"] = _EarlierId(address.id)
                earlier.head = latest
            if found is not None or address.id:
                return found
        raise LookupError(
            f"the latest checkpoint of thread {address.thread!r} is missing: if its keys were"
            " deleted by hand, delete the thread"
        )

    async def load(self, address: Address, wanted: Mapping[str, Any] | None = None) -> Any:
        """Return the checkpoint with this ID, or None if it is gone or its metadata differs from
        `wanted`."""
        key = self.storage.key("checkpoint", *address)
        entry = await self._kv.get(key)
        if entry is None:
            return None
        try:
            return await self._tuple_of(address, entry, wanted or {})
        except NotFoundError:
            if await self._kv.get(key) is None:
                return None  # deleted with its blobs meanwhile
        return await self._tuple_of(address, entry, wanted or {})  # a task's writes were replaced

    async def _tuple_of(self, address: Address, entry: KeyValue, wanted: Mapping[str, Any]) -> Any:
        record = Record.decode(entry.value)
        metadata = await self._loads(record.metadata)
        if any(metadata.get(name) != value for name, value in wanted.items()):
            return None
        checkpoint = await self._loads(record.body)
        checkpoint["channel_values"] = {
            name: await self._loads(value) for name, value in record.values.items()
        }
        self._recent[address[:2]] = Known.of(checkpoint, metadata, record, entry.mod_revision)
        return CheckpointTuple(
            config=address.config(),
            checkpoint=checkpoint,
            metadata=metadata,
            parent_config=address._replace(id=record.parent).config() if record.parent else None,
            pending_writes=await self._writes(address),
        )

    async def addresses(self, config: Config | None, before: Config | None) -> list[Address]:
        """Return the checkpoints that a config selects, newest first."""
        given = (config or {}).get("configurable") or {}
        thread, namespace = given.get("thread_id"), given.get("checkpoint_ns")
        names = [] if thread is None else [str(thread)]
        if names and namespace is not None:
            names.append(namespace)
        end = (before or {}).get("configurable", {}).get("checkpoint_id")
        found = []
        async for entry in scan(
            self.storage.client, self.storage.key("checkpoint", *names), keys_only=True
        ):
            one = Address(*names_in(entry.key, self.storage.key("checkpoint")))
            is_named = namespace in (None, one.namespace) and given.get("checkpoint_id") in (
                None,
                "",
                one.id,
            )
            if is_named and (not end or one.id < end):
                found.append(one)
        return sorted(found, key=lambda one: one.id, reverse=True)

    async def put(
        self, config: Config, checkpoint: Any, metadata: Any, new_versions: Mapping[str, Any]
    ) -> tuple[Record, int]:
        """Make a checkpoint the head of its namespace, unless its writer is stale. Return its
        record, and how many checkpoints the namespace has had."""
        parent = Address.of(config)
        address = Address(parent.thread, parent.namespace, checkpoint["id"])
        with self._batcher.saving(self._group(address)):
            return await self._put(config, parent, address, checkpoint, metadata, new_versions)

    async def _put(
        self,
        config: Config,
        parent: Address,
        address: Address,
        checkpoint: Any,
        metadata: Any,
        new_versions: Mapping[str, Any],
    ) -> tuple[Record, int]:
        head_key = self.storage.key("head", *address[:2])
        metadata = get_checkpoint_metadata(config, metadata)
        versions = dict(checkpoint["channel_versions"])
        expected, known = parent.id, self._recent.get(address[:2])
        if known is not None and known.id != parent.id:
            known = None
        may_batch, root_key = True, self._root_key(address) if address.namespace else None
        while True:
            old = {} if known is None else known.values
            unchanged = {} if known is None else known.unchanged(versions, new_versions)
            # How many checkpoints there are so far, if the conditions prove it.
            count = (known.number or None) if known is not None else None if expected else 0
            offers: list[Offer] = []
            try:
                record = await self._record(
                    parent, checkpoint, metadata, old, unchanged, offers if may_batch else None
                )
                result = await self.storage.commit(
                    [
                        *self._conditions(head_key, expected, parent, known),
                        *([Compare.exists(root_key)] if root_key else ()),
                        *(Compare.missing(offer.change.key) for offer in offers),
                    ],
                    [
                        Put(head_key, address.id, prev_kv=count is None),
                        Put(self.storage.key("checkpoint", *address), encode(record)),
                        *(offer.change for offer in offers),
                    ],
                )
                for offer in offers:
                    offer.settle(is_saved=result.succeeded)
            finally:
                for offer in offers:
                    offer.settle(is_saved=False)
            if result.succeeded:
                number = 1 + (_version_before(result) if count is None else count)
                stored = Known.of(checkpoint, metadata, record, result.revision, number)
                self._recent[address[:2]] = stored
                return record, number
            may_batch = False
            if offers:  # a task may have earlier writes
                continue
            if root_key and await self._kv.get(root_key) is None:
                raise _conflict(address, is_deleted=True)
            head = await self._kv.get(head_key)
            expected, known = head.value.decode() if head else "", None
            if not _may_follow(expected, config, checkpoint, metadata):
                raise _conflict(address, is_deleted=not expected)

    def _root_key(self, address: Address) -> str | None:
        """Return the key of the thread's head if this process has seen it. If that is missing, the
        thread was deleted. Otherwise its first checkpoint may still be on its way."""
        is_known = (address.thread, "") in self._recent
        return self.storage.key("head", address.thread, "") if is_known else None

    def _conditions(
        self, head_key: str, expected: str, parent: Address, known: Known | None
    ) -> list[Compare]:
        """Return the conditions that the head is the expected one, and that a known parent still
        exists, and with it its blobs."""
        has_blobs = known is not None and any(value.blobs for value in known.values.values())
        if known is not None and known.number and not has_blobs:  # one comparison is enough
            return [Compare.mod_revision(head_key, "=", known.revision)]
        is_head = Compare.value(head_key, "=", expected) if expected else Compare.missing(head_key)
        if known is None:
            return [is_head]
        parent_key = self.storage.key("checkpoint", *parent)
        return [is_head, Compare.mod_revision(parent_key, "=", known.revision)]

    async def _record(
        self,
        parent: Address,
        checkpoint: Any,
        metadata: Any,
        old: Mapping[str, Value],
        unchanged: Mapping[str, Value],
        offers: list[Offer] | None,
    ) -> Record:
        """Pack a checkpoint, and add the writes that its transaction should save to `offers`."""
        body = dict(checkpoint)
        given = body.pop("channel_values")
        # Serialize before the first await, while nothing else can change the values.
        dumps = self._serde.dumps_typed
        fresh = {name: dumps(value) for name, value in given.items() if name not in unchanged}
        parts = dumps(body), dumps(metadata)
        if offers is not None and sum(len(data) for _, data in fresh.values()) <= _BATCHED_BYTES:
            offers += self._batcher.take(self._group(parent))
        values = {
            name: unchanged.get(name)
            or await self.storage.pack(parent.thread, fresh[name], old.get(name))
            for name in given
        }
        deltas = [
            name
            for name in metadata.get("counters_since_delta_snapshot") or ()
            if name in body["channel_versions"] and name not in given
        ]
        return Record(
            parent="" if parent.id == body["id"] else parent.id,
            body=await self.storage.pack(parent.thread, parts[0]),
            metadata=await self.storage.pack(parent.thread, parts[1]),
            values=values,
            deltas=deltas,
            owner=(metadata.get("parents") or {}).get("", ""),
            run_id=str(metadata.get("run_id") or ""),
            written_unix_ms=time.time_ns() // 1_000_000,
        )

    async def put_writes(
        self, config: Config, writes: Sequence[tuple[str, Any]], task_id: str, task_path: str
    ) -> None:
        """Add writes to those of a task. They share one key, because a part of them would look like
        the output of a finished task. Errors, interrupts and answers replace earlier ones."""
        address = Address.of(config)
        key = self.storage.key("writes", *address, task_id)
        rows = {
            WRITES_IDX_MAP.get(channel, index): [
                task_path,
                channel,
                *self._serde.dumps_typed(value),
            ]
            for index, (channel, value) in enumerate(writes)
        }
        head_key, known = self.storage.key("head", *address[:2]), self._recent.get(address[:2])
        # Writes to a delta channel are part of every later state, so a stale writer must not add
        # any. LangGraph saves them before the next checkpoint; other writes may arrive after it.
        has_delta = known is not None and any(channel in known.deltas for channel, _ in writes)
        needs_head = has_delta and not _is_branching(config)
        was_stored = known is not None and known.id == address.id
        required = head_key if was_stored else self._root_key(address)
        merged, revision = rows, 0
        may_wait = not has_delta and all(index >= 0 for index in rows)
        while True:
            data = encode([[index, *row] for index, row in merged.items()])
            value = await self.storage.pack(address.thread, ("", data))
            change = Put(key, encode(value))
            if (
                may_wait
                and not value.blob
                and await self._batcher.offer(self._group(address), change)
            ):
                return
            compare = [Compare.mod_revision(key, "=", revision)]
            if needs_head:
                compare.append(Compare.value(head_key, "=", address.id))
            elif required:
                compare.append(Compare.exists(required))
            reads = [Get(key), Get(head_key), Get(self.storage.key("checkpoint", *address))]
            result = await self.storage.commit(compare, [change], reads)
            if result.succeeded:
                return
            entry, head, record = map(_entry_of, result.responses)
            is_deleted = required is not None and await self._kv.get(required) is None
            if is_deleted or (needs_head and record and head and head.value.decode() != address.id):
                raise _conflict(address, is_deleted=is_deleted)
            needs_head = needs_head and bool(record and head)  # the checkpoint may be on its way
            stored = {} if entry is None else await self._rows(entry)
            merged = stored | {i: row for i, row in rows.items() if i < 0 or i not in stored}
            revision, may_wait = 0 if entry is None else entry.mod_revision, False

    def _group(self, address: Address) -> tuple[Any, ...]:
        return self.storage.client, self.storage.fence, address

    async def _rows(self, entry: KeyValue) -> dict[int, list[Any]]:
        _, data = await self.storage.unpack(decode_value(entry.value))
        return {index: row for index, *row in msgpack.unpackb(data)}

    async def _writes(self, address: Address) -> list[tuple[str, str, Any]]:
        entries = await self._kv.get_prefix(self.storage.key("writes", *address))
        return await self._decoded(entries)

    async def _decoded(
        self, entries: Sequence[KeyValue], channels: set[str] | None = None
    ) -> list[tuple[str, str, Any]]:
        """Return the writes of one checkpoint in the order in which LangGraph applies them."""
        rows = [
            (task_path, names_in(entry.key, self.storage.prefix)[-1], index, channel, form, data)
            for entry in entries
            for index, (task_path, channel, form, data) in (await self._rows(entry)).items()
            if channels is None or channel in channels
        ]
        return [
            (task, channel, self._serde.loads_typed((form, data)))
            for _, task, _, channel, form, data in sorted(rows)
        ]

    async def delta_history(self, address: Address, channels: Sequence[str]) -> dict[str, Any]:
        """Return the last snapshot of each delta channel and the writes since then."""
        history: dict[str, Any] = {name: {"writes": []} for name in channels}
        head = await self._kv.get(self.storage.key("head", *address[:2]))
        if head is None or not channels:
            return history
        records, writes = await self._namespace(address)

        def record_of(checkpoint: str) -> Record:
            if checkpoint not in records:
                raise LookupError(
                    f"checkpoint {checkpoint} of thread {address.thread!r} was deleted, but the"
                    " requested state has a delta channel that needs it: use a later checkpoint"
                )
            return Record.decode(records[checkpoint])

        record, remaining = record_of(address.id or head.value.decode()), set(channels)
        # A channel without a version has never been written.
        while remaining := remaining & set((await self._loads(record.body))["channel_versions"]):
            if not record.parent:
                break
            entries, record = writes.get(record.parent, []), record_of(record.parent)
            for write in reversed(await self._decoded(entries, remaining)):
                history[write[1]]["writes"].append(write)
            for name in remaining & record.values.keys():
                history[name]["seed"] = await self._loads(record.values[name])
                remaining.remove(name)
        for one in history.values():
            one["writes"].reverse()
        return history

    async def _namespace(
        self, address: Address
    ) -> tuple[dict[str, bytes], dict[str, list[KeyValue]]]:
        """Return the records and the writes of a namespace, by checkpoint."""
        records, writes = (
            self.storage.key(kind, *address[:2]) for kind in ("checkpoint", "writes")
        )
        # Records are deleted before their writes, so the writes are read first.
        by_checkpoint: dict[str, list[KeyValue]] = {}
        for entry in await self._kv.get_prefix(writes):
            by_checkpoint.setdefault(names_in(entry.key, writes)[0], []).append(entry)
        entries = await self._kv.get_prefix(records)
        return {names_in(one.key, records)[0]: one.value for one in entries}, by_checkpoint

    async def _loads(self, value: Value) -> Any:
        return self._serde.loads_typed(await self.storage.unpack(value))


def _entry_of(response: object) -> KeyValue | None:
    assert isinstance(response, RangeResult)
    return response.kvs[0] if response.kvs else None


def _version_before(result: TxnResult) -> int:
    put = result.responses[0]
    assert isinstance(put, PutResult)
    return put.prev_kv.version if put.prev_kv else 0


def _conflict(address: Address, *, is_deleted: bool) -> ThreadConflictError:
    return ThreadConflictError(
        f"thread {address.thread!r} was {'deleted' if is_deleted else 'changed'} by another writer,"
        " so this step was not saved: run the graph again, and give the tasks of a thread one"
        " concurrency key"
    )


def _is_branching(config: Config) -> bool:
    """Return whether a run has started from an earlier checkpoint on purpose."""
    given = config["configurable"]
    is_earlier = isinstance(given.get("checkpoint_id"), _EarlierId)
    return is_earlier or bool(given.get("checkpoint_ns") and given.get(_REPLAYING))


def _may_follow(head: str, config: Config, checkpoint: Any, metadata: Any) -> bool:
    """Return whether a checkpoint may replace `head` as the latest one."""
    given = config["configurable"]
    parent = given.get("checkpoint_id") or ""
    if head in (parent, checkpoint["id"], getattr(parent, "head", None)):
        return True
    if metadata.get("source") == "fork" or (given.get("checkpoint_ns") and given.get(_REPLAYING)):
        return True
    # A run that found the thread empty has state, or is at its first step.
    return not parent and not checkpoint["channel_versions"] and metadata.get("step", 0) >= 0
