"""The dispatcher: it authenticates a call, decides where the call is served, and converts errors.

A method that needs the leader is served here if this node leads, and forwarded otherwise. If the
leader changes before anything was done, the call follows the new leader, so callers need not know.
"""

from __future__ import annotations

import asyncio
import inspect
import time
from collections.abc import Awaitable, Callable, Hashable, Iterable, Sequence
from typing import Any, Final, Protocol

import grpc
import structlog
from google.protobuf.message import Message

from coord.common.durations import backoff
from coord.common.ratelimit import LogLimiter, Rates
from coord.core.base.access import Needs
from coord.node.rpc.access import Rules
from coord.node.rpc.call import RETRY_AFTER_MS, Call, CallContext, Caller, Method, Route
from coord.node.rpc.call_counts import CallCounts
from coord.node.rpc.gate import Gate
from coord.node.rpc.intake import (
    AnonymousCalls,
    AnonymousReads,
    Decompressor,
    is_compressed,
    read_request,
)
from coord.node.rpc.status import abort, like_etcd, replication_failure
from coord.node.rpc.streams.answer_room import AnswerRoom
from coord.node.runtime import errors
from coord.node.runtime.errors import CallError, Code
from coord.node.runtime.gc import drop_frames
from coord.node.runtime.leader_view import LeaderView
from coord.node.runtime.shares import Shares
from coord.replication.port import (
    NotLeaderError,
    ReplicationError,
    WriteBlock,
    WriteBlockedError,
)

_ETCD_PATHS: Final = ("/etcdserverpb.", "/v3lockpb.", "/v3electionpb.")
_MAX_ERROR_BYTES: Final = 1_000  # gRPC may triple that in a header, and limits headers to 8 KiB
# The pauses between attempts while no node serves the call. A change of leadership ends a pause.
_LOOK_AGAIN_S: Final = 0.05
_MAX_LOOK_AGAIN_S: Final = 0.5
# The maximum number of calls in progress on one node, including those that wait for something.
MAX_OPEN_CALLS: Final = 65_536
_MAX_PUBLIC_BYTES: Final = 64 * 1024  # of a request that needs no credentials, such as a login
_COUNTED_ANSWER_BYTES: Final = 4_096  # smaller unary responses are not counted

Interceptor = Callable[[str, Call], Awaitable[None] | None]
"""A function that receives the path and the call before the call is served, and may refuse it by
raising CallError."""


class Authenticate(Protocol):
    """A function that returns the caller of a call, at once if it can. Raises CallError if the
    caller has not identified itself. Callers of `public` methods need not. See
    `coord.node.rpc.authentication`."""

    def __call__(self, call: Call, *, public: bool = False) -> Caller | Awaitable[Caller]: ...

    def problem(self, caller: Caller) -> CallError | None:
        """Return why a caller that was authenticated earlier is no longer valid, or None."""
        ...


class Forward(Protocol):
    """A function that sends a call to the leader and returns the response. See
    `coord.node.rpc.forwarding`."""

    async def __call__(self, method: Method, call: Call, address: str) -> bytes: ...


class RerouteError(Exception):
    """A forwarded call certainly did nothing, and may be repeated at the current leader.

    `contact` tells whether the node that was believed to lead could be reached."""

    def __init__(self, problem: CallError, *, contact: bool = True) -> None:
        super().__init__(problem.message)
        self.problem = problem
        self.contact = contact


class Dispatcher(grpc.GenericRpcHandler):
    """The method table in the form that gRPC needs."""

    def __init__(
        self,
        node_id: str,
        leadership: LeaderView,
        forward: Forward,
        authenticate: Authenticate,
        rules: Rules,
        gate: Gate,
        *,
        max_message_bytes: int,
        leader_wait_ms: int = 2_000,
        debug: bool = False,
        interceptors: Sequence[Interceptor] = (),
        max_calls_per_second: int = 0,
    ) -> None:
        self._node_id = node_id
        self.room = AnswerRoom()
        self.counts = CallCounts()
        self.decompressor = Decompressor(max_message_bytes)
        self.anonymous_reads = AnonymousReads()
        self._anonymous_calls = AnonymousCalls()
        self.on_etcd_call: Callable[[Call], None] = lambda call: None  # after authentication
        self._interceptors = tuple(interceptors)
        self._open = Shares(MAX_OPEN_CALLS)
        self._rates = (
            Rates(time.monotonic, burst=max_calls_per_second, per_s=max_calls_per_second)
            if max_calls_per_second
            else None
        )
        self._leadership = leadership
        self._forward = forward
        self._authenticate = authenticate
        self._rules = rules
        self._gate = gate
        self.max_message_bytes = max_message_bytes
        self._leader_wait_s = leader_wait_ms / 1000
        self._methods: dict[str, Method] = {}
        self._handlers: dict[str, grpc.RpcMethodHandler[bytes, bytes]] = {}
        self._log = structlog.get_logger("coord.rpc")
        self._limiter = LogLimiter(time.monotonic)
        self._debug = debug
        self._loop = asyncio.get_running_loop()
        self._closing = False

    def add(self, methods: Iterable[Method]) -> None:
        """Add unary methods."""
        for method in methods:
            self._methods[method.path] = method
            self._handlers[method.path] = self._rpc_handler(method)

    def add_stream(self, path: str, handler: grpc.RpcMethodHandler[bytes, bytes]) -> None:
        """Add a streaming method."""
        self._handlers[path] = handler

    def add_interceptor(self, intercept: Interceptor) -> None:
        """Have a function look at every call before the other interceptors do."""
        self._interceptors = (intercept, *self._interceptors)

    def close(self) -> None:
        """Refuse new calls, because the node is shutting down."""
        self._closing = True
        self._gate.close()

    def service(
        self, handler_call_details: grpc.HandlerCallDetails
    ) -> grpc.RpcMethodHandler[bytes, bytes] | None:
        """Return the handler of a path. gRPC calls this."""
        return self._handlers.get(handler_call_details.method)

    def method(self, path: str) -> Method:
        """Return the method of this path. Raises KeyError if no service has it."""
        return self._methods[path]

    async def authenticate_stream(self, path: str, context: Any) -> Caller:
        """Return the caller that opens a stream, which has this gRPC context. Raises CallError if
        it may not do so."""
        call = Call(b"", context, self._loop.time(), self.room)
        call.path = path
        found = self._authenticate(call)
        call.caller = found if isinstance(found, Caller) else await found
        if not self._gate.is_open:
            await self._pass_gate(call)
        if path.startswith(_ETCD_PATHS):
            self.on_etcd_call(call)
        if self._interceptors:
            await self._intercept(path, call)
        return call.caller

    def _rpc_handler(self, method: Method) -> grpc.RpcMethodHandler[bytes, bytes]:
        async def serve(_: Any, context: Any) -> bytes:
            call = self.call(b"", context)
            outcome = await self.serve(method, call, context)
            if isinstance(outcome, CallError):
                await abort(context, outcome)
            self._count_answer(call.reader, len(outcome))
            return outcome

        # On the wire, this is a unary method. As a stream, it leaves the reading to the handler.
        return grpc.stream_unary_rpc_method_handler(serve)

    async def _read_and_serve(self, method: Method, call: Call, context: Any) -> bytes:
        """Read the request of a unary call, unless its caller is refused, and serve it. `_serve`
        checks the credentials again, because they may have expired while the request arrived."""
        if self._closing:
            raise errors.shutting_down()
        call.path = method.path
        found = self._authenticate(call, public=method.public)
        call.caller = found if isinstance(found, Caller) else await found
        if method.public:
            call.receive(await self.anonymous_reads.request(context, _MAX_PUBLIC_BYTES))
            with self._anonymous_calls.holding(call.peer, min(len(call.raw), _MAX_PUBLIC_BYTES)):
                return await self._serve(method, call)
        call.receive(await read_request(context))
        if not is_compressed(call.raw):
            return await self._serve(method, call)
        async with self.decompressor.plain(call.raw, call.reader) as plain:
            call.receive(plain)
            return await self._serve(method, call)

    def _count_answer(self, owner: Hashable, size: int) -> None:
        """Count the bytes of a unary response until gRPC has sent it, which ends the current task.
        A callback on gRPC's context would run at the same time, but forms a reference cycle."""
        if size >= _COUNTED_ANSWER_BYTES:
            serving = asyncio.current_task()
            assert serving is not None
            self.room.take(owner, size)
            serving.add_done_callback(lambda _: self.room.give_back(owner, size))

    def call(self, request: bytes | Message, context: Any) -> Call:
        """Return a call that begins now."""
        return Call(request, context, self._loop.time(), self.room)

    async def answer(self, path: str, raw: bytes, context: CallContext) -> bytes | CallError:
        """Return the response to a call that came on a stream, or the error that ends it."""
        method = self._methods.get(path)
        if method is None:
            return errors.unimplemented(path)
        return await self.serve(method, self.call(raw, context))

    async def serve(self, method: Method, call: Call, unread: Any = None) -> bytes | CallError:
        """Return the response to a call, or the error that ends it. `unread` is gRPC's context, if
        the request has yet to be read from it."""
        began = time.perf_counter()
        try:
            if unread is None:
                answer = await self._serve(method, call)
            else:
                answer = await self._read_and_serve(method, call, unread)
        except asyncio.CancelledError:
            self.counts.failed(method.path, call, began, Code.CANCELLED)
            raise
        except (CallError, ReplicationError) as error:
            failure = error if isinstance(error, CallError) else replication_failure(error)
            drop_frames(error)
        except Exception:
            kind = f"call.failed {method.path}"
            self._limiter.log(self._log.exception, "call.failed", kind=kind, method=method.path)
            failure = errors.internal()
        else:
            self.counts.succeeded(method.path, call, began)
            return answer
        self.counts.failed(method.path, call, began, failure.code, failure.reason)
        if method.path.startswith(_ETCD_PATHS):
            failure = like_etcd(failure)
        if self._debug:
            self._log.debug("call.refused", method=method.path, reason=failure.reason)
        encoded = failure.message.encode(errors="backslashreplace")
        failure.message = encoded[:_MAX_ERROR_BYTES].decode(errors="ignore")
        return failure

    async def _serve(self, method: Method, call: Call) -> bytes:
        if self._closing:
            raise errors.shutting_down()
        # A message is a part of a larger one that was received, so it is within the limit.
        limit = _MAX_PUBLIC_BYTES if method.public else self.max_message_bytes
        if call.message is None and len(call.raw) > limit:
            like_etcd = method.path.startswith(_ETCD_PATHS)
            raise errors.message_too_large(len(call.raw), limit, like_etcd=like_etcd)
        call.path = method.path
        if not call.on_stream:
            found = self._authenticate(call, public=method.public)
            call.caller = found if isinstance(found, Caller) else await found
        if method.path.startswith(_ETCD_PATHS):
            self.on_etcd_call(call)
        if self._debug:
            size, forwarded = len(call.raw), call.forwarded
            self._log.debug("call", method=method.path, bytes=size, forwarded=forwarded)
        owner = call.owner
        if self._rates is not None and call.caller.user and not call.forwarded:
            self._throttle(self._rates, call.caller.user)
        if not self._open.try_take(owner, 1):
            raise errors.busy(RETRY_AFTER_MS)
        local_if = method.local_if
        try:
            if not self._gate.is_open:
                await self._pass_gate(call, public=method.public)
            if self._interceptors:
                await self._intercept(method.path, call)
            if method.route is Route.HERE or (local_if is not None and local_if(call)):
                return await self._handle(method, call)
            return await self._serve_at_leader(method, call)
        finally:
            self._open.give_back(owner, 1)
            call.settle()

    async def _pass_gate(self, call: Call, *, public: bool = False) -> None:
        """Wait until the state is complete, and check the caller against it: the credentials may
        have been revoked in the entries that were missing."""
        if not await self._gate.wait(call):
            return
        if not call.on_stream:
            found = self._authenticate(call, public=public)
            call.caller = found if isinstance(found, Caller) else await found
        elif (problem := self._authenticate.problem(call.caller)) is not None:
            raise problem

    def _throttle(self, rates: Rates, user: str) -> None:
        wait_s = rates.take(user)
        if wait_s:
            raise errors.too_fast(
                f"user {user!r} has exceeded the limit of calls per second", wait_s
            )

    def _handle(self, method: Method, call: Call) -> Awaitable[bytes]:
        """Serve a call on this node."""
        needs = method.needs
        if needs is None or method.public or not self._rules.hold:
            return method.handler(call)
        return self._handle_by_rules(method, needs, call)

    async def _handle_by_rules(self, method: Method, needs: Needs, call: Call) -> bytes:
        """Serve a call if its caller may make it.

        What a method needs may depend on the state, such as the queue of a task, and a read waits
        until the state is new enough. So its needs are compared once more before anything is
        told."""
        rules = self._rules
        revision = rules.check(call, needs, call)
        answer = await method.handler(call)
        if method.writes:
            rules.changed(call)
        elif rules.revision != revision:
            rules.check(call, needs, call)
        return answer

    async def _intercept(self, path: str, call: Call) -> None:
        for intercept in self._interceptors:
            waiting = intercept(path, call)
            if inspect.isawaitable(waiting):
                await waiting

    async def _serve_at_leader(self, method: Method, call: Call) -> bytes:
        """Follow the leader until a node serves the call, or none has done so for too long."""
        loop, leadership = self._loop, self._leadership
        give_up_at: float | None = None
        pause_s = _LOOK_AGAIN_S
        while True:
            attempted_at, contact = loop.time(), True
            try:
                if leadership.is_ready_leader:
                    return await self._handle(method, call)
                if call.forwarded and not leadership.is_leader:
                    raise errors.not_leader(leadership.leader_id, leadership.leader_address())
                address = leadership.leader_address()
                if address and leadership.leader_id != self._node_id:
                    return await self._hand_on(method, call, address)
                problem = leadership.why_not_serving()
            except WriteBlockedError as error:
                problem = replication_failure(error)
                drop_frames(error)
                if error.reason == WriteBlock.DISK_FULL:
                    raise problem from None
            except NotLeaderError as error:
                drop_frames(error)
                problem = errors.not_leader(leadership.leader_id, leadership.leader_address())
                if call.forwarded or self._closing:
                    raise problem from None
            except RerouteError as error:
                problem, contact = error.problem, error.contact
                drop_frames(error)
            now = loop.time()
            # After a long poll that had contact for a while, the time limit starts again.
            if give_up_at is None or (contact and now - attempted_at > self._leader_wait_s):
                give_up_at = min(call.last_word_at(now), now + self._leader_wait_s)
                pause_s = _LOOK_AGAIN_S
            if now >= give_up_at or self._closing:
                raise problem
            await leadership.wait_for_change(min(pause_s, give_up_at - now))
            pause_s = backoff(pause_s, _MAX_LOOK_AGAIN_S)

    async def _hand_on(self, method: Method, call: Call, address: str) -> bytes:
        if method.relay is not None:
            return await method.relay(call, lambda one: self._forward(method, one, address))
        if method.answer_bytes is not None:
            await call.room(method.answer_bytes(call))
        return await self._forward(method, call, address)
