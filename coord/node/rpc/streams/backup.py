"""The stream of a backup. The node that is called serves it, so a change of leader has no effect
once the copy has begun. gRPC's flow control keeps the node from running ahead of the client."""

from __future__ import annotations

import asyncio
from contextlib import aclosing
from typing import Final

from coord.core.backups.commands import TAKES_BACKUPS
from coord.node.rpc.dispatcher import Dispatcher
from coord.node.rpc.services.backups import BARRIER, backup_parts
from coord.node.rpc.services.context import Backend
from coord.node.rpc.streams.protocol import Stream, StreamHandle, StreamService
from coord.node.runtime import errors
from coord.node.runtime.errors import CallError, Code, ServiceReason
from coord.pb import backup_pb2 as pb

PATH: Final = "/coord.v1.Backups/CreateBackup"
STALLED_S = 300.0
_BARRIER_S: Final = 5.0


class BackupStreams(StreamService["_BackupStream"]):
    """The backups that clients are reading from this node."""

    path = PATH
    message = pb.CreateBackupRequest
    max_message_bytes = 1_024

    def __init__(self, backend: Backend, dispatcher: Dispatcher) -> None:
        super().__init__()
        self._backend = backend
        self._dispatcher = dispatcher

    def open(self, handle: StreamHandle) -> _BackupStream:
        """See `StreamService.open`."""
        return _BackupStream(self._backend, self._dispatcher, handle)


class _BackupStream(Stream):
    def __init__(self, backend: Backend, dispatcher: Dispatcher, handle: StreamHandle) -> None:
        self._backend = backend
        self._dispatcher = dispatcher
        self._handle = handle
        self._used = False

    async def on_message(self, message: pb.CreateBackupRequest) -> None:
        """Send the backup."""
        if self._used:
            raise errors.invalid("a backup stream takes one request")
        self._used = True
        backend, handle = self._backend, self._handle
        call = self._dispatcher.call(message, handle.context)
        call.path = PATH
        backend.rules.check(call, TAKES_BACKUPS, call)
        if message.stale:
            self._check_survivor(message)
        else:
            await self._catch_up()
        copy = backup_parts(
            backend,
            is_current=not message.stale,
            skip_missing=message.skip_missing_values,
            history=message.history,
        )
        async with aclosing(copy) as parts:
            async for part in parts:
                backend.rules.check(call, TAKES_BACKUPS, call)  # the right may have been revoked
                if part.HasField("manifest"):
                    backend.rules.changed(call)
                handle.put(part.SerializeToString())
                await self._sent()

    def leave(self) -> None:
        """See `Stream.leave`."""
        self._handle.fail(errors.shutting_down())

    def _check_survivor(self, message: pb.CreateBackupRequest) -> None:
        """Raise CallError unless this node's state is worth a backup without a quorum."""
        backend = self._backend
        age_ms, node = backend.replicator.age_ms(), f"node {backend.node_id}"
        # A node starts from its last snapshot, and applies its log only once it has a leader.
        if age_ms is None and backend.replicator.has_unapplied_data:
            raise _unfit(
                f"{node} has had no quorum since it started, so its latest writes are only in its "
                "log; stop it, and run 'coord backup create DEST --data-dir DIR' on its machine"
            )
        if age_ms is None and not backend.state.revision:
            raise _unfit(f"{node} has not received any state; back up another node")
        if message.HasField("max_stale_ms") and (age_ms is None or age_ms > message.max_stale_ms):
            raise errors.too_stale(age_ms, message.max_stale_ms)

    async def _catch_up(self) -> None:
        """Wait until this node has applied every acknowledged write."""
        dispatcher = self._dispatcher
        call = dispatcher.call(pb.BackupBarrierRequest(), self._handle.context)
        try:
            async with asyncio.timeout(_BARRIER_S):
                answer = await dispatcher.serve(dispatcher.method(BARRIER), call)
                if isinstance(answer, CallError):
                    raise answer
                index = pb.BackupBarrierResponse.FromString(answer).index
                await self._backend.replicator.wait_applied(index)
        except TimeoutError:
            raise errors.no_leader() from None

    async def _sent(self) -> None:
        try:
            async with asyncio.timeout(STALLED_S):
                await self._handle.outgoing.flushed()
        except TimeoutError:
            raise errors.outcome_unknown(f"the client read nothing for {STALLED_S:.0f} s") from None


def _unfit(why: str) -> CallError:
    return CallError(Code.UNAVAILABLE, ServiceReason.TOO_STALE, why)
