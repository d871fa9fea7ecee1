"""The lock commands: requests to commands, replies to responses."""

from __future__ import annotations

from typing import Any, Final

from google.protobuf.message import Message

from coord.codec.lookup import Lookup, header_only
from coord.codec.row import Kind, row_of
from coord.core.base.request import Done
from coord.core.locks.commands import (
    AcquireLock,
    CancelLockWait,
    LockReply,
    RefreshLock,
    ReleaseLock,
)
from coord.core.locks.queries import LockInfo
from coord.pb import lock_pb2


class LockKind(Kind):
    """The lock commands."""

    ACQUIRE_LOCK = 30
    RELEASE_LOCK = 31
    REFRESH_LOCK = 32
    CANCEL_LOCK_WAIT = 33


K = LockKind


def lock_info(lock: LockInfo) -> lock_pb2.LockInfo:
    """Return a lock as a message."""
    return lock_pb2.LockInfo(
        name=lock.name,
        held=lock.held,
        session_id=lock.session_id,
        holder=lock.holder,
        fencing_token=lock.fencing_token,
        remaining_ms=lock.remaining_ms,
        waiters=[
            lock_pb2.LockWaiter(session_id=session_id, holder=holder, ticket=ticket)
            for session_id, holder, ticket in lock.waiters
        ],
        waiter_count=lock.waiter_count,
    )


def _lock_reply(command: Any, reply: LockReply, lookup: Lookup) -> Message:
    if reply.acquired:
        return lock_pb2.AcquireLockResponse(acquired=True, fencing_token=reply.fencing_token)
    return lock_pb2.AcquireLockResponse(lock=lock_info(lookup.lock(command.name)))


def _lock_refreshed(command: Any, reply: Done, lookup: Lookup) -> Message:
    return lock_pb2.RefreshLockResponse(ttl_ms=lookup.lock_ttl_ms(command.name))


ROWS: Final = (
    row_of(K.ACQUIRE_LOCK, AcquireLock, encode=_lock_reply),
    row_of(K.RELEASE_LOCK, ReleaseLock),
    row_of(K.REFRESH_LOCK, RefreshLock, encode=_lock_refreshed),
    # Nobody reads this response, so the smallest one is enough.
    row_of(
        K.CANCEL_LOCK_WAIT,
        CancelLockWait,
        request=lock_pb2.CancelWaitRequest,
        encode=header_only(lock_pb2.ReleaseLockResponse),
    ),
)
