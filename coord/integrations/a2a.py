"""A task store and an event stream for the replicas of an A2A server. Under the store's prefix:

    task/OWNER/ID/          what listings filter and sort by; its revision is the task's version
    data/OWNER/ID/PART      the task
    event/OWNER/ID/PART     the event that made the latest change

One transaction writes all three. Subscribers watch the event's keys, so they get every event once
and in order, and no event without its change."""

from __future__ import annotations

import heapq
import itertools
import json
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing
from contextvars import ContextVar
from functools import partial
from typing import Any, Final, NamedTuple

import zstandard

from coord.client import Client, Compare, Delete, Fence, Put, RevisionError, Watch, prefix_end
from coord.client.durations import Duration, to_ms
from coord.common.threads import A2A
from coord.integrations.bodies import RequestLimits
from coord.integrations.connection import Connection
from coord.integrations.frameworks import requires
from coord.integrations.keys import names_in, path, scan
from coord.integrations.prefixes import Prefix
from coord.integrations.shutdown import ShutdownError, until_shutdown

with requires("a2a", {"a2a-sdk": "1.4.1"}):
    from a2a.server.cluster import (
        ConcurrentTaskModificationError,
        StoredTask,
        TaskEventStream,
        TaskVersion,
        VersionedEvent,
        VersionedTaskStore,
    )
    from a2a.server.context import ServerCallContext
    from a2a.server.owner_resolver import resolve_user_scope
    from a2a.server.request_handlers import DefaultRequestHandler
    from a2a.types import ListTasksResponse, StreamResponse, Task, TaskState
    from a2a.utils.constants import (
        DEFAULT_LIST_TASKS_PAGE_SIZE,
        INTERRUPTED_TASK_STATES,
        TERMINAL_TASK_STATES,
    )
    from a2a.utils.errors import InternalError, InvalidParamsError
    from a2a.utils.proto_utils import to_stream_response

__all__ = ["CoordEventStream", "CoordRequestHandler", "CoordTaskStore", "RequestLimits"]

MAX_TASK_BYTES: Final = 3 * 1024 * 1024  # with its event, it must fit in one request
_PART_BYTES: Final = 1024 * 1024
_is_subscribing: ContextVar[bool] = ContextVar("is_subscribing", default=False)


class _Keys(NamedTuple):
    task: str
    data: str
    event: str


def _keys_of(root: str, owner: str, task_id: str) -> _Keys:
    return _Keys(*(root + path(kind, owner, task_id) for kind in _Keys._fields))


class CoordTaskStore(VersionedTaskStore):
    """An A2A task store that all replicas of a server share.

    Without `client`, it uses the client of the running task, whose lease then fences its writes. A
    finished A2A task is deleted after `retention_ms`; None keeps it. `owner_resolver` names the
    user whose tasks a request sees. All keys start with `prefix`, by default `a2a/` or
    `NAMESPACE/a2a/`.
    """

    def __init__(
        self,
        client: Client | None = None,
        *,
        retention_ms: Duration | None = 86_400_000,
        owner_resolver: Callable[[Any], str] = resolve_user_scope,
        prefix: str | None = None,
    ) -> None:
        if client is not None and not isinstance(client, Client):
            raise TypeError(f"CoordTaskStore takes an async coord.client.Client, not {client!r}")
        self._retention_ms = to_ms(retention_ms)
        if self._retention_ms is not None and self._retention_ms <= 0:
            raise ValueError(f"retention_ms must be positive or None, not {retention_ms!r}")
        self._connection = Connection(client, "CoordTaskStore")
        self._owner_of = owner_resolver
        self._prefix = Prefix(prefix, A2A)

    async def save(
        self, task: Any, *, event: Any = None, prev: Any = None, prev_version: Any, context: Any
    ) -> Any:
        keys = await self._keys(task.id, context)
        is_waiting = prev is not None and prev.status.state in INTERRUPTED_TASK_STATES
        if is_waiting and isinstance(event, Task) and event.status.state == prev.status.state:
            # The SDK is only recording the user's answer. Subscribers on its own replica get no
            # event for that, and those on others would take this one for the end of the stream.
            event = None
        return await self._connection.run(partial(self._save, keys, task, event, prev_version))

    async def _save(
        self, keys: _Keys, task: Any, event: Any, version: Any, client: Client, fence: Fence | None
    ) -> Any:
        state = task.status.state
        summary = json.dumps([task.status.timestamp.ToNanoseconds(), task.context_id, state])
        data = _packed(task.id, task)
        change = b"" if event is None else _packed(task.id, to_stream_response(event))
        lease = 0
        if state in TERMINAL_TASK_STATES and self._retention_ms is not None:
            lease = (await client.leases.grant(self._retention_ms)).id
        writes = [
            Put(keys.task, summary, lease),
            *_parts(keys.data, data, lease),
            *_parts(keys.event, change, lease),
        ]
        is_cancel, revision = state == TaskState.TASK_STATE_CANCELED, _revision_of(version)
        while True:
            if is_cancel:  # it wins over any change, except one that has ended the task
                current = await client.kv.get(keys.task)
                if current is None or json.loads(current.value)[2] in TERMINAL_TASK_STATES:
                    break
                revision = current.mod_revision
            is_current = Compare.mod_revision(keys.task, "=", revision)
            result = await client.kv.txn([is_current], writes, fence=fence)
            if result.succeeded:
                return TaskVersion(result.revision)
            if not is_cancel:
                break
        if lease:
            await client.leases.revoke(lease)
        raise ConcurrentTaskModificationError(task.id)

    async def get(self, task_id: str, context: Any) -> Any:
        return await self._connection.run(partial(_read, await self._keys(task_id, context)))

    async def list(self, params: Any, context: Any) -> Any:
        return await self._connection.run(partial(self._list, params, context))

    async def _list(self, params: Any, context: Any, client: Client, fence: Fence | None) -> Any:
        owner = self._owner_of(context)
        root = await self._prefix.of_listing(client, path("task", owner), thread=owner)
        prefix = root + path("task", owner)
        after, size = _position(params.page_token), params.page_size or DEFAULT_LIST_TASKS_PAGE_SIZE
        has_start = params.HasField("status_timestamp_after")
        total = 0
        newest: list[tuple[int, str]] = []  # a heap of the page, and of the task after it
        async for entry in scan(client, prefix):
            updated_ns, context_id, state = json.loads(entry.value)
            if params.context_id not in ("", context_id) or params.status not in (0, state):
                continue
            if has_start and updated_ns < params.status_timestamp_after.ToNanoseconds():
                continue
            total += 1
            position = updated_ns, names_in(entry.key, prefix)[0]
            if after is None or position < after:
                heapq.heappush(newest, position)
            if len(newest) > size + 1:
                heapq.heappop(newest)
        page = sorted(newest, reverse=True)[:size]
        found = [await _read(_keys_of(root, owner, task_id), client, fence) for _, task_id in page]
        return ListTasksResponse(
            tasks=[one.task for one in found if one is not None],
            next_page_token="{}:{}".format(*page[-1]) if len(newest) > size else "",
            page_size=size,
            total_size=total,
        )

    async def delete(self, task_id: str, context: Any) -> None:
        deletes = [Delete(key, prefix_end(key)) for key in await self._keys(task_id, context)]
        await self._connection.run(lambda client, fence: client.kv.txn((), deletes, fence=fence))

    async def _keys(self, task_id: str, context: Any) -> _Keys:
        owner = self._owner_of(context or ServerCallContext())
        task = path("task", owner, task_id)
        root = await self._connection.run(
            lambda client, _: self._prefix.of_thread(client, task, owner)
        )
        return _keys_of(root, owner, task_id)


class CoordEventStream(TaskEventStream):
    """Delivers the events of a store's tasks to subscribers on every replica."""

    def __init__(self, store: CoordTaskStore) -> None:
        if not isinstance(store, CoordTaskStore):
            raise TypeError(f"CoordEventStream takes the server's CoordTaskStore, not {store!r}")
        self._store = store

    async def publish(self, task_id: str, event: Any, context: Any = None) -> None:
        """Do nothing: the store has written the event with its task."""

    async def destroy(self, task_id: str, context: Any = None) -> None:
        """Do nothing: the event is deleted with its task."""

    async def subscribe(
        self, task_id: str, *, after: Any, context: Any = None
    ) -> AsyncGenerator[Any]:
        """Yield the events after a version, until the task is deleted. If the cluster no longer has
        some of them, yield the current task in their place."""
        keys, run = await self._store._keys(task_id, context), self._store._connection.run
        while (watch := await run(partial(_watch, keys, _revision_of(after)))) is not None:
            try:
                async with watch:
                    while batch := await watch.next_batch():
                        for revision, changes in itertools.groupby(batch, lambda one: one.revision):
                            parts = sorted(
                                (one.key, one.value) for one in changes if one.type == "put"
                            )
                            if not parts:
                                return
                            if data := b"".join(value for _, value in parts):
                                response = _unpacked(StreamResponse, data)
                                event = getattr(response, response.WhichOneof("payload"))
                                yield VersionedEvent(event, TaskVersion(revision))
            except RevisionError:
                if (current := await self._store.get(task_id, context)) is None:
                    return
                after = current.version
                yield VersionedEvent(current.task, after)
            else:
                return


class CoordRequestHandler(DefaultRequestHandler):
    """The SDK's request handler, with subscribers that always follow the cluster's event stream.

    The SDK serves a subscriber from memory if its replica has run the task. That subscriber would
    miss all events once another replica continues or cancels the task. `options` go to the SDK.
    """

    def __init__(
        self, agent_executor: Any, task_store: CoordTaskStore, agent_card: Any, **options: Any
    ) -> None:
        stream = CoordEventStream(task_store)
        super().__init__(agent_executor, task_store, agent_card, event_stream=stream, **options)
        find = self._active_task_registry.get

        async def find_unless_subscribing(task_id: str) -> Any:
            return None if _is_subscribing.get() else await find(task_id)

        self._active_task_registry.get = find_unless_subscribing

    async def on_subscribe_to_task(self, params: Any, context: Any) -> AsyncGenerator[Any]:
        """Yield the task, and then its events from any replica."""
        async with aclosing(
            _interruptible(super().on_subscribe_to_task(params, context))
        ) as events:
            token = _is_subscribing.set(True)
            try:
                first = await anext(events, None)  # the SDK chooses its source here
            finally:
                _is_subscribing.reset(token)
            if first is not None:
                yield first
            async for event in events:
                yield event

    async def on_message_send_stream(self, params: Any, context: Any) -> AsyncGenerator[Any]:
        """Yield the events that a message causes."""
        source = super().on_message_send_stream(params, context)
        async with aclosing(_interruptible(source)) as events:
            async for event in events:
                yield event


async def _interruptible(source: AsyncGenerator[Any]) -> AsyncGenerator[Any]:
    """End with an error at shutdown, so that the client does not take the stream for complete."""
    try:
        async with aclosing(until_shutdown(source)) as events:
            async for event in events:
                yield event
    except ShutdownError:
        raise InternalError("The server is shutting down. Subscribe to the task again.") from None


async def _watch(keys: _Keys, after: int, client: Client, _: Fence | None) -> Watch | None:
    found = await client.kv.range(keys.task)
    if not found.kvs:
        return None
    entry = found.kvs[0]
    # The last change of an idle task may be older than the cluster's history.
    start = (
        found.revision + 1 if entry.mod_revision <= after else max(after + 1, entry.create_revision)
    )
    return client.kv.watch(keys.event, prefix=True, revision=start)


async def _read(keys: _Keys, client: Client, _: Fence | None) -> Any:
    parts = await client.kv.get_prefix(keys.data)
    if not parts:
        return None
    task = _unpacked(Task, b"".join(part.value for part in parts))
    return StoredTask(task, TaskVersion(parts[0].mod_revision))


def _packed(task_id: str, message: Any) -> bytes:
    data = message.SerializeToString()
    if len(data) > MAX_TASK_BYTES:
        raise ValueError(
            f"A2A task {task_id} has {len(data)} bytes, and the limit is {MAX_TASK_BYTES}:"
            " put large artifacts elsewhere, and refer to them by URL"
        )
    return zstandard.compress(data)


def _unpacked(kind: Any, data: bytes) -> Any:
    if not 0 <= zstandard.frame_content_size(data) <= MAX_TASK_BYTES:
        raise ValueError("a stored A2A task is corrupt: delete it")
    return kind.FromString(zstandard.decompress(data))


def _parts(prefix: str, data: bytes, lease: int) -> list[Put | Delete]:
    """Return the writes that replace the parts under a prefix. There is always a first part."""
    starts = range(0, len(data) or 1, _PART_BYTES)
    puts = [Put(f"{prefix}{n}", data[at : at + _PART_BYTES], lease) for n, at in enumerate(starts)]
    return [*puts, Delete(f"{prefix}{len(puts)}", prefix_end(prefix))]


def _revision_of(version: Any) -> int:
    return int(version._value)  # the SDK leaves this value to the store, without an accessor


def _position(token: str) -> tuple[int, str] | None:
    if not token:
        return None
    updated_ns, _, task_id = token.partition(":")
    try:
        return int(updated_ns), task_id
    except ValueError:
        raise InvalidParamsError(f"Invalid page token: {token}") from None
