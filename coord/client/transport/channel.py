"""The gRPC channel of one endpoint. Its settings make the client notice a dead node, and find a
returned one, within a second. A channel that no longer gets anywhere is replaced.

gRPC shares subchannels (and their growing reconnect back-off) between equal channels of a process;
a private subchannel pool makes a new channel really new.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Sequence
from typing import Any, Generic, TypeVar

import grpc
import grpc.aio
from google.protobuf.message import Message

from coord.client.transport.access import Access
from coord.client.transport.errors import (
    CoordError,
    DeadlineError,
    OutcomeUnknownError,
    UnauthenticatedError,
    UnavailableError,
    from_rpc_error,
)
from coord.client.transport.forks import note_use
from coord.client.transport.patience import Patience
from coord.client.transport.roots import naming_proxy
from coord.client.transport.stream import MAX_CALL_BYTES, CallStream
from coord.common import clock
from coord.common.records import dataclass
from coord.security.channels import FIXED_WINDOW, KEEPALIVE, aio_channel

Req = TypeVar("Req", bound=Message)
Rep = TypeVar("Rep", bound=Message)
Metadata = tuple[tuple[str, str], ...]

MAX_MESSAGE_BYTES = 256 * 1024 * 1024  # of replies; the server bounds requests
RENEW_AFTER_FAILURES = 5
OLD_CHANNEL_GRACE_S = 60.0
CONNECT_MS = 1_000
_RESOLVE_AGAIN_AFTER_S = 2.0  # longer than a connection attempt
_DISCONNECTED = (grpc.ChannelConnectivity.IDLE, grpc.ChannelConnectivity.TRANSIENT_FAILURE)
_CONNECT_MS_KEY = "grpc.min_reconnect_backoff_ms"  # in fact the time-out of a connection attempt
_STATUS_PATHS = {f"/coord.v1.Cluster/{name}" for name in ("NodeStatus", "Status", "Diagnose")}

OPTIONS: tuple[tuple[str, int], ...] = (
    ("grpc.use_local_subchannel_pool", 1),
    ("grpc.enable_retries", 0),  # this client makes retries itself: they keep the sequence
    ("grpc.initial_reconnect_backoff_ms", 50),
    ("grpc.max_reconnect_backoff_ms", 500),
    *KEEPALIVE,
    ("grpc.keepalive_permit_without_calls", 0),
    ("grpc.max_send_message_length", -1),
    ("grpc.max_receive_message_length", MAX_MESSAGE_BYTES),
    *FIXED_WINDOW,
)


@dataclass(frozen=True, slots=True)
class ClientMethod(Generic[Req, Rep]):
    """A unary call: `path` is /package.Service/Method. A method that is `alone` does not share a
    stream, because it transfers large values, is rare, or is about the connection itself. A `bulky`
    one is a read whose response can be large, such as a listing. Those share a second stream, so
    that they delay neither renewals nor the node's queue of new calls. `compressible` names the
    list (or "") and the field of the request that may be compressed. A response to a method that
    `renews` proves that the request was logged, which extends its session."""

    path: str
    request: type[Req]
    response: type[Rep]
    alone: bool = False
    compressible: tuple[str, str] | None = None
    renews: bool = False
    bulky: bool = False


class Connection:
    """The calls to one `host:port`. `failures` counts the attempts in a row that got no answer from
    the node. `patience` is for a node that may be slow. `access` says how the connection is secured
    (default: not at all). While `barred` is set, calls fail with that error without being sent,
    except those that ask for a status."""

    def __init__(
        self,
        address: str,
        options: Sequence[tuple[str, int]] = OPTIONS,
        access: Access | None = None,
    ) -> None:
        self.address = address
        self.failures = 0
        self.barred: CoordError | None = None
        self.heard_at_s = -math.inf  # the last response of any kind
        self.served_at_s = -math.inf  # the last response to anything but a probe
        self.patience = Patience()
        self._options = options
        self._access = access or Access()
        self._version = self._access.version
        self._channel: grpc.aio.Channel | None = None
        self._opened_at_s = 0.0
        self._callables: dict[str, Callable[..., Any]] = {}
        self._stream: CallStream | None = None
        self._overflow: list[CallStream] = []  # used while `_stream` is full
        self._bulky: CallStream | None = None
        # The node and the client do not trust each other. A stream would wait for its connection,
        # but a call by itself learns the reason at once.
        self._refused = False
        self._closing: set[asyncio.Task[None]] = set()

    @property
    def is_connected(self) -> bool:
        """True after a handshake, which gRPC completes even if the node's event loop is busy."""
        channel = self._channel
        return channel is not None and channel.get_state() is grpc.ChannelConnectivity.READY

    @property
    def is_broken(self) -> bool:
        """True if the call stream lost its connection, and no probe has succeeded since."""
        return self._stream is not None and self._stream.broken_at_s is not None

    @property
    def was_interrupted(self) -> bool:
        """True if the call stream has ended with its connection, so that the next call may reach
        another process. A node that rejects the credentials ends only the stream, and would count
        each probe as another failed attempt."""
        if self._stream is None or self._stream.usable:
            return False
        return self.is_broken or not self.is_connected

    @property
    def broken_for_s(self) -> float:
        """How long `is_broken` has been true."""
        since_s = None if self._stream is None else self._stream.broken_at_s
        return 0.0 if since_s is None else clock.now_s() - since_s

    def stand_by(self) -> None:
        """Open the call stream before it is needed, because a busy node is slow to accept one."""
        if not self._refused and self.is_connected:
            self._open_stream()

    async def call(
        self,
        method: ClientMethod[Req, Rep],
        request: Req,
        timeout_s: float,
        metadata: Metadata = (),
        on_trailing: Callable[[Any], None] | None = None,
    ) -> Rep:
        """Make one attempt, which takes at most `timeout_s`. Raises CoordError, or CancelledError
        when the caller itself is cancelled; the outcome is unknown then. `on_trailing` is given the
        trailing metadata of an answer; such a call travels alone."""
        if self.barred is not None and method.path not in _STATUS_PATHS:
            raise self.barred.copy()
        access, raw = self._access, request.SerializeToString()
        version = access.version
        try:
            if not access.settled:
                await access.prepare(self.address, timeout_s)
                version = access.version
            return await self._call(method, raw, timeout_s, metadata, on_trailing)
        except UnavailableError as error:
            explained = await access.explained(self.address, error, timeout_s)
            self._refused = isinstance(explained, UnauthenticatedError)
            raise naming_proxy(explained, self.address) from None
        except UnauthenticatedError:
            self._refused = True
            if not access.renewed(version):
                raise
        return await self._call(method, raw, timeout_s, metadata, on_trailing)

    async def _call(
        self,
        method: ClientMethod[Req, Rep],
        raw: bytes,
        timeout_s: float,
        metadata: Metadata,
        on_trailing: Callable[[Any], None] | None,
    ) -> Rep:
        if self._stream is None or not self._stream.usable:
            self._resolve_again()
        share = on_trailing is None and len(raw) <= MAX_CALL_BYTES
        if share and (stream := self._stream_for(method)) is not None:
            try:
                answer = await stream.call(method.path, raw, timeout_s, metadata)
                return method.response.FromString(answer)
            except CoordError as error:
                # A stream has a lower limit for responses than a unary call.
                if not method.bulky or error.reason != "MESSAGE_TOO_LARGE":
                    raise
        return await self._call_alone(method, raw, timeout_s, metadata, on_trailing)

    async def _call_alone(
        self,
        method: ClientMethod[Req, Rep],
        raw: bytes,
        timeout_s: float,
        metadata: Metadata,
        on_trailing: Callable[[Any], None] | None,
    ) -> Rep:
        sent: Any = None
        try:
            # gRPC keeps its own deadline. The outer one holds even if gRPC's poller is stuck.
            async with asyncio.timeout(timeout_s + 0.5):
                shown = (*self._access.metadata, *metadata)
                sent = self._callable(method)(raw, timeout=timeout_s, metadata=shown)
                reply: Rep = await sent
                self._refused = False
                if on_trailing is not None:
                    on_trailing(await sent.trailing_metadata())
                return reply
        except grpc.aio.AioRpcError as error:
            raise from_rpc_error(error) from None
        except TimeoutError:
            raise DeadlineError(
                "timed out waiting for a response", "DEADLINE_EXCEEDED", retryable=True
            ) from None
        except grpc.aio.UsageError as error:
            raise UnavailableError(str(error), "UNREACHABLE", retryable=True) from None
        except asyncio.CancelledError:
            task = asyncio.current_task()
            if task is None or task.cancelling():
                raise
            # The channel was closed under the call. Nobody has cancelled the caller.
            raise _closed_under_call() from None
        finally:
            sent = None  # errors keep this frame: see `from_rpc_error`

    def answered(self, *, probe: bool = False) -> None:
        """Record a response from the node."""
        self.failures = 0
        self.heard_at_s = clock.now_s()
        if not probe:
            self.served_at_s = self.heard_at_s
        elif self.is_broken:
            self._stream = None

    def failed(self) -> None:
        """Count an attempt without an answer. After a few of them the channel is replaced."""
        self.failures += 1
        if self.failures % (RENEW_AFTER_FAILURES * self.patience.factor) == 0:
            self.patience.raise_it()
            self._retire()

    def reconnect(self) -> None:
        """Make the next call use a new channel. Calls in progress finish on the old one."""
        self._retire()

    def stop_reconnecting(self) -> None:
        """Drop a channel that cannot connect, which gRPC would retry forever. The next call makes
        a new one."""
        failing = grpc.ChannelConnectivity.TRANSIENT_FAILURE
        if self._channel is not None and self._channel.get_state() is failing:
            self._retire()

    async def close(self) -> None:
        """Close at once. Calls under way end with OutcomeUnknownError. The connection can be used
        again."""
        closing, self._closing = self._closing, set()
        for task in closing:
            task.cancel()
        await asyncio.gather(*closing, return_exceptions=True)
        channel, self._channel = self._channel, None
        self._callables.clear()
        for stream in self._take_streams():
            await stream.close(_closed_under_call())
        if channel is not None:
            await channel.close(None)

    async def open_stream(self, path: str, timeout_s: float, metadata: Metadata = ()) -> Any:
        """Open a stream of messages as bytes, in both directions. It lives as long as the
        connection. Raises CoordError."""
        if self.barred is not None:
            raise self.barred.copy()
        if not self._access.settled:
            await self._access.prepare(self.address, timeout_s)
        self._resolve_again()
        return self._open_channel().stream_stream(path)(
            metadata=(*self._access.metadata, *metadata)
        )

    def _resolve_again(self) -> None:
        """Drop a channel that has no connection, so that the next call looks the name up. gRPC
        would first try the address that it had, and after failed lookups it backs off for up to two
        minutes."""
        channel, age_s = self._channel, clock.now_s() - self._opened_at_s
        is_old = age_s >= _RESOLVE_AGAIN_AFTER_S * self.patience.factor
        if channel is not None and is_old and channel.get_state() in _DISCONNECTED:
            self._retire(has_answers_due=True)  # a node that shuts down finishes its calls

    def _open_channel(self) -> grpc.aio.Channel:
        if self._version != self._access.version:
            self._retire()
            self._version = self._access.version
        if self._channel is None:
            note_use()
            connect_ms = CONNECT_MS * self.patience.factor
            options = (*self._options, (_CONNECT_MS_KEY, connect_ms))
            self._channel = aio_channel(self.address, options, self._access.security)
            self._opened_at_s = clock.now_s()
        return self._channel

    def _stream_for(self, method: ClientMethod[Any, Any]) -> CallStream | None:
        """Return the stream that a call of this method shares, or None if it travels alone."""
        if method.alone or self._refused:
            return None
        if not method.bulky:
            return self._open_stream()
        channel = self._open_channel()
        if not self.is_connected:
            return None  # only a unary call learns why a connection cannot be made
        if self._bulky is None or not self._bulky.usable:
            self._bulky = CallStream(channel, self._access.metadata)
        return self._bulky if self._bulky.has_capacity else None

    def _open_stream(self) -> CallStream:
        channel = self._open_channel()
        if self._stream is None or not self._stream.usable:
            self._stream = CallStream(channel, self._access.metadata)
        if self._stream.has_capacity:
            return self._stream
        for stream in self._overflow:
            if stream.has_capacity:
                return stream
        stream = CallStream(channel, self._access.metadata)
        self._overflow = [*(one for one in self._overflow if one.usable), stream]
        return stream

    def _take_streams(self) -> list[CallStream]:
        streams = [one for one in (self._stream, self._bulky, *self._overflow) if one is not None]
        self._stream, self._bulky, self._overflow = None, None, []
        return streams

    def _callable(self, method: ClientMethod[Any, Any]) -> Callable[..., Any]:
        channel = self._open_channel()
        call = self._callables.get(method.path)
        if call is None:
            call = channel.unary_unary(
                method.path,
                request_serializer=bytes,
                response_deserializer=method.response.FromString,
            )
            self._callables[method.path] = call
        return call

    def _retire(self, *, has_answers_due: bool = False) -> None:
        channel, self._channel = self._channel, None
        self._callables.clear()
        for stream in self._take_streams():
            stream.drain()
        if channel is not None:
            # A channel without a connection has no answers to wait for. It would go on connecting,
            # and clients whose channels add up keep a slow node from ever getting well.
            is_connected = channel.get_state() is grpc.ChannelConnectivity.READY
            grace_s = OLD_CHANNEL_GRACE_S if is_connected or has_answers_due else None
            task = asyncio.get_running_loop().create_task(_close(channel, grace_s))
            self._closing.add(task)
            task.add_done_callback(self._closing.discard)


async def _close(channel: grpc.aio.Channel, grace_s: float | None) -> None:
    try:
        await channel.close(grace_s)
    except asyncio.CancelledError:
        await channel.close(None)
        raise


def _closed_under_call() -> CoordError:
    return OutcomeUnknownError("the connection was closed", "OUTCOME_UNKNOWN", retryable=True)
