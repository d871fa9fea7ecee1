"""Backups of a running cluster."""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncGenerator
from contextlib import aclosing, closing, suppress
from typing import Any, Final

import grpc.aio

from coord.client.context import ClientContext
from coord.client.durations import Duration, to_ms
from coord.client.transport.channel import ClientMethod, Connection
from coord.client.transport.errors import (
    BackupFailedError,
    CoordError,
    DeadlineError,
    NoLeaderError,
    OutcomeUnknownError,
    UnavailableError,
    from_rpc_error,
)
from coord.client.transport.liveness import NODE_STATUS
from coord.client.transport.retry import ATTEMPT_TIMEOUT_S, Deadline
from coord.pb import backup_pb2 as pb
from coord.pb import cluster_pb2
from coord.storage.backup.errors import BackupError
from coord.storage.backup.manifest import QUORUM, BackupInfo, Manifest

_SERVICE: Final = "/coord.v1.Backups/"
BACKUP_BARRIER = ClientMethod(
    _SERVICE + "BackupBarrier", pb.BackupBarrierRequest, pb.BackupBarrierResponse, alone=True
)
RECORD_BACKUP = ClientMethod(
    _SERVICE + "RecordBackup", pb.RecordBackupRequest, pb.RecordBackupResponse, alone=True
)
CONFIRM_MOVE = ClientMethod(_SERVICE + "ConfirmMove", pb.ConfirmMoveRequest, pb.ConfirmMoveResponse)

_SILENCE_S: Final = 60.0
_RETRY_S: Final = 0.2


class Backups:
    """Back up the whole cluster. The caller needs the right to read `backup`."""

    def __init__(self, core: ClientContext) -> None:
        self._core = core

    async def create(
        self,
        destination: str | os.PathLike[str],
        *,
        key_file: str | os.PathLike[str] | None = None,
        max_stale_ms: Duration | None = 0,
        skip_missing_values: bool = False,
        history: bool = False,
        unencrypted: bool = False,
        timeout_ms: Duration | None = None,
    ) -> BackupInfo:
        """Write a backup to a directory or an `s3://` URL, encrypted if `key_file` is given. It
        includes every write acknowledged before the call and, with `history`, the run history.
        If the cluster's scheduled backups are encrypted, pass `key_file` or `unencrypted=True`.

        If the cluster has no quorum, the call raises NoLeaderError. With a `max_stale_ms` other
        than 0, it backs up the most current reachable node instead, provided that its state is at
        most that old (None: any age). The manifest gives the age. `timeout_ms` limits the wait for
        a quorum, not the transfer.

        Raises BackupFailedError if both are missing, if the transfer or the destination fails, or
        if no reachable node has an intact copy of a large value. With `skip_missing_values`, the
        backup omits such values instead, and the result counts them."""
        from coord.storage.backup.encryption import read_key
        from coord.storage.backup.locations import open_destination
        from coord.storage.backup.saving import save

        self._core.check_usable()
        try:
            key = None if key_file is None else await asyncio.to_thread(read_key, key_file)
            with closing(await asyncio.to_thread(open_destination, destination)) as target:
                request = pb.CreateBackupRequest(
                    skip_missing_values=skip_missing_values, history=history
                )
                async with aclosing(self._parts(request, to_ms(max_stale_ms), timeout_ms)) as parts:
                    info = await save(parts, target, key, unencrypted=unencrypted)
        except BackupError as error:
            raise BackupFailedError(str(error), "BACKUP_FAILED") from error
        manifest = info.manifest
        if manifest.source == QUORUM and not info.missing_values:
            await self._record(manifest, timeout_ms)
        return info

    async def confirm_move(self, *, timeout_ms: Duration | None = None) -> None:
        """Confirm that the cluster is not a copy, after all its nodes have started on other hosts
        or in other directories. It then prunes its earlier backups again, and a restore no longer
        asks which history to use. The caller needs the right to manage `backup`."""
        await self._core.write(
            CONFIRM_MOVE, lambda header: pb.ConfirmMoveRequest(header=header), timeout_ms
        )

    async def _parts(
        self, request: pb.CreateBackupRequest, max_stale_ms: int | None, timeout_ms: Duration | None
    ) -> AsyncGenerator[pb.BackupPart]:
        try:
            stream, part = await self._open_current(request, self._core.deadline(timeout_ms))
        except CoordError as error:
            lacks_quorum = isinstance(error, NoLeaderError | DeadlineError | UnavailableError)
            if max_stale_ms == 0 or not (lacks_quorum or error.reason == "DISK_FULL"):
                raise
            survivor = await self._most_current()
            if survivor is None:
                raise
            request.MergeFrom(pb.CreateBackupRequest(stale=True, max_stale_ms=max_stale_ms))
            stream, part = await _open(survivor, request)
        node_id = part.manifest.node_id
        try:
            yield part
            while not part.digest:
                yield (part := await _read(stream, _SILENCE_S))
        except CoordError as error:
            remedy = "" if error.reason == "VALUE_LOST" else "; try again"
            raise BackupError(
                f"the backup from node {node_id} was interrupted and discarded: {error.message}"
                + remedy
            ) from error
        finally:
            stream.cancel()

    async def _open_current(
        self, request: pb.CreateBackupRequest, deadline: Deadline
    ) -> tuple[Any, pb.BackupPart]:
        caller = self._core.caller
        while True:
            # Like any read, this finds a node that has a quorum, and renews the credentials.
            await caller.call(BACKUP_BARRIER, pb.BackupBarrierRequest(), deadline, reads=True)
            connection = caller.discovery.pick()
            try:
                return await _open(connection, request)
            except CoordError as error:
                caller.note(connection, error)
                if not error.retryable or deadline.remaining_s < 2 * _RETRY_S:
                    raise
            await asyncio.sleep(_RETRY_S)

    async def _most_current(self) -> Connection | None:
        async def applied_index(connection: Connection) -> int:
            request = cluster_pb2.NodeStatusRequest()
            try:
                status = await connection.call(NODE_STATUS, request, ATTEMPT_TIMEOUT_S)
            except CoordError:
                return 0
            return status.member.applied_index

        discovery = self._core.caller.discovery
        connections = [discovery.connection(address) for address in discovery.addresses]
        indexes = await asyncio.gather(*map(applied_index, connections))
        return connections[indexes.index(max(indexes))] if any(indexes) else None

    async def _record(self, manifest: Manifest, timeout_ms: Duration | None) -> None:
        request = pb.RecordBackupRequest(
            revision=manifest.revision,
            created_unix_ms=manifest.created_unix_ms,
            node_id=manifest.node_id,
        )
        # The file is good either way. If the cluster has lost its quorum, its status keeps showing
        # the previous backup.
        with suppress(CoordError):
            await self._core.caller.call(RECORD_BACKUP, request, self._core.deadline(timeout_ms))


async def _open(
    connection: Connection, request: pb.CreateBackupRequest
) -> tuple[Any, pb.BackupPart]:
    """Return a stream and its first part."""
    stream = await connection.open_stream(_SERVICE + "CreateBackup", ATTEMPT_TIMEOUT_S)
    try:
        # If the stream has already ended, reading reports why.
        with suppress(grpc.aio.AioRpcError, asyncio.InvalidStateError, TimeoutError):
            async with asyncio.timeout(ATTEMPT_TIMEOUT_S):
                await stream.write(request.SerializeToString())
                await stream.done_writing()
        return stream, await _read(stream, 2 * ATTEMPT_TIMEOUT_S)
    except BaseException:
        stream.cancel()
        raise


async def _read(stream: Any, timeout_s: float) -> pb.BackupPart:
    try:
        async with asyncio.timeout(timeout_s):
            data = await stream.read()
    except grpc.aio.AioRpcError as rpc_error:
        error = from_rpc_error(rpc_error)
    except TimeoutError:
        message = f"the node sent nothing for {timeout_s:.0f} s"
        error = DeadlineError(message, "DEADLINE_EXCEEDED", retryable=True)
    except asyncio.CancelledError:
        task = asyncio.current_task()
        if task is None or task.cancelling():
            raise
        error = OutcomeUnknownError("the connection was closed", "OUTCOME_UNKNOWN", retryable=True)
    else:
        if data is not grpc.aio.EOF:
            return pb.BackupPart.FromString(data)
        error = OutcomeUnknownError("the stream ended early", "OUTCOME_UNKNOWN", retryable=True)
    error.read_only = True
    raise error
