"""The checkpointer."""

from __future__ import annotations

import time
from collections import OrderedDict
from collections.abc import (
    AsyncIterator,
    Awaitable,
    Callable,
    Iterable,
    Iterator,
    Mapping,
    Sequence,
)
from typing import Any, Final, TypeVar

import structlog
from langgraph.checkpoint.base import BaseCheckpointSaver

from coord.client import Client, CoordError, Fence
from coord.client.durations import Duration, to_ms
from coord.client.primitives.fences import set_owned
from coord.common.threads import LANGGRAPH
from coord.integrations.connection import AnyClient, Connection, Work
from coord.integrations.keys import path
from coord.integrations.langgraph import retention
from coord.integrations.langgraph.batching import Batcher
from coord.integrations.langgraph.checkpoints import Address, Checkpoints, Config, Known
from coord.integrations.langgraph.retention import Retention
from coord.integrations.langgraph.serializer import SafeSerializer
from coord.integrations.langgraph.storage import Storage, prefixes_of
from coord.integrations.prefixes import Prefix
from coord.integrations.writers import Writer

_T = TypeVar("_T")
_K = TypeVar("_K")
_Operation = Callable[..., Awaitable[_T]]
_RECENT_THREADS: Final = 1_024
_RECENT_PREFIXES: Final = 16
_RECENT_BLOBS: Final = 128  # of up to 256 KiB


class _Recent(OrderedDict[_K, _T]):
    def __init__(self, size: int = _RECENT_THREADS) -> None:
        super().__init__()
        self._size = size

    def __setitem__(self, key: _K, value: _T) -> None:
        self.pop(key, None)
        super().__setitem__(key, value)
        if len(self) > self._size:
            self.popitem(last=False)


class _Memory:
    """What a saver remembers of the threads under one prefix. Without a client of its own, it may
    serve the tasks of several namespaces."""

    def __init__(self) -> None:
        self.recent: _Recent[tuple[str, str], Known] = _Recent()
        self.noted: _Recent[str, str] = _Recent()


class CoordSaver(BaseCheckpointSaver):
    """A LangGraph checkpointer that stores threads in the cluster, for async and blocking graphs.

    Without `client`, it uses the client of the running task. Inside a task, its writes are fenced
    by the task's lease. Of two runs that continue the same checkpoint, the second raises
    ThreadConflictError.

    Each thread keeps its latest `keep` checkpoints, as long as they fit in `max_bytes`; None lifts
    a limit. `types` lists the classes in the state that are more than plain data (see
    `SafeSerializer`), and `serde` replaces that serializer. All keys start with `prefix`, by
    default `langgraph/` or `NAMESPACE/langgraph/`.

    With `incremental`, a large value that grows, such as a list of messages, is not uploaded again
    for each checkpoint.
    """

    def __init__(
        self,
        client: AnyClient | None = None,
        *,
        keep: int | None = 50,
        max_bytes: int | None = 256 * 1024 * 1024,
        types: Iterable[type] = (),
        serde: Any = None,
        prefix: str | None = None,
        incremental: bool = False,
    ) -> None:
        for name, limit in ("keep", keep), ("max_bytes", max_bytes):
            if limit is not None and (type(limit) is not int or limit < 1):
                raise ValueError(f"{name} must be a positive integer or None, not {limit!r}")
        if serde is not None and types:
            raise ValueError("pass either types or serde: SafeSerializer(types) combines them")
        super().__init__(serde=serde or SafeSerializer(types))
        self._connection = Connection(client, "CoordSaver")
        self._retention = Retention(keep, max_bytes)
        self._prefix = Prefix(prefix, LANGGRAPH)
        self._incremental = incremental
        self._prefixes: _Recent[tuple[str, str], str] = _Recent()  # by default prefix and thread
        self._memories: _Recent[str, _Memory] = _Recent(_RECENT_PREFIXES)
        self._new_bytes: _Recent[str, int] = _Recent()  # by thread, since its last trim
        self._bases: _Recent[str, bytes] = _Recent(_RECENT_BLOBS)
        self._batcher = Batcher()

    def get_tuple(self, config: Config) -> Any:
        return self._block(_thread_in(config), Checkpoints.get, Address.of(config))

    async def aget_tuple(self, config: Config) -> Any:
        return await self._run(_thread_in(config), Checkpoints.get, Address.of(config))

    def list(
        self,
        config: Config | None,
        *,
        filter: Mapping[str, Any] | None = None,  # noqa: A002 - LangGraph's name
        before: Config | None = None,
        limit: int | None = None,
    ) -> Iterator[Any]:
        count = 0
        for address in self._block(_thread_in(config), Checkpoints.addresses, config, before):
            if limit is not None and count >= limit:
                return
            if (
                found := self._block(address.thread, Checkpoints.load, address, filter)
            ) is not None:
                count += 1
                yield found

    async def alist(
        self,
        config: Config | None,
        *,
        filter: Mapping[str, Any] | None = None,  # noqa: A002
        before: Config | None = None,
        limit: int | None = None,
    ) -> AsyncIterator[Any]:
        count = 0
        for address in await self._run(_thread_in(config), Checkpoints.addresses, config, before):
            if limit is not None and count >= limit:
                return
            if (
                found := await self._run(address.thread, Checkpoints.load, address, filter)
            ) is not None:
                count += 1
                yield found

    def put(self, config: Config, checkpoint: Any, metadata: Any, new_versions: Any) -> Any:
        return self._block(
            _thread_in(config), self._put, config, checkpoint, metadata, new_versions, is_write=True
        )

    async def aput(self, config: Config, checkpoint: Any, metadata: Any, new_versions: Any) -> Any:
        return await self._run(
            _thread_in(config), self._put, config, checkpoint, metadata, new_versions, is_write=True
        )

    def put_writes(
        self, config: Config, writes: Sequence[tuple[str, Any]], task_id: str, task_path: str = ""
    ) -> None:
        self._block(
            _thread_in(config),
            Checkpoints.put_writes,
            config,
            writes,
            task_id,
            task_path,
            is_write=True,
        )

    async def aput_writes(
        self, config: Config, writes: Sequence[tuple[str, Any]], task_id: str, task_path: str = ""
    ) -> None:
        await self._run(
            _thread_in(config),
            Checkpoints.put_writes,
            config,
            writes,
            task_id,
            task_path,
            is_write=True,
        )

    def get_delta_channel_history(self, *, config: Config, channels: Sequence[str]) -> Any:
        return self._block(
            _thread_in(config), Checkpoints.delta_history, Address.of(config), channels
        )

    async def aget_delta_channel_history(self, *, config: Config, channels: Sequence[str]) -> Any:
        return await self._run(
            _thread_in(config), Checkpoints.delta_history, Address.of(config), channels
        )

    def delete_thread(self, thread_id: str) -> None:
        self.prune([thread_id], strategy="delete")

    async def adelete_thread(self, thread_id: str) -> None:
        await self.aprune([thread_id], strategy="delete")

    def prune(self, thread_ids: Sequence[str], *, strategy: str = "keep_latest") -> None:
        for thread in _to_prune(thread_ids, strategy):
            self._block(thread, _prune, thread, strategy)

    async def aprune(self, thread_ids: Sequence[str], *, strategy: str = "keep_latest") -> None:
        for thread in _to_prune(thread_ids, strategy):
            await self._run(thread, _prune, thread, strategy)

    def delete_idle_threads(self, idle_ms: Duration) -> int:
        """Delete the threads that have had no new checkpoint for so long, and return their number.
        This includes threads that are waiting at an interrupt."""
        return self._block(None, _delete_idle, idle_ms)

    async def adelete_idle_threads(self, idle_ms: Duration) -> int:
        """The async form of `delete_idle_threads`."""
        return await self._run(None, _delete_idle, idle_ms)

    def delete_for_runs(self, run_ids: Sequence[str]) -> None:
        self._block(None, _delete_runs, run_ids)

    async def adelete_for_runs(self, run_ids: Sequence[str]) -> None:
        await self._run(None, _delete_runs, run_ids)

    def copy_thread(self, source_thread_id: str, target_thread_id: str) -> None:
        self._block(str(source_thread_id), self._copy, source_thread_id, target_thread_id)

    async def acopy_thread(self, source_thread_id: str, target_thread_id: str) -> None:
        await self._run(str(source_thread_id), self._copy, source_thread_id, target_thread_id)

    def get_next_version(self, current: Any, channel: None) -> Any:
        if isinstance(current, str):  # the thread was imported from another checkpointer
            return f"{int(current.partition('.')[0]) + 1:032}"
        return (current or 0) + 1

    async def _set_owned(self, thread: str, *, owned: bool) -> None:
        """Set whether the cluster deletes a thread when it purges the running task."""

        async def work(client: Client, fence: Fence | None) -> None:
            assert fence is not None
            prefix = await self._prefix_of(client, thread, is_write=False)
            await set_owned(client._core, fence, prefixes_of(prefix, thread), owned=owned)

        await self._connection.run(work)

    async def _put(
        self,
        checkpoints: Checkpoints,
        config: Config,
        checkpoint: Any,
        metadata: Any,
        versions: Any,
    ) -> Any:
        address = Address.of(config)._replace(id=checkpoint["id"])
        record, number = await checkpoints.put(config, checkpoint, metadata, versions)
        new_bytes = self._new_bytes.pop(address.thread, 0) + checkpoints.storage.packed_bytes
        if not self._retention.is_due(number, metadata.get("step") or 0, record, new_bytes):
            self._new_bytes[address.thread] = new_bytes
        else:
            try:
                await retention.trim(
                    checkpoints.storage, address.thread, self._retention, thorough=False
                )
            except CoordError as error:  # the checkpoint is saved, and the next trim catches up
                log = structlog.get_logger("coord.integrations.langgraph")
                log.warning(
                    "old checkpoints were not deleted", thread=address.thread, error=str(error)
                )
        return address.config()

    async def _copy(self, checkpoints: Checkpoints, source: str, target: str) -> None:
        await self._prefix_of(checkpoints.storage.client, str(target), is_write=False)
        await retention.copy_thread(checkpoints.storage, str(source), str(target))

    async def _run(
        self, thread: str | None, operation: _Operation[_T], *args: Any, is_write: bool = False
    ) -> _T:
        return await self._connection.run(self._work(thread, operation, args, is_write))

    def _block(
        self, thread: str | None, operation: _Operation[_T], *args: Any, is_write: bool = False
    ) -> _T:
        return self._connection.run_blocking(self._work(thread, operation, args, is_write))

    def _work(
        self, thread: str | None, operation: _Operation[_T], args: Sequence[Any], is_write: bool
    ) -> Work[_T]:
        writer = Writer.current()

        async def work(client: Client, fence: Fence | None) -> _T:
            prefix = await self._prefix_of(client, thread, is_write=is_write)
            memory = self._memories[prefix] = self._memories.get(prefix) or _Memory()
            storage = Storage(
                client, fence, prefix, self._bases, writer, memory.noted, self._incremental
            )
            checkpoints = Checkpoints(storage, self.serde, memory.recent, self._batcher)
            return await operation(checkpoints, *args)

        return work

    async def _prefix_of(self, client: Client, thread: str | None, *, is_write: bool) -> str:
        """Return the prefix of a thread, or of all. A write goes where the thread was last read."""
        if thread is None:
            return await self._prefix.of_listing(client, path("head"))
        key = self._prefix.home(client), thread
        if not (prefix := is_write and self._prefixes.get(key)):
            prefix = await self._prefix.of_thread(client, path("head", thread), thread)
        self._prefixes[key] = prefix
        return prefix


def _thread_in(config: Config | None) -> str | None:
    thread = ((config or {}).get("configurable") or {}).get("thread_id")
    return None if thread is None else str(thread)


def _to_prune(threads: Sequence[str], strategy: str) -> list[str]:
    if strategy not in ("keep_latest", "delete"):
        raise ValueError(f"strategy must be 'keep_latest' or 'delete', not {strategy!r}")
    return _ids("thread_ids", threads)


async def _prune(checkpoints: Checkpoints, thread: str, strategy: str) -> None:
    if strategy == "delete":
        await retention.delete_thread(checkpoints.storage, thread)
    else:
        await retention.trim(checkpoints.storage, thread, Retention(1, None), thorough=True)


async def _delete_idle(checkpoints: Checkpoints, idle_ms: Duration) -> int:
    if to_ms(idle_ms) <= 0:
        raise ValueError(f"idle_ms must be positive, not {idle_ms!r}")
    before_unix_ms = time.time_ns() // 1_000_000 - to_ms(idle_ms)
    return await retention.delete_idle_threads(checkpoints.storage, before_unix_ms)


async def _delete_runs(checkpoints: Checkpoints, run_ids: Sequence[str]) -> None:
    if wanted := set(_ids("run_ids", run_ids)) - {""}:
        await retention.delete_runs(checkpoints.storage, wanted)


def _ids(name: str, ids: Sequence[str]) -> list[str]:
    if isinstance(ids, str):
        raise TypeError(f"{name} must be a list of IDs, not a string")
    return [str(one) for one in ids]
