"""The background removal of lock waiters whose calls have ended.

Each such waiter is removed by its own proposal, and only a few of these are in flight at a time.
Ten thousand calls that end together become ten thousand small steps in some eighty entries, and not
one large entry that delays everybody.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Container
from typing import Final

import structlog
from google.protobuf.message import Message

from coord.common.records import NamedTuple
from coord.core.base.names import Name
from coord.core.base.request import RequestId
from coord.core.batch import Reply
from coord.core.locks.commands import CancelLockWait, LeaveLock
from coord.core.locks.state import PLAIN, kind_of, public_name
from coord.node.codec.locks import LockKind
from coord.node.rpc.services.context import Backend
from coord.node.runtime.errors import CallError
from coord.node.runtime.gc import drop_frames
from coord.pb import lock_pb2 as pb
from coord.replication.port import ReplicationError


class Contender(NamedTuple):
    """A session that waits for a lock. This is also the key of its row in the state."""

    lock: Name
    session_id: int
    holder: str


MAX_UNDER_WAY: Final = 128


class LockLeaving:
    """The removal of waiters from lock queues. `waiting` contains those that a call still waits
    for."""

    def __init__(self, backend: Backend, waiting: Container[Contender]) -> None:
        self._backend = backend
        self._waiting = waiting
        self._queue: deque[Contender] = deque()
        self._working: asyncio.Task[None] | None = None  # while the queue is not empty
        self._log = structlog.get_logger("coord.rpc")

    def add(self, contender: Contender, proposal: asyncio.Future[Reply]) -> None:
        """Remove a contender whose call has ended, if it is in the queue. That is known once its
        request, `proposal`, is applied."""
        if proposal.done():
            self._add(contender, proposal)
        else:
            proposal.add_done_callback(lambda done: self._add(contender, done))

    def _add(self, contender: Contender, proposal: asyncio.Future[Reply]) -> None:
        refused = proposal.cancelled() or proposal.exception() is not None
        if refused or not self._is_left_over(contender):
            return
        self._queue.append(contender)
        if self._working is None:
            self._working = asyncio.get_running_loop().create_task(self._work())

    def _is_left_over(self, contender: Contender) -> bool:
        """Return whether the contender is in the queue although no call waits for it."""
        return contender not in self._waiting and contender in self._backend.state.waiting

    async def _work(self) -> None:
        try:
            while self._queue:
                some = [self._queue.popleft() for _ in range(min(MAX_UNDER_WAY, len(self._queue)))]
                proposals = [self._propose(one) for one in some if self._is_left_over(one)]
                outcomes = await asyncio.gather(*proposals, return_exceptions=True)
                self._note(outcomes)
        except (CallError, ReplicationError) as error:
            # These waits then end by themselves, at their timeout or with their session.
            self._queue.clear()
            self._log.debug("lock.waits_not_cancelled", error=str(error))
            drop_frames(error)
        finally:
            self._working = None

    def _note(self, outcomes: list[Reply | BaseException]) -> None:
        for outcome in outcomes:
            if isinstance(outcome, CallError | ReplicationError):
                raise outcome

    def _propose(self, contender: Contender) -> asyncio.Future[Reply]:
        """Remove a waiter on behalf of the node: its user may have no rights any more."""
        lock, session_id, holder = contender
        (namespace, name), kind = public_name(lock), kind_of(lock)
        header = {"session_id": session_id}
        request: Message
        command: CancelLockWait | LeaveLock
        if kind == PLAIN:
            number, command = LockKind.CANCEL_LOCK_WAIT, CancelLockWait(name, holder)
            request = pb.CancelWaitRequest(header=header, name=name, holder=holder)
        else:
            number, command = LockKind.LEAVE_LOCK, LeaveLock(kind, name, holder, release=False)
            request = pb.LeaveLockRequest(header=header, kind=kind, name=name, holder=holder)
        return self._backend.proposer.submit(
            number,
            request.SerializeToString(),
            command,
            namespace=namespace,
            request_id=RequestId(session_id, 0, 0),
        )
