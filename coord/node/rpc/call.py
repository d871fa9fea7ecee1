"""A client's call, and the types of the method table.

A request passes through a node as the bytes that the client sent; these are logged or forwarded. A
call that a stream makes on behalf of its client may begin as a message. Its bytes are then made
once, when they are first needed.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import field
from enum import Enum
from typing import Any, Final, Protocol, TypeVar
from urllib.parse import unquote

from google.protobuf.message import DecodeError, Message

from coord.common.records import NamedTuple, dataclass
from coord.core.base.access import ANONYMOUS, Needs, Principal
from coord.core.base.bounds import check_namespace
from coord.core.base.names import DEFAULT_NAMESPACE
from coord.node.rpc.status import refusal
from coord.node.rpc.streams.answer_room import AnswerRoom, NoRoomError, Reader
from coord.node.runtime import errors

# Metadata of a forwarded call: the node that forwarded it, and the client's connection to that
# node.
FORWARDED_KEY: Final = "coord-forwarded"
ORIGIN_KEY: Final = "coord-origin"
# With TLS, the forwarder also shows its key (`coord.replication.forward_keys`), and says for whom
# the call is made.
FORWARD_KEY_KEY: Final = "coord-forward-key"
PRINCIPAL_KEY: Final = "coord-principal"
# Metadata of a call stream on which a follower forwards the calls of many clients.
MERGED_KEY: Final = "coord-merged"
# Metadata that names the namespace of a call: the name, or a slash and the percent-encoded name.
NAMESPACE_KEY: Final = "coord-namespace"
# Metadata that requests a stale read: the node answers from its applied state, which may be at most
# this many ms old, or of any age. The trailing metadata of the response contains the maximum age
# and the applied index.
STALE_KEY: Final = "coord-max-stale-ms"
HOWEVER_OLD: Final = "any"
AGE_KEY: Final = "coord-age-ms"
UNKNOWN_AGE: Final = "unknown"
APPLIED_KEY: Final = "coord-applied-index"
RETRY_AFTER_MS: Final = 200
SMALL_BYTES: Final = 65_536  # a smaller response is made at once, without a reservation
_LAST_WORD_S: Final = 0.05
_MAX_DIGITS: Final = 18

AnyMessage = TypeVar("AnyMessage", bound=Message)
Metadata = Mapping[str, str | bytes]


class Caller(NamedTuple):
    """The caller of a call. `principal` is the identity that the call is made for, and `user` the
    user behind it, if there is one. `forwarder` is the node that forwarded the call, or None if it
    came from the client itself.

    `proof` says how the caller has identified itself, in the words of `WhoAmIResponse.method`.
    `serial` is the number of the certificate that its connection was opened with, if there is one.
    After `expires_unix_s`, the proof is worth nothing."""

    principal: Principal
    forwarder: str | None
    user: str = ""
    proof: str = "anonymous"
    serial: str = ""
    expires_unix_s: float = math.inf


STRANGER: Final = Caller(ANONYMOUS, None)


class CallContext:
    """The context of a call on a stream: the part of gRPC's context that calls use. `metadata`
    combines that of the stream and that of the call. `caller` has opened the stream, and is the
    caller of all calls on it; so is `owner` (see `Call.owner`)."""

    __slots__ = ("_expires_at", "_loop", "_peer", "caller", "metadata", "owner", "trailing")
    shares_caller = True

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        metadata: Metadata,
        timeout_ms: int,
        peer: str,
        caller: Caller = STRANGER,
        owner: str = "",
    ) -> None:
        self._loop = loop
        self._peer = peer
        self.caller = caller
        self.owner = owner or peer
        self.metadata = metadata
        self.trailing: tuple[tuple[str, str], ...] = ()
        self._expires_at = loop.time() + timeout_ms / 1000 if timeout_ms else None

    def time_remaining(self) -> float | None:
        """Return the seconds until the deadline, or None without one."""
        if self._expires_at is None:
            return None
        return max(0.0, self._expires_at - self._loop.time())

    def set_trailing_metadata(self, trailing: tuple[tuple[str, str], ...]) -> None:
        """Set the metadata that is sent with the response."""
        self.trailing = trailing

    def peer(self) -> str:
        """Return the connection of the stream."""
        return self._peer


class MergedContext(CallContext):
    """The context of a call on a follower's stream. The call names its own caller, so it is
    authenticated and counted like a unary one."""

    __slots__ = ()
    shares_caller = False

    def invocation_metadata(self) -> Metadata:
        """Return the metadata, as gRPC's context does."""
        return self.metadata


class Call:
    """A call in progress. `request` is the bytes or, on a stream that already has it, the message.
    `context` is gRPC's or a `CallContext`. `expires_at` is the event loop time of the deadline, or
    infinity. `caller` is set when the call is authenticated; with `on_stream`, it is that of the
    stream. `path` is the method, once the call is served. `metadata` came with the request.

    `message` is the request as a message, if one is available; a change needs `rewrite`. `response`
    is the message from which the response bytes were made, if this node answered a request that was
    a message. It does not contain the header of coord.v1.

    `prolong` is called with the time when a claim has waited on this node in vain. It returns how
    many ms the claim is to wait further, which is far cheaper than another call."""

    __slots__ = (
        "_context",
        "_namespace",
        "_owner",
        "_raw",
        "_reserved",
        "_room",
        "caller",
        "expires_at",
        "message",
        "metadata",
        "on_stream",
        "path",
        "prolong",
        "response",
    )

    def __init__(
        self, request: bytes | Message, context: Any, now: float, room: AnswerRoom
    ) -> None:
        self._raw: bytes | None = None
        self.message: Message | None = None
        if isinstance(request, bytes):
            self._raw = request
        else:
            self.message = request
        self.response: Message | None = None
        self.caller = STRANGER
        self.path = ""
        self.prolong: Callable[[float], int] | None = None
        self._context = context
        self._room = room
        self._reserved = 0
        self._owner: str | None = None
        self._namespace: str | None = None
        self.on_stream = isinstance(context, CallContext) and context.shares_caller
        if self.on_stream:
            self.metadata: Metadata = context.metadata
            self.caller = context.caller
            self._owner = context.owner
        else:
            self.metadata = dict(context.invocation_metadata() or ())
        remaining = context.time_remaining()
        self.expires_at = math.inf if remaining is None else now + remaining

    @property
    def raw(self) -> bytes:
        """The request bytes, as they are logged and forwarded."""
        if self._raw is None:
            assert self.message is not None
            self._raw = self.message.SerializeToString()
        return self._raw

    def receive(self, raw: bytes) -> None:
        """Set the request of a call that began before it was read."""
        self._raw = raw

    def rewrite(self, message: Message) -> None:
        """Make the request bytes again, after the leader has added something to the message."""
        self._raw = message.SerializeToString()

    @property
    def principal(self) -> Principal:
        """The identity that the call is made for."""
        return self.caller.principal

    @property
    def forwarded(self) -> bool:
        """True if another node forwarded this call. It must not be forwarded again."""
        return self.caller.forwarder is not None

    @property
    def connection(self) -> str:
        """The connection of the client. For a forwarded call, it is the one to the node that
        forwarded it."""
        origin = self.metadata.get(ORIGIN_KEY) if self.forwarded else None
        return origin if isinstance(origin, str) else str(self._context.peer())

    @property
    def owner(self) -> str:
        """Whoever shares of the node are counted for: the user, or the connection of a client that
        is none."""
        if self._owner is None:
            user = self.caller.user
            self._owner = owner_of(user) if user else self.connection
        return self._owner

    @property
    def reader(self) -> Reader | str:
        """Whoever the bytes of the response are counted for."""
        user = self.caller.user
        return Reader(self.connection, user) if user else self.owner

    @property
    def namespace(self) -> str:
        """The namespace that the names in the request belong to. Raises CallError if it is
        invalid."""
        if self._namespace is None:
            self._namespace = _namespace_in(self.metadata)
        return self._namespace

    @property
    def peer(self) -> str:
        """The connection that the call came on: that of the client, or of another node."""
        return str(self._context.peer())

    @property
    def certificate(self) -> bytes:
        """The certificate (PEM) that the connection was opened with, or nothing. A call on a stream
        has none; the stream was authenticated with it."""
        auth_context = getattr(self._context, "auth_context", None)
        if auth_context is None:
            return b""
        found = auth_context().get("x509_pem_cert") or (b"",)
        return bytes(found[0])

    async def room(self, size: int, *, applied: bool = False) -> None:
        """Wait until a response of up to `size` bytes may be made. Raises CallError.

        `applied` means that the requested operation has already happened."""
        if size <= SMALL_BYTES or size <= self._reserved:
            return
        self.settle()
        until = self.expires_at if applied else self.last_word_at(_now())
        try:
            await self._room.reserve(self.reader, size, until)
        except NoRoomError:
            if applied:
                raise errors.outcome_unknown(
                    "the request was applied, but there was no capacity to send its response"
                ) from None
            raise errors.busy(RETRY_AFTER_MS) from None
        self._reserved = size

    def settle(self) -> None:
        """Release the reservation: the response is made and is counted by its real size, or there
        is none."""
        if self._reserved:
            self._room.give_back(self.reader, self._reserved)
            self._reserved = 0

    @property
    def asks_stale(self) -> bool:
        """True if the caller explicitly accepts a state that is not the newest."""
        return STALE_KEY in self.metadata

    @property
    def max_stale_ms(self) -> float:
        """The maximum age of the state that the caller accepts. Raises CallError if it is not a
        number."""
        text = self.metadata.get(STALE_KEY, HOWEVER_OLD)
        if text == HOWEVER_OLD:
            return math.inf
        if not isinstance(text, str) or not _is_decimal(text):
            raise errors.invalid(
                f"metadata {STALE_KEY} is {text!r}; it must be a decimal number or {HOWEVER_OLD!r}",
                STALE_KEY,
            )
        return int(text)

    def tell(self, facts: Mapping[str, str]) -> None:
        """Send these facts in the trailing metadata of the response."""
        self._context.set_trailing_metadata(tuple(facts.items()))

    def parse(self, kind: type[AnyMessage]) -> AnyMessage:
        """Return the request as a message. Raises CallError INVALID_ARGUMENT if the bytes are not
        one."""
        if isinstance(self.message, kind):
            return self.message
        try:
            message = kind.FromString(self.raw)
        except DecodeError as error:
            raise errors.invalid(
                f"the request is not a valid {kind.DESCRIPTOR.full_name}: {error}"
            ) from error
        self.message = message
        return message

    def answered(self, kind: type[AnyMessage], raw: bytes) -> AnyMessage:
        """Return the message of the response `raw`. It is parsed only if this node did not make
        it."""
        if isinstance(self.response, kind):
            return self.response
        return kind.FromString(raw)

    def with_request(self, request: bytes | Message) -> Call:
        """Return a call with another request that the server makes on behalf of the same caller."""
        call = Call(request, self._context, _now(), self._room)
        call.caller, call.path = self.caller, self.path
        return call

    def last_word_at(self, now: float) -> float:
        """Return a moment shortly before the deadline. A refusal sent then still tells the caller
        that nothing was done, which a timeout would not."""
        return self.expires_at - min(_LAST_WORD_S, (self.expires_at - now) / 4)

    def remaining_s(self, now: float) -> float:
        """Return the seconds until the deadline, or infinity without one."""
        return self.expires_at - now


Handler = Callable[[Call], Awaitable[bytes]]


class Route(Enum):
    """The node that serves a method."""

    LEADER = "leader"
    HERE = "here"


@dataclass(frozen=True, slots=True)
class Method:
    """One row of the method table. `needs` is what a caller must be allowed to do. It is None for a
    method that only submits a command, which has needs of its own. A `public` method serves callers
    that have not identified themselves.

    `writes` means that the operation may have happened if contact is lost. A call for which
    `local_if` holds is served on this node although the method needs the leader. `answer_bytes`
    returns the maximum size of a large response; a node reserves room for it before it forwards the
    call. `relay` replaces plain forwarding by several steps; it receives a function that forwards a
    call. A follower merges the calls of a method that `merges` (`coord.node.rpc.merging`), which
    must be a write that is answered promptly."""

    path: str
    handler: Handler
    route: Route = Route.LEADER
    needs: Needs | None = field(kw_only=True)
    public: bool = False
    writes: bool = False
    local_if: Callable[[Call], bool] | None = None
    answer_bytes: Callable[[Call], int] | None = None
    relay: Callable[[Call, Handler], Awaitable[bytes]] | None = None
    merges: bool = False


class Service(Protocol):
    """The methods of a gRPC service that do more than execute a command."""

    def methods(self) -> Iterable[Method]: ...


def asks_stale(call: Call) -> bool:
    """Return whether a call accepts a stale read, which any node can serve. For
    `Method.local_if`."""
    return call.asks_stale


def read_method(path: str, handler: Handler, needs: Needs, answer_bytes: int = 0) -> Method:
    """Return a method that reads the state: on the leader, or on any node if the call accepts a
    stale read. `answer_bytes` is the maximum size of a large response."""
    size = (lambda _: answer_bytes) if answer_bytes else None
    return Method(path, handler, needs=needs, local_if=asks_stale, answer_bytes=size)


def owner_of(user: str) -> str:
    """Return the owner of the shares that a user has of a node."""
    return f"user:{user}"


def _namespace_in(metadata: Metadata) -> str:
    name = metadata.get(NAMESPACE_KEY, DEFAULT_NAMESPACE)
    if isinstance(name, bytes):
        name = name.decode(errors="surrogateescape")
    if name.startswith("/") and "%" in name:
        name = unquote(name[1:], errors="surrogateescape")
    refused = check_namespace(name, NAMESPACE_KEY)
    if refused is not None:
        raise refusal(refused)
    return name


def _now() -> float:
    return asyncio.get_running_loop().time()


def _is_decimal(text: str) -> bool:
    return text.isascii() and text.isdigit() and len(text) <= _MAX_DIGITS
