"""Releases, in the background, the tasks that are leased to a client but not held by its code.

Such a lease would expire by itself, but the task would wait for that and count a lost lease. A
session outlives an outage of the whole cluster, so each cleanup is repeated until it has a definite
answer or the session ends. A release names its fencing token, so it cannot affect a newer lease.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Sequence
from functools import partial
from typing import Final, TypeVar

from coord.client.session import Session, SessionKeeper, Ticket, Writer
from coord.client.tasks.batching import Batcher
from coord.client.tasks.convert import item_results, size_of
from coord.client.tasks.methods import CLAIM, RELEASE
from coord.client.tasks.slots import Key
from coord.client.transport.channel import ClientMethod, Rep, Req
from coord.client.transport.errors import CoordError, SessionExpiredError
from coord.client.transport.retry import Caller, Deadline
from coord.client.types import ClaimedTask, ItemResult
from coord.pb import task_pb2 as pb

T = TypeVar("T")

# The leases of further unanswered claims are left to expire. The first claims of an outage are the
# ones that can have reached the cluster.
MAX_UNANSWERED_CLAIMS: Final = 256
_PAUSE_S: Final = 0.2
_NO_LEASE: Final = pb.ReleaseItem(task_id="t0")  # no task has this ID


def is_unanswered(error: CoordError) -> bool:
    """Return whether a repeat of the call could have another outcome, or reveal the first one."""
    return error.retryable or not error.definite


class TaskCleanup:
    """The unfinished releases and unanswered claims of one client."""

    def __init__(
        self, caller: Caller, keeper: SessionKeeper, writer: Writer, timeout_ms: int
    ) -> None:
        self._caller = caller
        self._keeper = keeper
        self._writer = writer
        self._timeout_ms = timeout_ms
        self._batcher: Batcher[pb.ReleaseItem, ItemResult] = Batcher(self._send)
        self._releases: dict[Key, asyncio.Task[ItemResult | None]] = {}
        self._claims: set[asyncio.Task[None]] = set()
        self._one_claim = asyncio.Lock()  # so that an outage sees one retry loop for all of them

    def release_tasks(self, tasks: Iterable[ClaimedTask | pb.ClaimedTask]) -> None:
        """Start releasing tasks that no caller has received."""
        for task in tasks:
            self.release(pb.ReleaseItem(task_id=task.task_id, fencing_token=task.fencing_token))

    def release(self, item: pb.ReleaseItem) -> None:
        """Start releasing a task, unless that is already in progress."""
        key, session = (item.task_id, item.fencing_token), self._keeper.current
        if session is not None and key not in self._releases and not self._caller.is_closed:
            self._releases[key] = asyncio.create_task(self._release(session, item))
            self._releases[key].add_done_callback(lambda _: self._releases.pop(key))

    def release_in_progress(self, key: Key) -> asyncio.Task[ItemResult | None] | None:
        """Return the background release of a lease, if there is one."""
        return self._releases.get(key)

    def undo_claim(self, ticket: Ticket, request: pb.ClaimRequest) -> None:
        """Start releasing whatever an unanswered claim has leased, and take over its sequence."""
        if self._caller.is_closed or len(self._claims) >= MAX_UNANSWERED_CLAIMS:
            ticket.settle()
            return
        ticket.session.make_patient(ticket.sequence)
        undoing = asyncio.create_task(self._undo_claim(ticket, request))
        self._claims.add(undoing)
        undoing.add_done_callback(self._claims.discard)

    async def revoke(self, ticket: Ticket) -> bool:
        """Use a sequence for a request that does nothing, so that no claim can use it later. Return
        False if a claim may have used it before."""
        session = ticket.session
        request = pb.ReleaseRequest(header=ticket.header(), items=[_NO_LEASE])
        return await self.repeat(session, RELEASE, request) is not None

    async def repeat(
        self, session: Session, method: ClientMethod[Req, Rep], request: Req
    ) -> Rep | None:
        """Repeat a request until it has a response. Return None after a definite refusal."""
        return await self._until_answered(session, partial(self._caller.call, method, request))

    async def close(self) -> None:
        """Stop all cleanups. The end of the session requeues their tasks."""
        running = [*self._releases.values(), *self._claims]
        for task in running:
            task.cancel()
        await asyncio.gather(*running, return_exceptions=True)
        await self._batcher.close()

    async def _undo_claim(self, ticket: Ticket, request: pb.ClaimRequest) -> None:
        with ticket:
            async with self._one_claim:
                if await self.revoke(ticket):
                    return
                request.wait_ms = 0
                reply = await self.repeat(ticket.session, CLAIM, request)
        if reply is not None:
            self.release_tasks(reply.tasks)

    async def _release(self, session: Session, item: pb.ReleaseItem) -> ItemResult | None:
        send = partial(self._batcher.ask, (item,), size_of(item))
        results = await self._until_answered(session, send)
        return results[0] if results else None

    async def _send(
        self, items: Sequence[pb.ReleaseItem], deadline: Deadline
    ) -> Sequence[ItemResult]:
        reply = await self._writer.write(
            RELEASE, lambda header: pb.ReleaseRequest(header=header, items=items), deadline
        )
        return item_results(reply)

    async def _until_answered(
        self, session: Session, call: Callable[[Deadline], Awaitable[T]]
    ) -> T | None:
        while not session.lost.is_set():
            try:
                return await call(Deadline(max(self._timeout_ms, session.ttl_ms)))
            except SessionExpiredError:
                self._keeper.lost(session)
                break
            except CoordError as error:
                if not is_unanswered(error):
                    break
            await asyncio.sleep(_PAUSE_S)
        return None
