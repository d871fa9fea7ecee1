"""The session of the client. It is opened when it is first needed, kept alive by its own task, and
replaced when it is lost.

Every write takes the next sequence of the session, and holds it until its outcome is settled.
`acked_below`, the lowest sequence still held, tells the cluster which replies it may forget. A
sequence that is given up without an answer is settled too. Once the cluster has heard of that, it
refuses a late copy of the request (SEQUENCE_FORGOTTEN), so the request cannot take effect behind
the caller's back.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Callable, Mapping, Sequence
from dataclasses import field
from pathlib import Path
from types import TracebackType
from typing import cast

from coord.client.lost import LostEvent
from coord.client.offers import SET_WORKER, WorkerOffer
from coord.client.shielding import shielded
from coord.client.transport.channel import ClientMethod, Metadata, Rep, Req
from coord.client.transport.compression import Compressor
from coord.client.transport.congestion import StepWrites
from coord.client.transport.errors import (
    BusyError,
    ClientClosedError,
    CoordError,
    DefiniteError,
    PermissionDeniedError,
    SessionExpiredError,
    UnauthenticatedError,
    UnavailableError,
)
from coord.client.transport.read_only import check_may_write
from coord.client.transport.retry import Caller, Deadline, given_up
from coord.common import clock
from coord.common.records import dataclass
from coord.embedded.owners import Owner
from coord.pb import common_pb2
from coord.pb import session_pb2 as pb
from coord.pb.journal_pb2 import WriteJournalRequest

_SERVICE = "/coord.v1.Sessions/"
OPEN_SESSION = ClientMethod(_SERVICE + "Open", pb.OpenSessionRequest, pb.OpenSessionResponse)
KEEP_ALIVE = ClientMethod(_SERVICE + "KeepAlive", pb.KeepAliveRequest, pb.KeepAliveResponse)
CLOSE_SESSION = ClientMethod(_SERVICE + "Close", pb.CloseSessionRequest, pb.CloseSessionResponse)

WINDOW = 2_048  # sequences between the oldest one held and the newest; the cluster keeps 4096
RENEWAL_RESERVE = 512  # further sequences, so that lease renewals never wait for other writes
CLOSE_TIMEOUT_MS = 2_000
TOO_MANY = "this client has too many calls in flight"


@dataclass(frozen=True, slots=True)
class SessionOptions:
    """The settings with which sessions are opened. `kind` is "client" or "worker"; the rest is for
    people and workers."""

    ttl_ms: int = 15_000
    kind: str = "client"
    name: str = ""
    labels: Mapping[str, str] = field(default_factory=dict)
    queues: tuple[str, ...] = ()
    slots: int = 0
    compress: bool = True
    store: Path | None = None  # the embedded store that ends the session if this process dies


class Session:
    """One session. `lost` is set when the cluster says that the session is over. A session is in
    doubt as soon as it may be over: a TTL after the client sent the last sign of life that got an
    answer."""

    def __init__(self, session_id: int, ttl_ms: int, alive_at_s: float) -> None:
        self.session_id = session_id
        self.ttl_ms = ttl_ms
        self.compressor: Compressor | None = None  # unless compression is turned off
        self.lost = asyncio.Event()
        self.alive_until_s = alive_at_s + ttl_ms / 1_000
        self.renewed_at_s = alive_at_s
        self.heartbeats = 0  # in flight; they extend the session too
        self._watchers: set[LostEvent] = set()
        self._next_sequence = 1
        self._held: dict[int, bool] = {}  # sequence -> may be given up when the window is full
        self._room = asyncio.Event()
        self._doubt_timer: asyncio.TimerHandle | None = None
        self.alive(alive_at_s)

    def alive(self, sent_at_s: float) -> None:
        """Note that the cluster has answered a sign of life that was sent at this time. The session
        lives for a TTL from then."""
        if self.lost.is_set() or sent_at_s < self.renewed_at_s:
            return
        self.renewed_at_s = sent_at_s
        if self._doubt_timer is not None:
            self._doubt_timer.cancel()
        for event in tuple(self._watchers):
            if event.told:
                event.set()  # somebody was told that it is in doubt before this came
        self.extend(sent_at_s)
        self._await_doubt()

    def extend(self, sent_at_s: float) -> None:
        """Record a confirmed keep-alive. Unlike `alive`, any thread may call this."""
        self.alive_until_s = max(self.alive_until_s, sent_at_s + self.ttl_ms / 1_000)

    def _await_doubt(self, reached_s: float | None = None) -> None:
        until_s = self.alive_until_s
        if until_s == reached_s:
            self._doubt()
            return
        loop = asyncio.get_running_loop()
        self._doubt_timer = loop.call_later(until_s - clock.now_s(), self._await_doubt, until_s)

    def is_worth_renewing(self) -> bool:
        """Return whether half of the time between two renewals has passed."""
        return clock.now_s() - self.renewed_at_s >= self.ttl_ms / 6_000

    def is_overdue(self) -> bool:
        """Return whether less than a third of the TTL is confirmed, as after an outage."""
        return self.alive_until_s - clock.now_s() < self.ttl_ms / 3_000

    def end(self) -> None:
        if self._doubt_timer is not None:
            self._doubt_timer.cancel()
        self.lost.set()
        self._doubt()
        self._room.set()

    def watch(self, event: LostEvent) -> None:
        """Set `event` when the session is over or in doubt."""
        self._watchers.add(event)
        if self.lost.is_set():
            event.set()

    def unwatch(self, event: LostEvent) -> None:
        self._watchers.discard(event)

    def _doubt(self) -> None:
        for event in tuple(self._watchers):
            event.set()

    async def begin(
        self, deadline: Deadline, *, patient: bool = False, renewal: bool = False
    ) -> Ticket:
        """Take the next sequence. `patient` ones belong to calls that the server may hold for long.
        They give up their claim to a remembered reply when they would hold up everybody else."""
        while (ticket := self.try_begin(patient=patient, renewal=renewal)) is None:
            await self._wait_for_room(deadline)
        return ticket

    def try_begin(self, *, patient: bool = False, renewal: bool = False) -> Ticket | None:
        """Take the next sequence at once, or return None if too many are held."""
        if self._next_sequence - self._lowest() >= WINDOW:
            self._give_up_patient()
            if self._next_sequence - self._lowest() >= WINDOW + (RENEWAL_RESERVE if renewal else 0):
                return None
        sequence = self._next_sequence
        self._next_sequence += 1
        self._held[sequence] = patient
        return Ticket(self, sequence)

    def settle(self, sequence: int) -> None:
        self._held.pop(sequence, None)
        self._room.set()

    def make_patient(self, sequence: int) -> None:
        """Allow a held sequence to be given up when the window is full."""
        if sequence in self._held:
            self._held[sequence] = True

    def acked_below(self) -> int:
        return self._lowest()

    def _lowest(self) -> int:
        return next(iter(self._held), self._next_sequence)

    def _give_up_patient(self) -> None:
        for sequence in [s for s, patient in self._held.items() if patient]:
            del self._held[sequence]

    async def _wait_for_room(self, deadline: Deadline) -> None:
        if self.lost.is_set():
            raise SessionExpiredError("the session has ended", "SESSION_NOT_FOUND")
        self._room.clear()
        try:
            async with asyncio.timeout(deadline.remaining_s):
                await self._room.wait()
        except TimeoutError:
            raise BusyError(TOO_MANY, "BUSY", retryable=True) from None


@dataclass(slots=True)
class Ticket:
    """One sequence of one session. It is held until it is settled, by the end of the `with`
    block."""

    session: Session
    sequence: int

    def header(self) -> common_pb2.RequestHeader:
        return common_pb2.RequestHeader(
            session_id=self.session.session_id,
            sequence=self.sequence,
            acked_below=self._acked_below(),
        )

    def request(
        self, method: ClientMethod[Req, Rep], build: Callable[[common_pb2.RequestHeader], Req]
    ) -> Req:
        """Return a new request under this sequence, with its large values compressed."""
        request, compressor = build(self.header()), self.session.compressor
        if method.compressible is not None and compressor is not None:
            compressor.compress(request, *method.compressible)
        return request

    def metadata(self) -> Metadata:
        """The sequence as call metadata, for services whose messages have no header of this
        project."""
        return (
            ("coord-session", str(self.session.session_id)),
            ("coord-sequence", str(self.sequence)),
            ("coord-acked-below", str(self._acked_below())),
        )

    def _acked_below(self) -> int:
        return min(self.session.acked_below(), self.sequence)

    def settle(self) -> None:
        """Settle the sequence: its outcome is known, or given up."""
        self.session.settle(self.sequence)

    def __enter__(self) -> Ticket:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.settle()


class SessionKeeper:
    """The keeper of the session: it opens the session on demand, keeps it alive, and notices its
    loss."""

    def __init__(self, caller: Caller, options: SessionOptions, timeout_ms: int) -> None:
        self._caller = caller
        self._options = options
        self._timeout_ms = timeout_ms
        self._session: Session | None = None
        self._opening: asyncio.Task[Session] | None = None
        self._keeping: asyncio.Task[None] | None = None
        self._owner = Owner(options.store)
        self._nonce = os.urandom(16)
        self._callbacks: list[Callable[[int], object]] = []
        self._trouble: CoordError | None = None  # why no session is open yet
        self._closed = False
        self._stuck: tuple[str, ...] | None = None  # None = nothing was ever reported
        self._reported: tuple[str, ...] | None = None  # what the cluster has confirmed of that
        self._report_due = asyncio.Event()
        self.load: pb.WorkerLoad | None = None  # sent with every renewal
        self.offer: WorkerOffer | None = None  # declared anew with every session

    @property
    def current(self) -> Session | None:
        """The session that is open, if there is one."""
        return self._session

    @property
    def session_id(self) -> int:
        """The id of the open session; 0 = none is open."""
        return self._session.session_id if self._session is not None else 0

    def on_lost(self, callback: Callable[[int], object]) -> Callable[[], None]:
        self._callbacks.append(callback)

        def remove() -> None:
            with contextlib.suppress(ValueError):
                self._callbacks.remove(callback)

        return remove

    async def get(self, deadline: Deadline) -> Session:
        """Return the live session. It is opened if there is none."""
        check_may_write()
        if self._closed:
            raise ClientClosedError("the client is closed", "CLIENT_CLOSED")
        if self._session is not None:
            return self._session
        if self._opening is None or self._opening.done():
            self._opening = asyncio.get_running_loop().create_task(self._open())
        try:
            async with asyncio.timeout(deadline.remaining_s):
                return await shielded(self._opening)
        except asyncio.CancelledError:
            if self._closed and self._opening.cancelled() and not _is_cancelled():
                raise ClientClosedError("the client is closed", "CLIENT_CLOSED") from None
            raise
        except TimeoutError:
            raise self._not_opened(deadline) from None

    def _not_opened(self, deadline: Deadline) -> CoordError:
        """Return a definite error: nothing that needs the session was sent, whatever became of
        opening it."""
        trouble = self._trouble
        message = f"could not open a session within {deadline.timeout_ms} ms"
        # An unreachable node is not the cause if the leader responds.
        is_slow = trouble is None or trouble.reason in ("DEADLINE_EXCEEDED", "UNREACHABLE")
        if is_slow and self._caller.discovery.leader_responded(deadline.timeout_ms / 1_000):
            return UnavailableError(f"{message}: the leader is busy", "DEADLINE", retryable=True)
        if isinstance(trouble, DefiniteError):
            return given_up(trouble, deadline)
        message += f": {trouble}" if trouble is not None else ""
        return UnavailableError(message, "UNREACHABLE", retryable=True)

    def _note_trouble(self, error: CoordError) -> None:
        self._trouble = error

    def lost(self, session: Session) -> None:
        """Note that the cluster says that this session is over."""
        if session is not self._session:
            return
        self._session = None
        session.end()
        if self._keeping is not None and self._keeping is not asyncio.current_task():
            self._keeping.cancel()
        self._keeping = None
        loop = asyncio.get_running_loop()
        for callback in tuple(self._callbacks):
            loop.call_soon(callback, session.session_id)

    async def close(self, *, end_session: bool = True) -> None:
        self._closed = True
        for task in (self._opening, self._keeping):
            if task is not None:
                task.cancel()
                await asyncio.wait({task})
        session, self._session = self._session, None
        if session is not None:
            session.end()
        if session is not None and end_session:
            request = pb.CloseSessionRequest(session_id=session.session_id)
            with contextlib.suppress(CoordError):  # then it ends by itself, a TTL from now
                timeout_ms = min(self._timeout_ms, CLOSE_TIMEOUT_MS)
                await self._caller.call(CLOSE_SESSION, request, Deadline(timeout_ms), last=True)
        self._owner.close()

    async def _open(self) -> Session:
        """Open a session. The nonce makes every repeat open the same one. A new nonce is drawn only
        after a success, so that an attempt of unknown outcome leaves nothing behind."""
        options = self._options
        request = pb.OpenSessionRequest(
            ttl_ms=options.ttl_ms,
            nonce=self._owner.mark() + self._nonce,
            kind=options.kind,
            name=options.name,
            labels=dict(options.labels),
            queues=options.queues,
            slots=options.slots,
        )
        sent_at_s = clock.now_s()
        self._trouble = None
        reply = await self._caller.call(
            OPEN_SESSION, request, Deadline(self._timeout_ms), on_failure=self._note_trouble
        )
        self._nonce = os.urandom(16)
        session = Session(reply.session_id, reply.ttl_ms or options.ttl_ms, sent_at_s)
        if options.compress:
            session.compressor = Compressor()
        if self.offer is not None:
            await self._declare(session, self.offer)
        self._session = session
        self._keeping = asyncio.get_running_loop().create_task(self._keep_alive(session))
        return session

    async def _declare(self, session: Session, offer: WorkerOffer) -> None:
        """Declare the offer before anything can be claimed under the session. If nobody answers,
        the session is not used, and ends by itself. If the cluster now refuses the offer, the
        session goes without one, so that the client's other calls still work."""
        deadline = Deadline(self._timeout_ms)
        try:
            with await session.begin(deadline) as ticket:
                await self._caller.call(SET_WORKER, offer.request(ticket.header()), deadline)
        except CoordError as error:
            if error.retryable or not isinstance(error, DefiniteError):
                session.end()
                raise

    def logged(self, session: Session, sent_at_s: float) -> None:
        """Count a logged request as a keep-alive, unless keep-alives have a load to report."""
        if self.load is None and sent_at_s - session.renewed_at_s >= session.ttl_ms / 10_000:
            session.alive(sent_at_s)

    async def confirm(self, session: Session, deadline: Deadline) -> None:
        """Renew the session with one keep-alive."""
        sent_at_s = clock.now_s()
        try:
            await self._caller.call(KEEP_ALIVE, self._sign_of_life(session), deadline)
        except SessionExpiredError:
            self.lost(session)
            raise
        session.alive(sent_at_s)

    def report_stuck(self, task_ids: Sequence[str]) -> None:
        """Send a sign of life now, and tell with it which tasks keep slots."""
        self._stuck = tuple(task_ids)
        self._report_due.set()

    async def _wait_to_report(self, session: Session, period_s: float) -> None:
        """Wait for a period, or until there is news. Renewals by other requests prolong the wait,
        unless the cluster has yet to hear which tasks are stuck."""
        while period_s > 0 and not self._report_due.is_set():
            renewed_at_s = session.renewed_at_s
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(period_s):
                    await self._report_due.wait()
            if self._stuck != self._reported:
                break
            third_s = session.ttl_ms / 3_000
            period_s = session.renewed_at_s + third_s - clock.now_s()
            if session.heartbeats and self.load is None and -third_s < period_s < third_s / 5:
                period_s = third_s / 5
            elif session.renewed_at_s == renewed_at_s:
                break
        self._report_due.clear()

    def _sign_of_life(self, session: Session) -> pb.KeepAliveRequest:
        report = None if self._stuck is None else pb.SlotReport(stuck_task_ids=self._stuck)
        return pb.KeepAliveRequest(session_id=session.session_id, report=report, load=self.load)

    async def _keep_alive(self, session: Session) -> None:
        # On a busy cluster, opening the session may have used up much of its TTL.
        period_s = session.renewed_at_s + session.ttl_ms / 3_000 - clock.now_s()
        self._reported = None
        if self._stuck:
            self._report_due.set()
        while not session.lost.is_set():
            await self._wait_to_report(session, period_s)
            stuck = self._stuck
            try:
                await self.confirm(session, Deadline(max(session.ttl_ms, 1_000)))
            except SessionExpiredError:
                return
            except UnauthenticatedError, PermissionDeniedError:
                period_s = session.ttl_ms / 3_000  # somebody may give this client its rights again
                continue
            except CoordError:
                period_s = 0.05  # out of reach for a whole TTL; the session may still be there
                continue
            self._reported = stuck
            # The TTL counts from the request, so a late answer leaves less time until the next.
            third_s = session.ttl_ms / 3_000
            period_s = min(third_s, session.alive_until_s - third_s - clock.now_s())


class Writer:
    """The writer: it makes writes under the next sequence of the session. Without sessions, writes
    are not deduplicated, so they are not repeated once their outcome is unknown."""

    def __init__(self, caller: Caller, keeper: SessionKeeper, *, use_session: bool = True) -> None:
        self.step_writes = StepWrites()
        self._caller = caller
        self._keeper = keeper
        self._use_session = use_session

    async def write(
        self,
        method: ClientMethod[Req, Rep],
        build: Callable[[common_pb2.RequestHeader], Req],
        deadline: Deadline,
        *,
        wait_ms: int = 0,
    ) -> Rep:
        """Make a write that belongs to no particular session. If the session turns out to be over
        before the write could happen, it is made under a new one."""
        if not self._use_session:
            request = build(common_pb2.RequestHeader())
            return await self._caller.call(
                method, request, deadline, repeatable=False, wait_ms=wait_ms
            )
        while True:
            session = await self._keeper.get(deadline)
            try:
                return await self.write_in(session, method, build, deadline, wait_ms=wait_ms)
            except SessionExpiredError:
                continue

    async def write_in(
        self,
        session: Session,
        method: ClientMethod[Req, Rep],
        build: Callable[[common_pb2.RequestHeader], Req],
        deadline: Deadline,
        *,
        wait_ms: int = 0,
    ) -> Rep:
        """Make a write that is tied to this session. Raises SessionExpiredError when the session is
        over."""
        try:
            with await session.begin(deadline, patient=wait_ms > 0) as ticket:
                request, sent_at_s = ticket.request(method, build), clock.now_s()
                if not method.renews:  # only journal writes do
                    return await self._caller.call(method, request, deadline, wait_ms=wait_ms)
                with self.step_writes.timed(cast(WriteJournalRequest, request)):
                    reply = await self._caller.call(method, request, deadline)
                self._keeper.logged(session, sent_at_s)
                return reply
        except SessionExpiredError:
            self._keeper.lost(session)
            raise

    async def write_with_metadata(
        self, method: ClientMethod[Req, Rep], request: Req, deadline: Deadline
    ) -> Rep:
        """Do the same as `write` for a service whose messages carry no header. The sequence travels
        as call metadata."""
        if not self._use_session:
            return await self._caller.call(method, request, deadline, repeatable=False)
        while True:
            session = await self._keeper.get(deadline)
            try:
                with await session.begin(deadline) as ticket:
                    return await self._caller.call(
                        method, request, deadline, metadata=ticket.metadata()
                    )
            except SessionExpiredError:
                self._keeper.lost(session)


def _is_cancelled() -> bool:
    """Return whether somebody has cancelled the current task itself."""
    task = asyncio.current_task()
    return task is not None and task.cancelling() > 0
