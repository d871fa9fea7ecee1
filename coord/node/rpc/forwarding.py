"""Forwarding of calls from followers to the leader: the original bytes, with metadata and deadline.

A forwarded call that certainly did nothing is repeated at the current leader. If contact is lost
during a write, its outcome is indefinite: it may have happened.

Each call is a unary call, except long polls (`coord.node.rpc.long_polls`) and small journal writes,
which share a stream while the leader offers one (`coord.node.rpc.merging`).
"""

from __future__ import annotations

import asyncio
import math
from typing import Any, Final, Protocol
from urllib.parse import quote

import grpc
import grpc.aio

from coord.core.base.access import ANONYMOUS, INTERNAL, Principal
from coord.node.codec.principal import principal_text
from coord.node.rpc.call import (
    FORWARD_KEY_KEY,
    FORWARDED_KEY,
    MERGED_KEY,
    ORIGIN_KEY,
    PRINCIPAL_KEY,
    Call,
    Method,
)
from coord.node.rpc.credentials import AUTHORIZATION_KEY, ETCD_TOKEN_KEY
from coord.node.rpc.dispatcher import RerouteError
from coord.node.rpc.long_polls import LONG_POLLS, response_to
from coord.node.rpc.merging import MAX_CALL_BYTES, MergedCalls
from coord.node.rpc.metadata import check_forwardable
from coord.node.rpc.status import DETAILS_KEY, code_in, reason_in
from coord.node.rpc.streams.calls import PATH as CALLS_PATH
from coord.node.runtime import errors
from coord.node.runtime.errors import CallError, ServiceReason
from coord.node.runtime.leader_view import LeaderView
from coord.node.runtime.sliced_calls import SlicedCalls
from coord.pb import stream_pb2
from coord.replication.forward_keys import ForwardKeys
from coord.security.channels import DIRECT, INSECURE, KEEPALIVE, Security, aio_channel

_ELSEWHERE: Final = {
    ServiceReason.NOT_LEADER,
    ServiceReason.NO_LEADER,
    ServiceReason.SHUTTING_DOWN,
}
# Metadata that is not passed on. The credentials of the caller go no further than this node.
_OWN_KEYS: Final = (
    "grpc-",
    "user-agent",
    "content-type",
    "te",
    ":",
    AUTHORIZATION_KEY,
    ETCD_TOKEN_KEY,
    ORIGIN_KEY,
    FORWARDED_KEY,
    FORWARD_KEY_KEY,
    MERGED_KEY,
    PRINCIPAL_KEY,
)
_CONTACT_LOST: Final = {
    grpc.StatusCode.UNAVAILABLE,
    grpc.StatusCode.UNKNOWN,
    grpc.StatusCode.INTERNAL,
    grpc.StatusCode.CANCELLED,
}
_UNLIMITED: Final = -1
_Metadata = tuple[tuple[str, str | bytes], ...]
_OPTIONS: Final = (
    ("grpc.max_receive_message_length", _UNLIMITED),
    ("grpc.max_send_message_length", _UNLIMITED),
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.min_reconnect_backoff_ms", 1_000),  # in fact the time-out of a connection attempt
    ("grpc.max_reconnect_backoff_ms", 1_000),
    ("grpc.enable_retries", 0),
    ("grpc.use_local_subchannel_pool", 1),  # so that a replaced channel starts without back-off
    # A node that has moved may leave a connection behind that is open but silent. Calls with
    # short deadlines may all end before a ping is due, so pings continue between calls.
    *KEEPALIVE,
    ("grpc.keepalive_permit_without_calls", 1),
    *DIRECT,
)
# After a failed DNS lookup, gRPC backs off for up to two minutes, and no option shortens that.
_REPLACE_FAILING_AFTER_S: Final = 2.0
_MERGE_AGAIN_AFTER_S: Final = 1.0  # the end of a stream


class NodeChannels(Protocol):
    """How a node secures its connections to the client ports of others. `present` returns another
    object once its certificates have changed."""

    forward_keys: ForwardKeys

    def present(self) -> Security: ...


class _Channel:
    """The connection to one node, with its methods and the calls in progress.

    Whoever uses it holds it meanwhile (`hold`, `release`). It is closed after `retire`, as soon as
    nobody holds it."""

    def __init__(self, address: str, security: Security | None) -> None:
        self.address = address
        self.security = security
        self._channel = aio_channel(address, _OPTIONS, security)
        self._methods: dict[str, Any] = {}
        self._holders = 0
        self._retired = False
        self._has_connected = False
        self._created_at_s = asyncio.get_running_loop().time()
        self.refused_since_s: float | None = None  # None again after each accepted call
        self.is_misdirected = False
        self._closing: asyncio.Task[None] | None = None
        self.calls: set[Any] = set()
        self.merged: MergedCalls | None = None

    def hold(self) -> _Channel:
        """Keep the connection open until `release`."""
        self._holders += 1
        return self

    def release(self, _: object = None) -> None:
        """End one `hold`."""
        self._holders -= 1
        self._close_if_unused()

    @property
    def is_closed(self) -> bool:
        """True once it was retired and nobody holds it."""
        return self._closing is not None

    @property
    def is_stale(self) -> bool:
        """True if a new channel should try, because the connection has ended or connecting has
        failed for a while. The node may have moved, and this one would try its old address."""
        if self._has_connected:
            return self._channel.get_state() is not grpc.ChannelConnectivity.READY
        return (
            asyncio.get_running_loop().time() - self._created_at_s >= _REPLACE_FAILING_AFTER_S
            and self._channel.get_state() is grpc.ChannelConnectivity.TRANSIENT_FAILURE
        )

    def note_refusal(self) -> None:
        """Note an answer that another member would give. Containers swap IP addresses, and gRPC
        does not resolve a name again while it is connected, even to the wrong node."""
        now_s = asyncio.get_running_loop().time()
        if self.refused_since_s is None:
            self.refused_since_s = now_s
        self.is_misdirected = now_s - self.refused_since_s >= _REPLACE_FAILING_AFTER_S

    def retire(self) -> None:
        """Close the connection once nobody holds it any more."""
        self._retired = True
        self._close_if_unused()

    def _close_if_unused(self) -> None:
        if self._retired and not self._holders and self._closing is None:
            self._closing = asyncio.get_running_loop().create_task(self.close())

    async def connect(self, timeout_s: float) -> bool:
        """Return whether the connection is established. Before that, certainly nothing has been
        sent."""
        channel = self._channel
        try:
            async with asyncio.timeout(None if math.isinf(timeout_s) else timeout_s):
                state = channel.get_state(try_to_connect=True)
                while state is not grpc.ChannelConnectivity.READY:
                    if state is grpc.ChannelConnectivity.SHUTDOWN:
                        return False
                    await channel.wait_for_state_change(state)
                    state = channel.get_state(try_to_connect=True)
        except TimeoutError:
            return False
        self._has_connected = True
        return True

    def start(self, path: str, raw: bytes, timeout_s: float, metadata: Any) -> Any:
        """Start the call. Await it with `response_to`."""
        method = self._methods.get(path)
        if method is None:
            kind = self._channel.unary_stream if path in LONG_POLLS else self._channel.unary_unary
            method = self._methods[path] = kind(path)
        timeout = None if math.isinf(timeout_s) else max(timeout_s, 0.0)
        return method(raw, timeout=timeout, metadata=metadata)

    def open(self, path: str, metadata: Any) -> Any:
        """Open a stream of messages as bytes, in both directions."""
        return self._channel.stream_stream(path)(metadata=metadata)

    async def close(self) -> None:
        if self.merged is not None:
            await self.merged.close()
        await self._channel.close()


class Forwarder:
    """The forwarder of the node `node_id`. It keeps one connection per address.

    A call in progress at a node that no longer leads is abandoned after `abandon_after_ms`."""

    def __init__(
        self,
        node_id: str,
        leadership: LeaderView,
        *,
        connect_timeout_ms: int = 500,
        abandon_after_ms: int = 500,
        security: NodeChannels | None = INSECURE,
    ) -> None:
        self._security = security
        self._mark = (FORWARDED_KEY, node_id)
        self._abandon_after_s = abandon_after_ms / 1000
        self._leadership = leadership
        self._connect_timeout_s = connect_timeout_ms / 1000
        self._channels: dict[str, _Channel] = {}
        self._retired: list[_Channel] = []  # replaced connections that are still in use
        self._abandoning: SlicedCalls[tuple[_Channel, Any]] = SlicedCalls(
            asyncio.get_running_loop().call_soon, _abandon
        )
        self._connected_term = 0
        leadership.on_change(self._doubt_old_leaders)
        leadership.on_change(self._reconnect_to_new_leader)

    async def __call__(self, method: Method, call: Call, address: str) -> bytes:
        """Return the leader's response. Raises the leader's refusal as CallError, or
        RerouteError."""
        channel = self._channel(address).hold()
        try:
            return await self._forward(method, call, channel)
        finally:
            channel.release()

    async def _forward(self, method: Method, call: Call, channel: _Channel) -> bytes:
        sent: Any = self._merge(method, call, channel) if method.merges else None
        if sent is None:
            now = asyncio.get_running_loop().time
            if not await channel.connect(min(call.remaining_s(now()), self._connect_timeout_s)):
                raise RerouteError(errors.no_leader(), contact=False)
            metadata = self._metadata_for(call, channel.address)
            sent = channel.start(method.path, call.raw, call.remaining_s(now()), metadata)
        channel.calls.add(sent)
        try:
            response = bytes(await response_to(method.path, sent))
        except (grpc.aio.AioRpcError, CallError) as error:
            failure = _failure(method, error)
            if isinstance(failure, RerouteError):
                channel.note_refusal()
            raise failure from None
        except asyncio.CancelledError:
            if sent in channel.calls:
                raise
            raise _contact_lost(
                method, "the leader changed while the call was in progress"
            ) from None
        finally:
            channel.calls.discard(sent)
        channel.refused_since_s = None
        return response

    def _merge(self, method: Method, call: Call, channel: _Channel) -> asyncio.Future[bytes] | None:
        """Start a call on the shared stream, or return None if it has to travel alone."""
        merged, now = channel.merged, asyncio.get_running_loop().time()
        if merged is None or now > merged.ended_at + _MERGE_AGAIN_AFTER_S:
            metadata = (*self._proof_for(channel.address, ANONYMOUS), (MERGED_KEY, "1"))
            merged = channel.merged = MergedCalls(channel.open(CALLS_PATH, metadata))
        if not merged.has_capacity or len(call.raw) > MAX_CALL_BYTES:
            return None
        message = stream_pb2.StreamCall(method=method.path, request=call.raw)
        fields = message.metadata
        for key, value in _metadata_of(call):
            if isinstance(value, bytes):
                return None
            fields[key] = value
        fields[ORIGIN_KEY] = call.connection
        if self._security is not None:
            fields[PRINCIPAL_KEY] = quote(principal_text(call.principal))
        if message.ByteSize() > MAX_CALL_BYTES:
            return None
        return merged.add(message, call.expires_at)

    async def open_stream(self, path: str, call: Call, address: str) -> Any:
        """Open a stream to the leader on behalf of a client. Raises CallError if there is no
        connection."""
        channel = self._channel(address).hold()
        stream = None
        try:
            if await channel.connect(self._connect_timeout_s):
                stream = channel.open(path, self._metadata_for(call, address))
        finally:
            if stream is None:
                channel.release()
        if stream is None:
            raise errors.no_leader()
        stream.add_done_callback(channel.release)
        return stream

    async def ask(self, address: str, path: str, raw: bytes, timeout_s: float) -> bytes | None:
        """Send one request to one node, marked as forwarded. Return None if the node does not
        answer in time."""
        channel = self._channel(address).hold()
        try:
            async with asyncio.timeout(timeout_s):
                if not await channel.connect(timeout_s):
                    return None
                sent = channel.start(path, raw, timeout_s, self._proof_for(address))
                return bytes(await response_to(path, sent))
        except grpc.aio.AioRpcError as error:
            if error.code() is grpc.StatusCode.UNAUTHENTICATED:
                channel.note_refusal()
            return None
        except TimeoutError:
            return None
        finally:
            channel.release()

    async def close(self) -> None:
        """Close every connection."""
        channels = [*self._channels.values(), *self._retired]
        self._channels.clear()
        for channel in channels:
            await channel.close()

    def _channel(self, address: str) -> _Channel:
        """Return the connection to a node, made with the present certificates."""
        security = None if self._security is None else self._security.present()
        channel = self._channels.get(address)
        if channel is not None and (
            channel.security is not security or channel.is_stale or channel.is_misdirected
        ):
            self._retire(address)
            channel = None
        if channel is None:
            channel = self._channels[address] = _Channel(address, security)
        return channel

    def _retire(self, address: str) -> None:
        channel = self._channels.pop(address)
        channel.retire()
        self._retired = [one for one in (*self._retired, channel) if not one.is_closed]

    def _reconnect_to_new_leader(self, leadership: LeaderView) -> None:
        """Drop the connection from an earlier term. The leader may have moved since, and left it
        open but silent."""
        if leadership.leader_id is not None and leadership.term != self._connected_term:
            self._connected_term = leadership.term
            if (address := leadership.leader_address()) in self._channels:
                self._retire(address)

    def _metadata_for(self, call: Call, address: str) -> _Metadata:
        proof = self._proof_for(address, call.principal)
        return (*_metadata_of(call), *proof, (ORIGIN_KEY, call.connection))

    def _proof_for(self, address: str, principal: Principal = INTERNAL) -> _Metadata:
        """Return the metadata that tells the node at this address who forwards a call, and for
        whom."""
        if self._security is None:
            return (self._mark,)
        members = self._leadership.members.values()
        peer_id = next((one.node_id for one in members if one.client_address == address), "")
        key = self._security.forward_keys.key_for(peer_id)
        return (
            self._mark,
            (FORWARD_KEY_KEY, key),
            (PRINCIPAL_KEY, quote(principal_text(principal))),
        )

    def _doubt_old_leaders(self, leadership: LeaderView) -> None:
        """Abandon calls to former leaders after a while. Such a node answers soon or never, because
        it hangs or is cut off."""
        if leadership.leader_id is None:
            return
        current = leadership.leader_address()
        for channel in (*self._channels.values(), *self._retired):
            if channel.address != current and channel.calls:
                asyncio.get_running_loop().call_later(
                    self._abandon_after_s, self._abandon_all, channel, list(channel.calls)
                )

    def _abandon_all(self, channel: _Channel, calls: list[Any]) -> None:
        for sent in calls:
            self._abandoning.add((channel, sent))


def _metadata_of(call: Call) -> list[tuple[str, str | bytes]]:
    """Return the client's metadata that is passed on. Raises CallError if gRPC cannot send it."""
    own = [(k, v) for k, v in call.metadata.items() if not k.startswith(_OWN_KEYS)]
    if own and call.on_stream:
        check_forwardable(own)
    return own


def _abandon(call: tuple[_Channel, Any]) -> None:
    """Stop waiting for this call."""
    channel, sent = call
    if sent in channel.calls:
        channel.calls.discard(sent)
        sent.cancel()


def stream_failure(error: grpc.aio.AioRpcError) -> CallError:
    """Return the error with which the leader has ended a stream, or NO_LEADER if it has not said
    anything."""
    return _answer(error) or errors.no_leader()


def _answer(error: grpc.aio.AioRpcError) -> CallError | None:
    """Return the error that the leader has answered with, or None if contact is lost."""
    for key, value in error.trailing_metadata() or ():
        if key == DETAILS_KEY:
            details = value if isinstance(value, bytes) else value.encode("latin-1")
            reason, message = reason_in(details), error.details() or ""
            return _for_client(CallError(code_in(error.code()), reason, message, details=details))
    return None


def _for_client(answer: CallError) -> CallError:
    if answer.reason == ServiceReason.UNKNOWN_FORWARDER:
        # The leader has just started, or this node has, and they have not met yet.
        return errors.no_leader()
    return answer


def _failure(method: Method, error: grpc.aio.AioRpcError | CallError) -> Exception:
    answer = _for_client(error) if isinstance(error, CallError) else _answer(error)
    if answer is not None:
        return RerouteError(answer) if answer.reason in _ELSEWHERE else answer
    assert isinstance(error, grpc.aio.AioRpcError)
    message = error.details() or ""
    if error.code() in _CONTACT_LOST:
        return _contact_lost(method, f"lost contact with the leader: {message}")
    return CallError(
        code_in(error.code()), ServiceReason.INTERNAL, message, definite=not method.writes
    )


def _contact_lost(method: Method, message: str) -> Exception:
    if method.writes:
        return errors.outcome_unknown(message)
    return RerouteError(errors.no_leader())
