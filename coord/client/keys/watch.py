"""A watch, as its reader sees it. `coord.client.keys.watching` connects it to the cluster."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import AsyncGenerator, Sequence
from types import TracebackType
from typing import Final, Literal, Protocol

from coord.client.transport.errors import CoordError, DeadlineError
from coord.client.types import KeyValue
from coord.common.records import dataclass
from coord.pb import etcd_kv_pb2 as kv_pb
from coord.pb import etcd_rpc_pb2 as pb

MAX_UNREAD_BYTES: Final = 4 * 1024 * 1024
_EVENT_BYTES: Final = 400


@dataclass(frozen=True, slots=True)
class WatchEvent:
    """A change of a key at `revision`. `kv` is the new entry of a put. `prev_kv` is the entry
    before the change, if the watch requests it and the key existed.

    An event of the type "progress" has no key. It says that there are no further events up to
    `revision`."""

    type: Literal["put", "delete", "progress"]
    revision: int
    key: bytes = b""
    value: bytes = b""
    kv: KeyValue | None = None
    prev_kv: KeyValue | None = None


class Connector(Protocol):
    """Keeps subscriptions open on some node."""

    def add(self, subscription: Subscription) -> None: ...
    def remove(self, subscription: Subscription) -> None: ...


class Subscription:
    """The position of a watch and its unread events. `request.start_revision` is the first revision
    that has not arrived, or 0 until a node has accepted a watch that starts now."""

    def __init__(self, request: pb.WatchCreateRequest, *, progress: bool) -> None:
        self.request = request
        self.watch_id = 0  # on the current stream
        self.is_confirmed = False  # on the current stream
        self.is_established = False  # on any stream
        self.trouble: CoordError | None = None  # why the last stream ended
        self.error: CoordError | None = None
        self.unread: deque[tuple[list[WatchEvent], int]] = deque()  # with their sizes
        self.unread_bytes = 0
        self.changed = asyncio.Event()
        self.wants_progress = progress
        self._fragments: list[kv_pb.Event] = []

    def restart(self, watch_id: int) -> pb.WatchRequest:
        """Return the request that continues the watch under a new ID."""
        self.watch_id = self.request.watch_id = watch_id
        self.is_confirmed = False
        self._fragments = []
        return pb.WatchRequest(create_request=self.request)

    def confirm(self, revision: int) -> None:
        self.request.start_revision = self.request.start_revision or revision + 1
        self.is_confirmed = self.is_established = True
        self.changed.set()

    def receive(self, response: pb.WatchResponse) -> None:
        self._fragments += response.events
        if not response.fragment and self._fragments:
            events, self._fragments = self._fragments, []
            self._append([_event(one) for one in events], _size_of(events))

    def advance(self, revision: int) -> None:
        """Note that all events up to this revision have arrived."""
        if revision < self.request.start_revision:
            return
        self.request.start_revision = revision + 1
        if self.wants_progress:
            self._append([WatchEvent("progress", revision)], _EVENT_BYTES)

    def fail(self, error: CoordError) -> None:
        self.error = self.error or error
        self.changed.set()

    def _append(self, events: list[WatchEvent], size: int) -> None:
        self.request.start_revision = events[-1].revision + 1
        self.unread.append((events, size))
        self.unread_bytes += size
        self.changed.set()


class Watch:
    """The changes of a key or a range, in order and each exactly once. Iterate over it with
    `async for`. Use `async with` to wait until it is established, and to close it afterwards.

    A watch continues on another node when its node fails. It raises RevisionError if events that it
    has not received were compacted, and PermissionDeniedError if it loses its right to read."""

    def __init__(self, connector: Connector, subscription: Subscription, timeout_ms: int) -> None:
        self._connector = connector
        self._subscription = subscription
        self._timeout_ms = timeout_ms
        self._events: deque[WatchEvent] = deque()  # the rest of a batch
        self._is_started = False
        self._is_closed = False

    @property
    def revision(self) -> int:
        """The revision up to which all events have been read. To continue in another process, watch
        from the next one."""
        unread = self._subscription.unread
        if self._events or unread:
            return (self._events or unread[0][0])[0].revision - 1
        return max(0, self._subscription.request.start_revision - 1)

    async def start(self) -> None:
        """Wait until a node has accepted the watch. Reading and `async with` do this too."""
        subscription = self._subscription
        if not self._is_started and not self._is_closed:
            self._is_started = True
            self._connector.add(subscription)
        try:
            async with asyncio.timeout(self._timeout_ms / 1_000):
                while not (subscription.is_established or subscription.error or self._is_closed):
                    subscription.changed.clear()
                    await subscription.changed.wait()
        except TimeoutError:
            self._connector.remove(subscription)
            subscription.fail(subscription.trouble or self._timed_out())
        if subscription.error is not None and not subscription.is_established:
            raise subscription.error.copy()

    def _timed_out(self) -> CoordError:
        message = f"no node accepted the watch within {self._timeout_ms} ms"
        error = DeadlineError(message, "DEADLINE_EXCEEDED", retryable=True)
        error.read_only = True
        return error

    async def next_batch(self) -> list[WatchEvent]:
        """Wait for the next events and return them. A batch never ends within a revision, so it
        contains transactions whole. It is empty if the watch is closed."""
        subscription = self._subscription
        if not subscription.is_established:
            await self.start()
        while not (self._is_closed or self._events or subscription.unread):
            if subscription.error is not None:
                raise subscription.error.copy()
            subscription.changed.clear()
            await subscription.changed.wait()
        if self._is_closed:
            return []
        if self._events:
            rest = list(self._events)
            self._events.clear()
            return rest
        events, size = subscription.unread.popleft()
        subscription.unread_bytes -= size
        if not subscription.unread and subscription.error is None:
            self._connector.add(subscription)  # it is paused while too much is unread
        return events

    def close(self) -> None:
        """End the watch and any iteration over it. Closing again has no effect."""
        self._is_closed = True
        self._connector.remove(self._subscription)
        self._subscription.changed.set()

    async def __anext__(self) -> WatchEvent:
        if not self._events:
            self._events.extend(await self.next_batch())
        if self._is_closed:
            raise StopAsyncIteration
        return self._events.popleft()

    def __aiter__(self) -> AsyncGenerator[WatchEvent]:
        return self._iterate(closing=not self._is_started)

    async def _iterate(self, *, closing: bool) -> AsyncGenerator[WatchEvent]:
        """A loop that has started the watch also ends it."""
        try:
            while (event := await anext(self, None)) is not None:
                yield event
        finally:
            if closing:
                self.close()

    async def __aenter__(self) -> Watch:
        try:
            await self.start()
        except BaseException:
            self.close()
            raise
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.close()


def key_value_of(kv: kv_pb.KeyValue) -> KeyValue:
    return KeyValue(kv.key, kv.value, kv.create_revision, kv.mod_revision, kv.version, kv.lease)


def _event(event: kv_pb.Event) -> WatchEvent:
    kv = key_value_of(event.kv)
    previous = key_value_of(event.prev_kv) if event.HasField("prev_kv") else None
    if event.type == kv_pb.Event.DELETE:
        return WatchEvent("delete", kv.mod_revision, kv.key, prev_kv=previous)
    return WatchEvent("put", kv.mod_revision, kv.key, kv.value, kv, previous)


def _size_of(events: Sequence[kv_pb.Event]) -> int:
    return sum([_EVENT_BYTES + event.ByteSize() for event in events])
