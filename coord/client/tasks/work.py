"""A worker's stream to the cluster. It delivers tasks while slots are free, sends results back, and
reports lost tasks immediately. Each task takes one round trip.

A slot is occupied from a task's arrival until its result is sent (`coord.client.tasks.slots`). No
task is lost or completed twice when nodes or connections fail (`coord.client.tasks.work_link`).
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Sequence
from types import TracebackType
from typing import Any, Final

from coord.client.context import ClientContext
from coord.client.durations import Duration, to_ms
from coord.client.journal_types import JournalEntry
from coord.client.session import Session
from coord.client.tasks.admission import Admission
from coord.client.tasks.claims import claimed_task
from coord.client.tasks.convert import journal_entry
from coord.client.tasks.emitting import Emitter
from coord.client.tasks.held import SUSPEND, HeldTasks
from coord.client.tasks.loading import loaded
from coord.client.tasks.methods import EMIT, HEARTBEAT
from coord.client.tasks.slots import Key, Slots
from coord.client.tasks.work_link import Listener, WorkLink, WorkTerms
from coord.client.transport.channel import ClientMethod, Rep, Req
from coord.client.transport.errors import ClientClosedError, CoordError, SessionExpiredError
from coord.client.transport.retry import Deadline
from coord.client.types import ClaimedTask, EndingTask, LostTask, TaskHandle, TaskState
from coord.common import clock
from coord.pb import common_pb2, wait_pb2, work_pb2
from coord.pb import task_pb2 as pb
from coord.pb.output_pb2 import EmitItem, EmitRequest

MAX_SLOTS: Final = 10_000
_STOP_TIMEOUT_S: Final = 2.0

_OnWakeup = Callable[[bool, JournalEntry | None], object]  # see coord.v1.LeaseWakeup


class Work(HeldTasks):
    """A stream of claimed tasks, returned by `Tasks.work`. Iterate over it to receive tasks, and
    complete, fail or release them through it to free their slots.

    `on_lost` is called for each received task whose lease is lost. `on_ending` is called for each
    task that will be revoked after a grace period because its workflow is stopping. `on_trouble` is
    called with the reason when the connection drops; the stream reconnects automatically.
    `on_connected` is called when a node accepts the worker. `on_hold` is called with True when the
    cluster is on hold after a restore, and with False when it is resumed. `on_pause` is called
    with a task and True when it or an ancestor is paused, and with False when that pause ends.
    """

    def __init__(
        self,
        core: ClientContext,
        terms: WorkTerms,
        on_lost: Callable[[LostTask], object] | None = None,
        on_ending: Callable[[EndingTask], object] | None = None,
        on_trouble: Callable[[CoordError], object] | None = None,
        on_connected: Callable[[], object] | None = None,
        on_hold: Callable[[bool], object] | None = None,
        on_pause: Callable[[TaskHandle, bool], object] | None = None,
    ) -> None:
        super().__init__(core, self._ask)
        self._on_lost = on_lost
        self._on_ending = on_ending
        self._on_trouble = on_trouble
        self._on_connected = on_connected
        self._on_hold = on_hold
        self._on_pause = on_pause
        self._pauses: dict[Key, bool] = {}  # not reported yet
        self._on_wakeup: dict[Key, _OnWakeup] = {}
        self._is_on_hold = False
        self._slots = Slots(terms.slots)
        told = Listener(
            lambda: self._leases,
            self._arrive,
            self._lose,
            self._warn,
            self._in_trouble,
            self._in_contact,
            self._know_leader,
            self._changed,
            self._know_hold,
            self._know_pause,
            self._wake_up,
        )
        self._link = WorkLink(core, terms, self._slots, told)
        self._admission = Admission(
            core.writer.step_writes, self._slots, self._link.reopen, self._link.speak
        )
        self._leases: dict[Key, int] = {}  # the session under which each task is held
        self._emitter = Emitter(lambda: self._leases, self._send_output)
        self._arrived: dict[Key, ClaimedTask] = {}  # and not taken yet
        self._loading: dict[Key, tuple[ClaimedTask, asyncio.Task[None]]] = {}  # large values
        self._endings: dict[Key, EndingTask] = {}  # of those that have arrived
        self._takers: dict[asyncio.Future[None], None] = {}  # wait for a task, in order
        self._news = asyncio.Event()
        self._error: Exception | None = None
        self._runner: asyncio.Task[None] | None = None
        self._unsubscribe: Callable[[], None] | None = None

    @property
    def in_use(self) -> int:
        """The number of occupied slots."""
        return self._slots.in_use

    async def connected(self) -> None:
        """Wait until a node accepts this worker. Raises an error if that becomes impossible."""
        waiting = asyncio.ensure_future(self._link.connected.wait())
        assert self._runner is not None
        try:
            await asyncio.wait({waiting, self._runner}, return_when=asyncio.FIRST_COMPLETED)
        finally:
            waiting.cancel()
        if self._error is not None:
            raise self._error

    def __aiter__(self) -> AsyncIterator[ClaimedTask]:
        return self

    async def __anext__(self) -> ClaimedTask:
        """Return the next task, or end the iteration after `stop`. Raises an error if the stream
        cannot continue, because the cluster rejects its settings or the client is closed."""
        while not self._arrived:
            if self._error is not None:
                raise self._error
            if self._link.quiet:
                raise StopAsyncIteration
            await self._next_arrival()
        key = next(iter(self._arrived))
        if (ending := self._endings.pop(key, None)) is not None:
            # The caller has to know the task first.
            asyncio.get_running_loop().call_soon(self._warn, ending)
        if key in self._pauses:
            asyncio.get_running_loop().call_soon(self._report_pause, key)
        return self._arrived.pop(key)

    async def _next_arrival(self) -> None:
        """Wait for the next task. Several callers may iterate at the same time: a task that arrives
        wakes one of them."""
        turn: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._takers[turn] = None
        try:
            await turn
        except asyncio.CancelledError:
            if turn in self._takers:
                del self._takers[turn]
            else:  # this caller was woken: the task is for another one
                self._wake_taker()
            raise

    def _wake_taker(self) -> None:
        while self._takers:
            turn = next(iter(self._takers))
            del self._takers[turn]
            if not turn.done():
                turn.set_result(None)
                return

    async def stop(self) -> None:
        """Stop requesting tasks, and return once none are in transit. The iteration ends after the
        tasks that have already arrived. Results are still sent, and lost tasks still reported."""
        self._link.stop()
        self._changed()
        while not self._link.quiet and self._error is None:
            await self._next_news()
        if unloaded := self._stop_loading():
            await self._give_back(unloaded)

    def emit(self, task: ClaimedTask | TaskHandle, chunk: Any, *, number: int = 0) -> None:
        """Append a chunk to a claimed task's output, for readers of `Tasks.stream`. A chunk is
        text, bytes or a JSON value of at most 64 KiB.

        The call is thread-safe and returns immediately. Chunks for a lost task are dropped. Pass
        `number`, starting at 1, to number an attempt's chunks yourself. Raises TypeError or
        ValueError if the chunk cannot be encoded or is too large.
        """
        self._emitter.emit((task.task_id, task.fencing_token), chunk, number)

    async def suspend(
        self,
        task: ClaimedTask | TaskHandle,
        key: str,
        signals: Sequence[str] = (),
        *,
        wait_ms: Duration | None = None,
        keep_concurrency: bool = False,
        journal_length: int | None = None,
        timeout_ms: Duration | None = None,
    ) -> JournalEntry | None:
        """Send any pending output, then suspend the task. See `Tasks.suspend`."""
        deadline = self._core.deadline(timeout_ms)
        await self._emitter.flush({(task.task_id, task.fencing_token)}, deadline.remaining_s / 2)
        return await super().suspend(
            task,
            key,
            signals,
            wait_ms=to_ms(wait_ms),
            keep_concurrency=keep_concurrency,
            journal_length=journal_length,
            timeout_ms=timeout_ms,
        )

    async def _suspend_or_keep(
        self, task: ClaimedTask, *, on_wakeup: _OnWakeup | None, **request: Any
    ) -> tuple[JournalEntry | None, wait_pb2.SuspendResponse]:
        """Send a SuspendRequest with `keep_alive` or, without `on_wakeup`, with `suspend_now`.
        Return the end of the wait, and the whole response."""
        key = task.task_id, task.fencing_token
        await self._emitter.flush({key}, self._core.deadline(None).remaining_s / 2)
        if on_wakeup is not None and key in self._leases:
            self._on_wakeup[key] = on_wakeup

        def build(header: common_pb2.RequestHeader) -> wait_pb2.SuspendRequest:
            return wait_pb2.SuspendRequest(
                header=header,
                task_id=task.task_id,
                fencing_token=task.fencing_token,
                keep_alive=on_wakeup is not None,
                suspend_now=on_wakeup is None,
                **request,
            )

        reply = await self._core.write(SUSPEND, build, None)
        ended = journal_entry(reply.ended) if reply.HasField("ended") else None
        return ended, reply

    @property
    def _spare_slots(self) -> int:
        """This is negative while more tasks are active than there are slots."""
        return self._slots.total - self._slots.active

    def keep_slot(self, task: ClaimedTask | TaskHandle) -> None:
        """Keep a task's slot occupied after its result is sent, until `free_slot` is called."""
        self._slots.keep((task.task_id, task.fencing_token))

    def lend_slot(self, task: ClaimedTask | TaskHandle, lent: bool = True) -> None:
        """Let another task use this task's slot while it waits. Pass `lent=False` to reclaim the
        slot; if it is occupied, the next slot that becomes free is not refilled."""
        key = (task.task_id, task.fencing_token)
        if lent:
            self._slots.lend(key)
            self._link.speak()
        else:
            self._slots.reclaim(key)

    def _resize(self, slots: int) -> None:
        """Change the number of slots. Tasks that are held or in transit are not affected."""
        if self._slots.resize(slots):
            self._link.reopen()
        self._link.speak()

    def free_slot(self, task: ClaimedTask | TaskHandle) -> None:
        """Free the slot of a task that is lost or already settled. The stream stops tracking the
        task."""
        key = (task.task_id, task.fencing_token)
        self._forget(key)
        if self._slots.leave(key):
            self._link.speak()

    async def __aenter__(self) -> Work:
        self._core.check_usable()
        self._unsubscribe = self._core.keeper.on_lost(self._session_lost)
        self._admission.start()
        self._runner = asyncio.get_running_loop().create_task(self._run())
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        """Stop claiming tasks, and requeue those that arrived but were not consumed."""
        try:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_STOP_TIMEOUT_S):
                    await self.stop()
            await self._give_back(self._take_unconsumed())
        finally:
            await self._close()

    async def _close(self) -> None:
        """End at once. The client calls this too."""
        self._admission.stop()
        if self._unsubscribe is not None:
            self._unsubscribe()
        if self._error is None:
            self._error = ClientClosedError("the worker has left", "CLIENT_CLOSED")
        try:
            if self._runner is not None:
                self._runner.cancel()
                await asyncio.gather(self._runner, return_exceptions=True)
            await self._link.close()
        finally:
            self._core.task_cleanup.release_tasks(self._take_unconsumed())
        await self._emitter.close()
        await super()._close()
        self._changed()

    def _take_unconsumed(self) -> list[ClaimedTask]:
        """Remove and return the tasks that have arrived but were never passed to a caller."""
        arrived, self._arrived = self._arrived, {}
        return [*arrived.values(), *self._stop_loading()]

    async def _run(self) -> None:
        try:
            self._error = await self._link.run()
        except Exception as error:
            self._error = error
        self._changed()

    async def _next_news(self) -> None:
        self._news.clear()
        await self._news.wait()

    # ---- results

    async def _ask(
        self,
        method: ClientMethod[Req, Rep],
        build: Callable[[common_pb2.RequestHeader], Req],
        deadline: Deadline,
    ) -> Rep:
        """Make a write of this worker; see `Writer.write`."""
        while True:
            session = await self._core.keeper.get(deadline)
            try:
                return await self._ask_in(session, method, build, deadline)
            except SessionExpiredError:
                self._core.keeper.lost(session)

    async def _ask_in(
        self,
        session: Session,
        method: ClientMethod[Req, Rep],
        build: Callable[[common_pb2.RequestHeader], Req],
        deadline: Deadline,
    ) -> Rep:
        is_renewal = method.path == HEARTBEAT.path
        with await session.begin(deadline, renewal=is_renewal) as ticket:
            request: Any = ticket.request(method, build)
            if is_renewal:
                keys: set[Key] = set()
            else:
                keys = {(item.task_id, item.fencing_token) for item in request.items}
                await self._emitter.flush(keys, deadline.remaining_s / 2)
            leaving = self._slots.settle(keys)
            sent_at_s = clock.now_s()
            session.heartbeats += is_renewal
            try:
                reply = await self._link.send(method, request, session, deadline)
            finally:
                session.heartbeats -= is_renewal
                self._slots.settled(leaving)
                if leaving.late:
                    self._link.speak()
            if is_renewal:
                self._core.keeper.logged(session, sent_at_s)
            for key in keys:
                self._forget(key)
            return reply

    async def _send_output(self, items: Sequence[EmitItem], term: int) -> Sequence[pb.ItemResult]:
        deadline = self._core.deadline(None)
        session = await self._core.keeper.get(deadline)
        with await session.begin(deadline) as ticket:
            request = EmitRequest(header=ticket.header(), items=items, term=term)
            return (await self._link.send(EMIT, request, session, deadline)).results

    def _forget(self, key: Key) -> bool:
        """Forget a task that is not held any more. Return False if it was forgotten already."""
        self._pauses.pop(key, None)
        if key in self._on_wakeup:
            del self._on_wakeup[key]
        self._emitter.forget(key)
        return self._leases.pop(key, None) is not None

    # ---- news from the link

    def _arrive(
        self, task: pb.ClaimedTask, session_id: int, since_s: float, cluster_id: str
    ) -> None:
        key = (task.task_id, task.fencing_token)
        self._leases[key] = session_id
        claim = claimed_task(task, session_id, since_s, cluster_id)
        if task.has_pointers:
            self._loading[key] = claim, asyncio.ensure_future(self._load(key, claim))
            return
        self._arrived[key] = claim
        self._wake_taker()

    async def _load(self, key: Key, claim: ClaimedTask) -> None:
        whole = await loaded(self._core, self, [claim])
        del self._loading[key]
        if whole:
            self._arrived[key] = whole[0]
            self._wake_taker()
        else:
            self._endings.pop(key, None)
            self.free_slot(claim)

    def _stop_loading(self) -> list[ClaimedTask]:
        """Cancel the downloads of large values, and return their tasks."""
        loading, self._loading = self._loading, {}
        for _, download in loading.values():
            download.cancel()
        return [claim for claim, _ in loading.values()]

    def _lose(self, lost: LostTask) -> None:
        key = (lost.task_id, lost.fencing_token)
        if not self._forget(key):
            return
        self._endings.pop(key, None)
        loading = self._loading.pop(key, None)
        if loading is not None:
            loading[1].cancel()
        if loading is not None or self._arrived.pop(key, None) is not None:
            self.free_slot(TaskHandle(*key))  # nobody has seen this task yet
        elif self._on_lost is not None:
            self._on_lost(lost)

    def _warn(self, ending: EndingTask) -> None:
        key = (ending.task_id, ending.fencing_token)
        if key in self._arrived or key in self._loading:
            self._endings[key] = ending
        elif key in self._leases and self._on_ending is not None:
            self._on_ending(ending)

    def _know_pause(self, key: Key, paused: bool) -> None:
        if key in self._leases:
            self._pauses[key] = paused
        if key not in self._arrived and key not in self._loading:
            self._report_pause(key)

    def _wake_up(self, wakeup: work_pb2.LeaseWakeup) -> None:
        if (on_wakeup := self._on_wakeup.get((wakeup.task_id, wakeup.fencing_token))) is not None:
            signal = journal_entry(wakeup.signal) if wakeup.HasField("signal") else None
            on_wakeup(wakeup.must_suspend, signal)

    def _report_pause(self, key: Key) -> None:
        if key in self._pauses and self._on_pause is not None:
            self._on_pause(TaskHandle(*key), self._pauses.pop(key))

    def _in_trouble(self, error: CoordError) -> None:
        if self._on_trouble is not None:
            self._on_trouble(error)

    def _in_contact(self) -> None:
        if self._on_connected is not None:
            self._on_connected()

    def _know_hold(self, is_on_hold: bool) -> None:
        was_on_hold, self._is_on_hold = self._is_on_hold, is_on_hold
        if is_on_hold != was_on_hold and self._on_hold is not None:
            self._on_hold(is_on_hold)

    def _know_leader(self, term: int) -> None:
        self._emitter.leader(term)

    def _changed(self) -> None:
        """Wake everybody who waits, to look again."""
        self._news.set()
        for _ in range(len(self._takers)):
            self._wake_taker()

    def _session_lost(self, session_id: int) -> None:
        self._link.session_lost(session_id)
        for key in [key for key, under in self._leases.items() if under == session_id]:
            self._lose(LostTask(*key, TaskState.UNKNOWN, "the session has ended"))
