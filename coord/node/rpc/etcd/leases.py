"""etcdserverpb.Lease: leases on keys.

Unlike in etcd, a renewal goes through the log, so a new leader knows every deadline.
`LeaseKeepAlive` is a stream, and also a method that renews once: the stream calls it for each
message, and so do forwarding nodes and the call stream."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from functools import partial
from itertools import islice
from typing import Final

from coord.core.base.access import SOME_NAME, Span, Thing
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected
from coord.core.kv.leases import max_lease_keys
from coord.core.kv.writes import keys_of_lease
from coord.core.state import State
from coord.node.codec.kinds import ROWS
from coord.node.codec.kv import LeaseKind
from coord.node.rpc.call import Call, Method
from coord.node.rpc.dispatcher import Dispatcher
from coord.node.rpc.etcd.kv import identity_in
from coord.node.rpc.etcd.streams import EtcdStream, EtcdStreams, header_of
from coord.node.rpc.needs import reads
from coord.node.rpc.services.context import Backend
from coord.node.rpc.status import etcd_refusal
from coord.node.rpc.streams.protocol import StreamHandle
from coord.node.runtime.errors import CallError
from coord.pb import etcd_rpc_pb2 as pb

_PATH: Final = "/etcdserverpb.Lease/"
_KEYS_BYTES: Final = max_lease_keys(LIMITS) * (LIMITS.max_key_bytes + 3)
_IDS_PER_TURN: Final = 2_000  # of the event loop
_MAX_RENEWALS: Final = 256  # in progress for one stream


class EtcdLeaseService:
    """The unary methods."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend

    def methods(self) -> Iterable[Method]:
        """Yield the methods of this service."""
        for kind in LeaseKind:
            yield Method(ROWS[kind].path, partial(self._write, kind), needs=None, writes=True)
        yield Method(
            f"{_PATH}LeaseTimeToLive",
            self.time_to_live,
            needs=reads(Thing.KEY, _keys_shown),
            answer_bytes=_bound_of_keys,
        )
        yield Method(
            f"{_PATH}LeaseLeases",
            self.leases,
            needs=reads(Thing.KEY),
            answer_bytes=lambda _: LIMITS.max_answer_bytes,
        )

    async def _write(self, kind: LeaseKind, call: Call) -> bytes:
        backend = self._backend
        command, _ = backend.decode(kind, call, etcd_refusal)
        reply = await backend.submit(kind, call, command, identity_in(call))
        if isinstance(reply, Rejected):
            raise etcd_refusal(reply)
        return backend.respond(call, kind, command, reply)

    async def time_to_live(self, call: Call) -> bytes:
        """Return the whole seconds that a lease has left. It counts as ended only once the log has
        passed its deadline, because the next leader's clock resumes from the log."""
        backend, request = self._backend, call.parse(pb.LeaseTimeToLiveRequest)
        state = await backend.read(call, answer_bytes=_bound_of_keys(call))
        response = pb.LeaseTimeToLiveResponse(header=header_of(backend), ID=request.ID, TTL=-1)
        lease = state.kv.leases.alive(request.ID, state.ctx.session_ms)
        if lease is not None:
            response.TTL = max(0, lease.expires_at_ms - backend.clock.stamp_ms()) // 1_000
            response.grantedTTL = lease.ttl_s
            if request.keys:
                response.keys.extend(sorted(lease.keys))
        return response.SerializeToString()

    async def leases(self, call: Call) -> bytes:
        """Return the IDs of all leases."""
        call.parse(pb.LeaseLeasesRequest)
        state = await self._backend.read(call, answer_bytes=LIMITS.max_answer_bytes)
        parts = [pb.LeaseLeasesResponse(header=header_of(self._backend)).SerializeToString()]
        ids = iter(list(state.kv.leases.table))
        while some := list(islice(ids, _IDS_PER_TURN)):
            part = pb.LeaseLeasesResponse()
            for lease_id in some:
                part.leases.add(ID=lease_id)
            parts.append(part.SerializeToString())
            await asyncio.sleep(0)
        return b"".join(parts)


def _keys_shown(state: State, namespace: str, call: Call) -> Iterable[Span]:
    request = call.parse(pb.LeaseTimeToLiveRequest)
    return [SOME_NAME, *(keys_of_lease(state, request.ID) if request.keys else ())]


def _bound_of_keys(call: Call) -> int:
    return _KEYS_BYTES if call.parse(pb.LeaseTimeToLiveRequest).keys else 0


class KeepAliveStream(EtcdStream):
    """The renewals of one client. They run concurrently, and are answered in order."""

    def __init__(self, backend: Backend, handle: StreamHandle, dispatcher: Dispatcher) -> None:
        super().__init__(backend, handle)
        self._dispatcher = dispatcher
        self._method = dispatcher.method(KeepAliveStreams.path)
        self._renewals: asyncio.Queue[asyncio.Task[bytes | CallError]] = asyncio.Queue()
        self._room = asyncio.Semaphore(_MAX_RENEWALS)
        self._answering = asyncio.create_task(self._answer())

    async def on_message(self, message: pb.LeaseKeepAliveRequest) -> None:
        await self._room.acquire()
        request = pb.LeaseKeepAliveRequest(ID=message.ID)  # without unknown fields
        call = self._dispatcher.call(request, self.handle.context)
        self._renewals.put_nowait(asyncio.create_task(self._dispatcher.serve(self._method, call)))

    async def _answer(self) -> None:
        while True:
            outcome = await (await self._renewals.get())
            if isinstance(outcome, CallError):
                self.handle.fail(outcome)
            elif not self.handle.failed.done():
                self.handle.put(outcome)
                await self.handle.outgoing.flushed()  # or the next one would be merged into it
            self._renewals.task_done()
            self._room.release()

    async def finish(self) -> None:
        await self._renewals.join()
        if self.handle.failed.done():
            self.handle.failed.result()

    async def close(self) -> None:
        await super().close()
        self._answering.cancel()
        del self._answering
        while not self._renewals.empty():
            self._renewals.get_nowait().cancel()


class KeepAliveStreams(EtcdStreams[KeepAliveStream]):
    """The streams of LeaseKeepAlive."""

    path = f"{_PATH}LeaseKeepAlive"
    message = pb.LeaseKeepAliveRequest
    to_the_last = True

    def __init__(self, backend: Backend, dispatcher: Dispatcher) -> None:
        super().__init__(backend)
        self._dispatcher = dispatcher

    def open(self, handle: StreamHandle) -> KeepAliveStream:
        self.keep_ticking()
        return KeepAliveStream(self.backend, handle, self._dispatcher)
