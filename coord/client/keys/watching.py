"""The stream that all watches of a client share.

When it ends, another one is opened, and each watch continues after the last revision that it
received. The client also requests a progress notice now and then, so that the watch of a quiet key
does not resume from a revision that was compacted long ago."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Iterable
from typing import Any, Final

import grpc
import grpc.aio

from coord.client.context import ClientContext
from coord.client.keys.watch import MAX_UNREAD_BYTES, Subscription
from coord.client.transport.channel import Connection
from coord.client.transport.errors import (
    ClientClosedError,
    CoordError,
    InvalidArgumentError,
    PermissionDeniedError,
    ResourceExhaustedError,
    RevisionError,
    UnauthenticatedError,
    is_no_trust,
)
from coord.client.transport.reading import is_final, read_message, stream_ended
from coord.client.transport.retry import ATTEMPT_TIMEOUT_S, retry_pause_s
from coord.common import clock
from coord.pb import etcd_rpc_pb2 as pb

PATH: Final = "/etcdserverpb.Watch/Watch"
PROGRESS_EVERY_S: Final = 5.0
_REQUIRE_LEADER: Final = (("hasleader", "true"),)  # or a node that is cut off would stay silent
_ALL: Final = -1


class Watching:
    """The watches of one client."""

    def __init__(self, core: ClientContext) -> None:
        self._core = core
        self._subscriptions: dict[Subscription, None] = {}
        self._link: _Link | None = None
        self._runner: asyncio.Task[None] | None = None  # while there are subscriptions

    def add(self, subscription: Subscription) -> None:
        """Receive the events of a subscription, unless that is already so."""
        if subscription in self._subscriptions:
            return
        if self._core.closed:
            subscription.fail(_closed())
            return
        self._subscriptions[subscription] = None
        if self._link is not None:
            self._link.begin(subscription)
        if self._runner is None:
            self._runner = asyncio.get_running_loop().create_task(self._run())

    def remove(self, subscription: Subscription) -> None:
        """Receive no more events for a subscription. It keeps its position."""
        self._subscriptions.pop(subscription, None)
        if self._link is not None and self._subscriptions:  # grpcio leaks a write that is cut short
            self._link.end(subscription)
        if not self._subscriptions and self._runner is not None:
            self._runner.cancel()
            self._runner = self._link = None

    async def close(self) -> None:
        """End all watches with ClientClosedError."""
        runner = self._runner
        for subscription in list(self._subscriptions):
            self._fail(subscription, _closed())
        if runner is not None:
            await asyncio.wait({runner})

    def _fail(self, subscription: Subscription, error: CoordError) -> None:
        error.read_only = True
        subscription.fail(error)
        self.remove(subscription)

    async def _run(self) -> None:
        """Keep a stream open."""
        discovery = self._core.caller.discovery
        failures = 0
        while True:
            await discovery.ready(ATTEMPT_TIMEOUT_S)
            connection = discovery.pick()
            error, in_contact = await self._serve(connection)
            error.read_only = True
            self._core.caller.note(connection, error)
            for subscription in list(self._subscriptions):
                subscription.trouble = error
                if is_final(error) and not is_no_trust(error):
                    self._fail(subscription, error)
            failures = 0 if in_contact else failures + 1
            await asyncio.sleep(retry_pause_s(failures))

    async def _serve(self, connection: Connection) -> tuple[CoordError, bool]:
        """Serve a stream until it ends. Return the reason, and whether the node has answered."""
        discovery = self._core.caller.discovery
        version = discovery.access.version
        try:
            link = _Link(await connection.open_stream(PATH, ATTEMPT_TIMEOUT_S, _REQUIRE_LEADER))
        except CoordError as refused:
            return refused, False
        self._link = link
        for subscription in self._subscriptions:
            link.begin(subscription)
        doubting = asyncio.create_task(discovery.liveness.attend(connection))
        try:
            while True:
                self._handle(link, await link.read())
        except CoordError as error:
            if not (isinstance(error, UnauthenticatedError) and discovery.access.renewed(version)):
                return error, link.in_contact
        finally:
            doubting.cancel()
            link.close()
            if self._link is link:
                self._link = None
        return stream_ended(), True

    def _handle(self, link: _Link, response: pb.WatchResponse) -> None:
        if response.watch_id == _ALL and not response.created:
            link.on_progress(response.header.revision)
            return
        # A refusal has no ID, but requests are answered in order.
        watch_id = link.unconfirmed.popleft() if response.created else response.watch_id
        subscription = link.watches.get(watch_id)
        if subscription is None:
            return
        if response.canceled:
            self._fail(subscription, _cancellation(response, subscription))
        elif response.created:
            subscription.confirm(response.header.revision)
        elif not (response.events or response.fragment):
            subscription.advance(response.header.revision)
        else:
            subscription.receive(response)
            if subscription.unread_bytes > MAX_UNREAD_BYTES:
                self.remove(subscription)  # until its reader has caught up


class _Link:
    """One stream to a node. `in_contact`: the node has answered."""

    def __init__(self, rpc: Any) -> None:
        self.in_contact = False
        self.watches: dict[int, Subscription] = {}
        self.unconfirmed: deque[int] = deque()
        self._rpc = rpc
        self._last_id = 0
        self._requests: asyncio.Queue[bytes] = asyncio.Queue()
        self._writer = asyncio.create_task(self._write())
        self._progress: asyncio.TimerHandle | None = None

    def begin(self, subscription: Subscription) -> None:
        self._last_id += 1
        self.watches[self._last_id] = subscription
        self.unconfirmed.append(self._last_id)
        self._send(subscription.restart(self._last_id))
        self.ask_for_progress_later([subscription])

    def end(self, subscription: Subscription) -> None:
        watch_id = subscription.watch_id
        if self.watches.get(watch_id) is subscription:
            del self.watches[watch_id]
            self._send(pb.WatchRequest(cancel_request=pb.WatchCancelRequest(watch_id=watch_id)))

    def ask_for_progress_later(self, subscriptions: Iterable[Subscription]) -> None:
        """On virtual time no stream breaks, so only a reader's own wish is a reason to ask."""
        if self._progress is not None:
            return
        if not clock.sure_contact_ms or any(one.wants_progress for one in subscriptions):
            loop = asyncio.get_running_loop()
            self._progress = loop.call_later(PROGRESS_EVERY_S, self._ask_for_progress)

    def _ask_for_progress(self) -> None:
        """Ask again later in any case, because a watch from a future revision gets no answer."""
        self._send(pb.WatchRequest(progress_request=pb.WatchProgressRequest()))
        self._progress = None
        self.ask_for_progress_later(self.watches.values())

    def on_progress(self, revision: int) -> None:
        for subscription in self.watches.values():
            if subscription.is_confirmed:
                subscription.advance(revision)

    async def read(self) -> pb.WatchResponse:
        """Return the next response. Raises CoordError."""
        data = await read_message(self._rpc, None if self.in_contact else ATTEMPT_TIMEOUT_S)
        self.in_contact = True
        response: pb.WatchResponse = pb.WatchResponse.FromString(data)
        return response

    def close(self) -> None:
        if self._progress is not None:
            self._progress.cancel()
        self._writer.cancel()
        self._rpc.cancel()

    def _send(self, request: pb.WatchRequest) -> None:
        self._requests.put_nowait(request.SerializeToString())

    async def _write(self) -> None:
        try:
            await self._rpc.wait_for_connection()
            while True:
                await self._rpc.write(await self._requests.get())
        except grpc.aio.AioRpcError, grpc.aio.UsageError, asyncio.InvalidStateError:
            return  # the reader of the stream learns why it has ended


def _cancellation(response: pb.WatchResponse, subscription: Subscription) -> CoordError:
    """Return the error for a watch that the node has refused or ended. etcd's protocol gives the
    reason only as text."""
    reason, request = response.cancel_reason, subscription.request
    if response.compact_revision:
        return RevisionError(
            f"the events from revision {request.start_revision} on were compacted; read the keys "
            "again, and watch from the revision after that of the read",
            "REVISION_COMPACTED",
            {"compacted": str(response.compact_revision)},
        )
    if "permission denied" in reason:
        message = f"not allowed to read all keys that the watch of {request.key!r} covers"
        return PermissionDeniedError(message, "PERMISSION_DENIED")
    if reason.startswith("too many watchers"):
        return ResourceExhaustedError(reason, "LIMIT_EXCEEDED")
    if "range is empty" in reason:
        reason = "the range of the watch is empty: range_end must be greater than key"
    return InvalidArgumentError(reason, "INVALID_ARGUMENT")


def _closed() -> CoordError:
    return ClientClosedError("the client is closed", "CLIENT_CLOSED")
