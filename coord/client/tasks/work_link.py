"""The link of a worker, which keeps a work stream open: to the leader if it can be reached, else to
any node.

The node claims tasks under sequences that it is given in advance, together with the free slots.
When a stream ends, sequences that are not accounted for may have brought tasks that nobody has
heard of. If the node has not noticed the end, they may even bring tasks later. So the link revokes
each: it uses the sequence for a request that does nothing, after which the log refuses any claim
under it. If a claim was first, the link repeats that, and the cluster answers with the same tasks.
Until that is known, the link does not state the slots again that they could have filled.

The link leaves a node that stops, or no longer leads, in an orderly way. It asks the node to stop.
The node then says which sequences are unused, and answers the requests that it has.
"""

from __future__ import annotations

import asyncio
import contextlib
import random
from collections.abc import Callable, Collection, Coroutine, Sequence
from itertools import islice
from typing import Any, Final, cast

from coord.client.context import ClientContext
from coord.client.journal_types import JOURNAL_FORMAT
from coord.client.session import Session, Ticket
from coord.client.tasks.convert import ending_task, lost_task
from coord.client.tasks.methods import CLAIM, HEARTBEAT
from coord.client.tasks.slots import Key, Slots
from coord.client.tasks.work_stream import PATH, WorkStream
from coord.client.transport.channel import ClientMethod, Connection, Rep, Req
from coord.client.transport.errors import (
    ClientClosedError,
    CoordError,
    DefiniteError,
    OutcomeUnknownError,
    SessionExpiredError,
    UnauthenticatedError,
)
from coord.client.transport.retry import ATTEMPT_TIMEOUT_S, Deadline, retry_pause_s
from coord.client.types import EndingTask, LostTask
from coord.common import clock
from coord.common.records import dataclass
from coord.pb import task_pb2 as pb
from coord.pb import work_pb2

# The number of sequences given to the node in advance, so that it need not wait before it claims
# again.
SEQUENCES: Final = 4
MAX_HELD: Final = 4_096  # leases in a hello; heartbeats report the loss of any others
_FEW_SEQUENCES: Final = 1
_RESTOCK_S: Final = 0.1
# The time for which the link does not ask a node that stops again: it may still lead.
_AWAY_S: Final = 2.0
_STOP_WITHIN_S: Final = 10.0
_SPREAD_S: Final = 2.0  # for each unit of `Discovery.crowding` above 1


@dataclass(frozen=True, slots=True)
class WorkTerms:
    """The terms on which a worker claims tasks."""

    queues: tuple[str, ...]
    slots: int
    lease_ttl_ms: int
    worker: str


@dataclass(frozen=True, slots=True)
class Listener:
    """The interface that is told what happens on the link."""

    held: Callable[[], Collection[Key]]  # leases that the node is to watch
    arrived: Callable[[pb.ClaimedTask, int, float, str], None]  # session, since when, cluster
    lost: Callable[[LostTask], None]
    ending: Callable[[EndingTask], None]
    trouble: Callable[[CoordError], None]  # a stream ended; another one is opened
    connected: Callable[[], None]  # a node has accepted this worker
    leader: Callable[[int], None]  # a leader is known; with its term
    changed: Callable[[], None]  # `WorkLink.quiet` may have become true
    hold: Callable[[bool], None]  # whether the cluster is on hold
    pause: Callable[[Key, bool], None]  # whether a task is paused
    wakeup: Callable[[work_pb2.LeaseWakeup], None]


@dataclass(frozen=True, slots=True)
class _Handed:
    """A sequence under which a node may claim, and the time when the node was given it."""

    ticket: Ticket
    at_s: float


class WorkLink:
    """The streams of one worker, one after the other. `connected` is set while a node accepts
    one."""

    def __init__(
        self, core: ClientContext, terms: WorkTerms, slots: Slots, listener: Listener
    ) -> None:
        self.connected = asyncio.Event()
        self._core = core
        self._caller = core.caller
        self._discovery = core.caller.discovery
        self._terms = terms
        self._slots = slots
        self._listener = listener
        self._stream: WorkStream | None = None
        self._session: Session | None = None  # of the stream
        self._connection: Connection | None = None  # that it is on
        self._handed: dict[int, _Handed] = {}  # by sequence
        self._unaccounted: list[Ticket] = []  # of streams that have ended
        self._leaving = False  # the node of this stream
        self._left: Connection | None = None
        self._left_until_s = 0.0
        self._stopping = False
        self._recovering = 0
        self._needed = asyncio.Event()  # a stream, for free slots or output
        self._tasks: set[asyncio.Task[None]] = set()

    @property
    def quiet(self) -> bool:
        """True once the link was stopped and no task is on its way any more."""
        at_rest = self._stream is None or self._stream.stopped
        return self._stopping and not self._recovering and at_rest

    async def run(self) -> CoordError:
        """Keep a stream open until there is no sense in it, and return the reason."""
        failures = 0
        while True:
            self.connected.clear()
            try:
                error = await self._attend()
            except CoordError as refused:
                error = refused
            failures = 0 if self.connected.is_set() else failures + 1
            if error is None:
                continue
            if _is_final(error):
                self.connected.clear()
                return error
            self._listener.trouble(error)
            await asyncio.sleep(retry_pause_s(failures))
            if not failures:
                await self._let_renewals_pass()

    async def _let_renewals_pass(self) -> None:
        """Spread the reconnections of a crowded cluster over a few seconds. A worker without a free
        slot renews its leases with calls meanwhile."""
        spread_s = (self._discovery.crowding - 1) * _SPREAD_S
        if spread_s and not (self._slots.has_unstated or self._recovering or self._stopping):
            self._needed.clear()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(random.uniform(spread_s / 3, spread_s)):
                    await self._needed.wait()

    def speak(self) -> None:
        """Look whether there are slots to state."""
        if self._stream is not None:
            self._stream.write_soon()
        else:
            self._needed.set()

    def stop(self) -> None:
        """Ask the node to send no further tasks."""
        self._stopping = True
        if self._stream is not None:
            self._stream.stop()

    def reopen(self) -> None:
        """Replace the stream once its requests are answered. This takes back the stated slots."""
        if self._stream is not None:
            self._leaving = True
            self._stream.stop()
            if self._stream.stopped:
                self._stream.drain()
            else:
                self._start(self._close_unless_stopped(self._stream))

    async def _close_unless_stopped(self, stream: WorkStream) -> None:
        """End a stream whose node does not confirm the stop in time."""
        await asyncio.sleep(_STOP_WITHIN_S)
        if stream is self._stream and not stream.stopped:
            message = f"the node did not stop assigning tasks within {_STOP_WITHIN_S:g} s"
            await stream.close(OutcomeUnknownError(message, "OUTCOME_UNKNOWN", retryable=True))

    async def send(
        self, method: ClientMethod[Req, Rep], request: Req, session: Session, deadline: Deadline
    ) -> Rep:
        """Return the response to a request under a sequence of the session. The request goes over
        the stream. If the stream ends without an answer, a call repeats it. Raises CoordError."""
        stream, connection, failed = self._stream, self._connection, None
        # A busy node can take seconds to accept a new stream, and renewals cannot wait for that.
        is_accepted = self.connected.is_set() and session is self._session
        if stream is not None and stream.usable and is_accepted:
            assert connection is not None
            watch = self._discovery.liveness.begin(connection)
            try:
                limit_s = min(
                    deadline.remaining_s, ATTEMPT_TIMEOUT_S * connection.patience.slowness
                )
                answer = await stream.ask(method.path, request, limit_s)
                return cast(Rep, answer)  # the shape of all these responses
            except CoordError as error:
                failed = error
            finally:
                self._discovery.liveness.end(connection, watch)
        if method.path != HEARTBEAT.path:
            self._needed.set()
        return await self._caller.call(method, request, deadline, after=failed)

    def session_lost(self, session_id: int) -> None:
        """Drop what was claimed under this session: it is gone, and the stream is of no use."""
        stream, session = self._stream, self._session
        if stream is not None and session is not None and session.session_id == session_id:
            gone = SessionExpiredError("the session has ended", "SESSION_NOT_FOUND")
            self._start(stream.close(gone))

    async def close(self) -> None:
        """End at once. The caller of `run` ends that. The client releases in the background what
        was claimed under sequences that are not accounted for."""
        tasks = list(self._tasks)
        for task in tasks:
            task.cancel()
        while self._unaccounted:
            ticket = self._unaccounted.pop()
            self._core.task_cleanup.undo_claim(ticket, self._claim_request(ticket, 1))
        await asyncio.gather(*tasks, return_exceptions=True)

    # ---- one stream

    async def _attend(self) -> CoordError | None:
        """Serve one stream from its opening to its end. Return the reason if it was not meant to
        end."""
        deadline = Deadline(self._core.timeout_ms)
        await self._discovery.ready(deadline.remaining_s)
        session = await self._core.keeper.get(deadline)
        connection = self._pick()
        self._session, self._connection, self._leaving = session, connection, False
        version = self._discovery.access.version
        rpc = await connection.open_stream(PATH, deadline.remaining_s)
        stream = WorkStream(rpc, self._hello(session), self._fill, self._take, self._renew)
        self._stream = stream
        if self._stopping:
            stream.stop()
        try:
            error = await stream.run()
        finally:
            self._stream = None
            await stream.close(_closed())
            self._account_for(session)
        if isinstance(error, UnauthenticatedError) and self._discovery.access.renewed(version):
            return None
        self._note(connection, session, error)
        return error

    def _pick(self) -> Connection:
        """Return the leader, if it is known. A node that has just sent the worker away is taken
        only if there is no other."""
        connection = self._discovery.pick()
        if connection is self._left and clock.now_s() < self._left_until_s:
            return self._discovery.other_than(connection)
        return connection

    def _leave(self, connection: Connection) -> None:
        """Leave a node that stops. That takes it a moment."""
        self._left = connection
        self._left_until_s = clock.now_s() + _AWAY_S
        self._discovery.failed(connection, reachable=True)

    def _hello(self, session: Session) -> work_pb2.WorkerHello:
        terms = self._terms
        held = [
            work_pb2.HeldLease(task_id=task_id, fencing_token=token)
            for task_id, token in islice(self._listener.held(), MAX_HELD)
        ]
        return work_pb2.WorkerHello(
            session_id=session.session_id,
            queues=terms.queues,
            lease_ttl_ms=terms.lease_ttl_ms,
            worker=terms.worker,
            journal_format=JOURNAL_FORMAT,
            held=held,
        )

    def _note(self, connection: Connection, session: Session, error: CoordError | None) -> None:
        if isinstance(error, SessionExpiredError):
            self._core.keeper.lost(session)
        elif error is not None and error.reason == "SHUTTING_DOWN":
            self._leave(connection)
        elif error is not None:
            self._caller.note(connection, error)

    def _fill(self, message: work_pb2.WorkerMessage) -> bool:
        """State the free slots, and hand out sequences for claiming tasks."""
        message.free_slots = self._slots.state()
        session, now_s = self._session, clock.now_s()
        assert session is not None
        while len(self._handed) < SEQUENCES:
            ticket = session.try_begin(patient=True)
            if ticket is None:
                asyncio.get_running_loop().call_later(_RESTOCK_S, self.speak)
                break
            self._handed[ticket.sequence] = _Handed(ticket, now_s)
            message.claim_sequences.append(ticket.sequence)
        return bool(message.free_slots or message.claim_sequences)

    def _renew(self, message: work_pb2.WorkerMessage) -> bool:
        if not self._slots.awaits_tasks():
            return False
        assert self._session is not None
        message.keep_alive = self._session.is_worth_renewing()
        if message.keep_alive and (load := self._core.keeper.load) is not None:
            message.load.CopyFrom(load)
        return True

    def _take(self, message: work_pb2.ServerMessage) -> None:
        stream, session, connection = self._stream, self._session, self._connection
        assert stream is not None
        assert session is not None
        assert connection is not None
        self._discovery.answered(connection)
        if message.welcome:
            self.connected.set()
            self._listener.connected()
        if message.term:
            self._listener.leader(message.term)
        if message.welcome or message.term:
            self._listener.hold(message.on_hold)
        for assignment in message.assignments:
            self._settle(assignment.sequence)
            for task in assignment.claimed.tasks:
                self._slots.fill((task.task_id, task.fencing_token))
                since_s = assignment.since_clock_ms / 1000
                cluster_id = assignment.claimed.header.cluster_id
                self._listener.arrived(task, session.session_id, since_s, cluster_id)
        self._tell_of_leases(message, session)
        for sequence in message.unused:
            self._settle(sequence)
        if message.closing:
            self._leave(connection)
            self._leaving = stream.stopping = True
        if message.stopped:
            self._account_for(session)
            if self._leaving:
                stream.drain()
        elif message.leader_address and not self._leaving:
            self._start(self._find_leader(stream, connection, message.leader_address))
        if len(self._handed) <= _FEW_SEQUENCES or (
            message.assignments and self._slots.has_unstated
        ):
            stream.write_soon()

    def _tell_of_leases(self, message: work_pb2.ServerMessage, session: Session) -> None:
        if message.alive_clock_ms:
            session.alive(message.alive_clock_ms / 1000)
            self._discovery.count_sessions(message.sessions)
        for lost in message.lost:
            self._listener.lost(lost_task(lost))
        for ending in message.ending:
            self._listener.ending(ending_task(ending))
        for one in message.pauses:
            self._listener.pause((one.task_id, one.fencing_token), one.paused)
        for wakeup in message.wakeups:
            self._listener.wakeup(wakeup)

    async def _find_leader(self, stream: WorkStream, connection: Connection, address: str) -> None:
        """Move to the leader, if it can be reached from here."""
        self._discovery.learn(address)
        if self._discovery.crowding == 1 or self._discovery.leader_address != address:
            await self._discovery.look_around()
        if stream is self._stream and self._pick() is not connection:
            self.reopen()

    # ---- sequences

    def _settle(self, sequence: int) -> None:
        handed = self._handed.pop(sequence, None)
        if handed is not None:
            handed.ticket.settle()

    def _account_for(self, session: Session) -> None:
        """Account for sequences when the node claims no more: find out what it has claimed under
        those of which it said nothing."""
        slots = self._slots.take_back()
        handed = [self._handed.pop(sequence) for sequence in sorted(self._handed)]
        if slots and handed and not session.lost.is_set():
            self._recovering += 1
            self._unaccounted += [one.ticket for one in handed]
            self._start(self._recover(session, handed, slots))
            return
        for one in handed:
            one.ticket.settle()
        self._slots.give(slots)
        self._listener.changed()

    async def _recover(self, session: Session, handed: Sequence[_Handed], slots: int) -> None:
        try:
            revoked = await asyncio.gather(*[self._revoke(one.ticket) for one in handed])
            for one, is_revoked in zip(handed, revoked, strict=True):
                # Once all slots are filled, nothing else can have been claimed.
                if slots and not is_revoked:
                    slots -= await self._claim_again(session, one.ticket, one.at_s, slots)
                self._unaccounted.remove(one.ticket)
                one.ticket.settle()
        finally:
            self._recovering -= 1
            self._slots.give(slots)
            self.speak()
            self._listener.changed()

    async def _revoke(self, ticket: Ticket) -> bool:
        return await self._core.task_cleanup.revoke(ticket)

    def _claim_request(self, ticket: Ticket, slots: int) -> pb.ClaimRequest:
        terms = self._terms
        return pb.ClaimRequest(
            header=ticket.header(),
            queues=terms.queues,
            max_tasks=slots,
            lease_ttl_ms=terms.lease_ttl_ms,
            worker=terms.worker,
            journal_format=JOURNAL_FORMAT,
        )

    async def _claim_again(
        self, session: Session, ticket: Ticket, since_s: float, slots: int
    ) -> int:
        """Return how many tasks came under this sequence."""
        request = self._claim_request(ticket, slots)
        reply = await self._core.task_cleanup.repeat(session, CLAIM, request)
        if reply is None:
            return 0  # perhaps forgotten: if it brought tasks, their leases run out
        for task in reply.tasks:
            self._slots.fill_taken((task.task_id, task.fencing_token))
            self._listener.arrived(task, session.session_id, since_s, reply.header.cluster_id)
        return len(reply.tasks)

    def _start(self, work: Coroutine[Any, Any, None]) -> None:
        task = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)


def _is_final(error: CoordError) -> bool:
    """Return whether the error is final: neither another node nor a later time would change it."""
    if isinstance(error, SessionExpiredError):
        return False
    return isinstance(error, ClientClosedError) or (
        isinstance(error, DefiniteError) and not error.retryable
    )


def _closed() -> CoordError:
    return ClientClosedError("the worker has left", "CLIENT_CLOSED")
