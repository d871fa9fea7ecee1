"""What a session has in the cluster, and what it still has to give up.

A contender is one holder of one name in one session. The cluster has at most one grant or one place
in a queue for it, which all of its calls share. After any request that raised or was cancelled, the
client does not know which: even a definite error, such as SHUTTING_DOWN, can end a call whose
waiter stays in the queue. The contender is then *in doubt*.

One rule resolves that for every primitive. A contender that is in doubt, and has neither a call in
progress nor a grant that the caller's code holds, leaves in the background. It keeps trying for as
long as the session lives, because a session outlives an outage of the whole cluster. New calls of
the contender wait for that, so leaving never takes away a newer grant. At a barrier, each call is a
contender of its own, and waits for all of the client's parties that have given up there.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any, Final

from coord.client.context import ClientContext
from coord.client.primitives.methods import ACQUIRE, JOIN_LOCK, LEAVE_LOCK, RELEASE_LOCK
from coord.client.session import Session
from coord.client.transport.channel import ClientMethod, Rep
from coord.client.transport.errors import (
    CoordError,
    IndefiniteError,
    ResourceExhaustedError,
    UnauthenticatedError,
    UnavailableError,
)
from coord.client.transport.retry import Deadline, retry_pause_s
from coord.common.records import dataclass
from coord.pb import lock_pb2 as pb
from coord.pb.common_pb2 import RequestHeader

# While this many contenders are leaving, new calls wait. That bounds what an outage can pile up.
_MAX_LEAVING: Final = 256
_MAX_WITHDRAWAL_S: Final = 1.0  # for which the cleanup of a party delays its caller's error
# These affect the whole client, and last until an operator acts. A cleanup outlasts them.
_REFUSALS: Final = (ResourceExhaustedError, UnauthenticatedError)
_Key = tuple[int, str, str, str | None]  # the session's ID, the kind, the name and the holder


@dataclass(frozen=True, slots=True)
class Wanted:
    """What a contender asks for. `permits` is 0 for an exclusive lock."""

    kind: str
    name: str
    holder: str | None
    ttl_ms: int = 0
    permits: int = 1
    limit: int = 0
    value: bytes = b""

    @property
    def is_exclusive(self) -> bool:
        return self.kind == "lock" and not self.permits


class Contender:
    """The requests of one contender, and what is known about their effect."""

    def __init__(self, core: ClientContext, session: Session, wanted: Wanted, key: _Key) -> None:
        self.session = session
        self.key = key
        self.calls = 0  # in progress
        self.token = 0  # of the grant that the caller's code holds
        self.released_token = 0  # of the last grant that the code has released
        self.in_doubt = False
        self._core = core
        self._wanted = wanted
        self._unanswered: list[int] = []  # the sequences of requests that may still arrive

    @property
    def name(self) -> str:
        return self._wanted.name

    async def ask(self, wanted: Wanted, wait_ms: int, deadline: Deadline) -> pb.AcquireLockResponse:
        """Ask for the grant, or confirm it."""
        name, holder, ttl_ms = wanted.name, wanted.holder, wanted.ttl_ms
        if wanted.is_exclusive:
            acquire = pb.AcquireLockRequest(
                name=name, holder=holder, ttl_ms=ttl_ms, wait_ms=wait_ms
            )
            return await self._write(ACQUIRE, acquire, deadline, wait_ms)
        join = pb.JoinLockRequest(
            kind=wanted.kind,
            name=name,
            holder=holder,
            ttl_ms=ttl_ms,
            wait_ms=wait_ms,
            permits=wanted.permits,
            limit=wanted.limit,
            value=wanted.value,
        )
        return await self._write(JOIN_LOCK, join, deadline, wait_ms)

    async def release(self, token: int, deadline: Deadline) -> None:
        self.released_token = token
        request = pb.ReleaseLockRequest(name=self._wanted.name, fencing_token=token)
        await self._write(RELEASE_LOCK, request, deadline)

    async def leave(self, on_refusal: Callable[[CoordError], None]) -> None:
        """Leave the queue or release the grant. Return once the cluster has given a final answer,
        or the session has ended."""
        failures = 0
        while not self.session.lost.is_set():
            deadline = Deadline(max(self._core.timeout_ms, self.session.ttl_ms))
            try:
                await self._try_to_leave(deadline)
            except CoordError as error:
                if not (error.retryable or isinstance(error, (IndefiniteError, *_REFUSALS))):
                    return
                if isinstance(error, _REFUSALS):
                    on_refusal(error)
            else:
                return
            failures += 1
            await asyncio.sleep(retry_pause_s(failures))

    async def _try_to_leave(self, deadline: Deadline) -> None:
        wanted = self._wanted
        request = pb.LeaveLockRequest(
            kind=wanted.kind, name=wanted.name, holder=wanted.holder, release=True
        )
        # A request that was given up can still arrive, for example through a slow follower. The
        # cluster refuses it once its sequence is acknowledged, but an older call that is still in
        # progress delays that. So use up its sequence: the cluster applies one request for each.
        while sequences := self._may_arrive():
            try:
                await self._write(LEAVE_LOCK, request, deadline, sequence=sequences[-1])
            except CoordError as error:
                if error.reason != "SEQUENCE_REUSED":
                    raise
            self._unanswered = sequences[:-1]
        await self._write(LEAVE_LOCK, request, deadline)

    def _may_arrive(self) -> list[int]:
        acked_below = self.session.acked_below()
        return [one for one in self._unanswered if one >= acked_below]

    async def _write(
        self,
        method: ClientMethod[Any, Rep],
        request: Any,
        deadline: Deadline,
        wait_ms: int = 0,
        sequence: int = 0,
    ) -> Rep:
        """Make a write in the session, under a new sequence unless one is given."""

        def build(header: RequestHeader) -> Any:
            if sequence:
                header.sequence, header.acked_below = sequence, min(sequence, header.acked_below)
            request.header.CopyFrom(header)
            return request

        try:
            return await self._core.writer.write_in(
                self.session, method, build, deadline, wait_ms=wait_ms
            )
        except BaseException:
            self.in_doubt = True
            if not sequence:
                self._unanswered = [*self._may_arrive(), request.header.sequence]
            raise


class Contenders:
    """The contenders of one client. Each is kept while it has a call, a grant or a cleanup."""

    def __init__(self, core: ClientContext) -> None:
        self._core = core
        self._active: dict[_Key, Contender] = {}
        self._leaving: dict[_Key, asyncio.Task[None]] = {}
        self._withdrawing: set[_Key] = set()  # those of `_leaving` that did not pass their barrier
        self._releases: dict[_Key, asyncio.Future[None]] = {}  # that their callers still await
        self._slots = asyncio.Semaphore(_MAX_LEAVING)  # all grants can be lost at the same time
        self.outage: CoordError | None = None  # why calls fail while cleanups are pending
        self._next_refusal: asyncio.Future[CoordError] | None = None  # of any cleanup

    def holds(self, wanted: Wanted) -> bool:
        """Return whether the caller's code has this holder's grant."""
        key = (self._core.keeper.session_id, wanted.kind, wanted.name, wanted.holder)
        return key in self._active and self._active[key].token > 0

    async def begin_call(self, session: Session, wanted: Wanted, deadline: Deadline) -> Contender:
        """Wait until a contender may ask for a grant. The caller must call `end_call`.

        If the cluster refuses a cleanup during the wait, raise that error, as this call would."""
        key = (session.session_id, wanted.kind, wanted.name, wanted.holder)
        while (leaving := self._blocker_of(key)) is not None:
            refusal = self._next_refusal or asyncio.get_running_loop().create_future()
            self._next_refusal = refusal
            await asyncio.wait(
                (leaving, refusal), timeout=deadline.remaining_s, return_when="FIRST_COMPLETED"
            )
            if refusal.done():
                raise refusal.result().copy()
            if not leaving.done():
                if self.outage is not None:
                    raise self.outage.copy()
                raise UnavailableError(
                    f"could not request {wanted.name!r} within {deadline.timeout_ms} ms: the "
                    "cluster has not confirmed the end of an earlier attempt. Try again",
                    "UNREACHABLE",
                    retryable=True,
                )
        contender = self._active.get(key)
        if contender is None:
            contender = self._active[key] = Contender(self._core, session, wanted, key)
        contender.calls += 1
        return contender

    def _blocker_of(self, key: _Key) -> asyncio.Future[None] | None:
        if key[1] == "barrier":
            key = next((one for one in self._withdrawing if one[:3] == key[:3]), key)
        own = self._leaving.get(key) or self._releases.get(key)
        if own is None and len(self._leaving) >= _MAX_LEAVING:
            return next(reversed(self._leaving.values()))
        return own

    def end_call(self, contender: Contender) -> None:
        contender.calls -= 1
        self.review(contender)

    async def withdraw(self, party: Contender) -> None:
        """Call this after `end_call` at a barrier. If the party has given up, wait briefly until it
        no longer counts, so that a party of another client that arrives next does not pass."""
        if (leaving := self._leaving.get(party.key)) is not None:
            self._withdrawing.add(party.key)
            await asyncio.wait((leaving,), timeout=_MAX_WITHDRAWAL_S)

    async def release(self, contender: Contender, token: int, deadline: Deadline) -> None:
        """Release a grant that the code no longer holds. If that fails, the contender leaves."""
        key = contender.key
        ended = self._releases[key] = asyncio.get_running_loop().create_future()
        contender.calls += 1
        try:
            await contender.release(token, deadline)
        finally:
            if self._releases.get(key) is ended:
                del self._releases[key]
            ended.set_result(None)
            self.end_call(contender)

    def review(self, contender: Contender) -> None:
        """Forget a contender that has no call and no grant, and have it leave if it is in doubt."""
        if contender.calls or contender.token:
            return
        key = contender.key
        del self._active[key]
        if contender.in_doubt and not (self._core.closed or contender.session.lost.is_set()):
            task = asyncio.get_running_loop().create_task(self._leave(contender))
            self._leaving[key] = task
            task.add_done_callback(lambda _: self._left(key))

    def _left(self, key: _Key) -> None:
        del self._leaving[key]
        self._withdrawing.discard(key)

    async def _leave(self, contender: Contender) -> None:
        async with self._slots:
            await contender.leave(self._report_refusal)
        self.outage = None

    def _report_refusal(self, error: CoordError) -> None:
        refusal, self._next_refusal = self._next_refusal, None
        if refusal is not None:
            refusal.set_result(error)

    async def close(self) -> None:
        tasks = [*self._leaving.values()]
        for task in tasks:
            task.cancel()
        if tasks:
            await asyncio.wait(tasks)
