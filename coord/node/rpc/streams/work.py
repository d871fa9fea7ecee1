"""The streams of workers: tasks are sent as slots become free, and results come back.

Every request on such a stream is served like a call of the Tasks service: it is checked, forwarded
to the leader, and deduplicated by its session and sequence. Claims are made here on behalf of the
worker, within the credit that it has granted (`coord.node.rpc.streams.credit`), and wait at the
leader for tasks. They wait only while the worker has been heard from recently: a worker that is cut
off receives nothing. A claim that returns empty is repeated under its sequence. The worker's own
clock is echoed, so that it can tell when its leases began.

The worker is notified of a lost lease when the loss is applied on this node. If a claim can no
longer be made here, its error ends the stream. The worker then repeats its unanswered requests
under their old sequences.

When the node shuts down, waiting claims end, everything else is answered, and the worker leaves.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Iterable
from typing import Any, Final

from coord.common import clock
from coord.common.request_defaults import fill_defaults
from coord.core.base.access import Need, Thing, Verb
from coord.core.base.context import Caller
from coord.core.base.refusal import Reason, session_not_found
from coord.core.base.request import Event, EventKind
from coord.core.cluster.hold import HoldEvent
from coord.core.domains import validate
from coord.core.state import State
from coord.core.tasks.commands.claim import ClaimTasks
from coord.core.waits.queries import ending_signal
from coord.node.codec import wire
from coord.node.codec.tasks.journal_entries import entry_message
from coord.node.rpc.dispatcher import Dispatcher
from coord.node.rpc.needs import queue_of
from coord.node.rpc.services.context import Backend
from coord.node.rpc.status import failure_message, refusal
from coord.node.rpc.streams.credit import Credit, CreditError
from coord.node.rpc.streams.protocol import Stream, StreamHandle, StreamService
from coord.node.runtime import errors
from coord.node.runtime.errors import CallError, ServiceReason
from coord.node.runtime.gc import wait_for_futures
from coord.node.runtime.lease_watch import Ending, LeaseWatch, Lost, Pause, Wakeup
from coord.node.runtime.parts import Leadership
from coord.pb import session_pb2
from coord.pb import task_pb2 as tasks
from coord.pb import work_pb2 as pb

PATH: Final = "/coord.v1.Work/Work"
MAX_HELD: Final = 4_096  # leases in a hello
MAX_WATCHED: Final = 16_384  # leases that one stream watches
MAX_OPEN_REQUESTS: Final = 64

_BUSY_PAUSE_S: Final = 0.1
_TASKS: Final = "/coord.v1.Tasks/"
# In the order in which requests of one message begin.
_REQUESTS: Final = {
    "emit": "/coord.v1.Output/Emit",
    "complete": f"{_TASKS}Complete",
    "fail": f"{_TASKS}Fail",
    "release": f"{_TASKS}Release",
    "heartbeat": f"{_TASKS}Heartbeat",
}
_ENDS_LEASES: Final = frozenset({"complete", "fail", "release"})
_RENEWAL: Final = 0  # in place of a sequence: renewals of the session have none
_NEEDS: Final = (Need(Verb.WORK, Thing.QUEUE, queue_of),)  # to hear of a lease
_ANSWERS: Final = pb.ServerMessage.ANSWERS_FIELD_NUMBER
_RESULTS: Final = pb.WorkAnswer.RESULTS_FIELD_NUMBER
_ASSIGNMENTS: Final = pb.ServerMessage.ASSIGNMENTS_FIELD_NUMBER
_CLAIMED: Final = pb.Assignment.CLAIMED_FIELD_NUMBER


class WorkStreams(StreamService["_WorkerStream"]):
    """The streams of the workers that are connected to this node. Their requests go to
    `dispatcher`, which serves them wherever the leader is."""

    path = PATH
    message = pb.WorkerMessage

    def __init__(self, backend: Backend, dispatcher: Dispatcher) -> None:
        super().__init__()
        self.dispatcher = dispatcher
        self.rules = backend.rules
        self.claim = dispatcher.method(f"{_TASKS}Claim")
        self.keep_alive = dispatcher.method("/coord.v1.Sessions/KeepAlive")
        self.requests = {kind: dispatcher.method(path) for kind, path in _REQUESTS.items()}
        self.leases = LeaseWatch(lambda: backend.state)
        self.max_message_bytes = dispatcher.max_message_bytes
        self._leadership = backend.leadership
        self._backend = backend
        self._node_id = backend.node_id
        self._by_session: dict[int, set[_WorkerStream]] = {}

    def open(self, handle: StreamHandle) -> _WorkerStream:
        """See `StreamService.open`."""
        return _WorkerStream(self, handle)

    def on_applied(self, events: Iterable[Event]) -> None:
        """Notify the workers whose leases or sessions have ended."""
        if not self.streams:
            return
        self.leases.dispatch(events)
        for event in events:
            if event.kind is EventKind.SESSION_ENDED:
                for stream in tuple(self._by_session.get(event.token, ())):
                    stream.session_ended(event.token)
            elif event.kind is HoldEvent.LIFTED:
                self.on_leader_change(self._leadership)

    def on_restored(self) -> None:
        """Notify the workers whose leases are over."""
        self.leases.look_everywhere()

    def on_leader_change(self, leadership: Leadership) -> None:
        """Tell the workers the leader's address, because a detour over a follower costs time, and
        its term, because its memory is empty."""
        if leadership.leader_id is not None:
            for stream in self.streams:
                stream.say_leader()

    def works_in(self, session_id: int, stream: _WorkerStream) -> None:
        """Register the session of a worker that has said hello, so that it is notified when the
        session ends."""
        self._by_session.setdefault(session_id, set()).add(stream)

    def forget(self, session_id: int, stream: _WorkerStream) -> None:
        """Remove a stream that is over."""
        streams = self._by_session.get(session_id)
        if streams is not None:
            streams.discard(stream)
            if not streams:
                del self._by_session[session_id]

    @property
    def state(self) -> State:
        return self._backend.state

    @property
    def is_leader(self) -> bool:
        return self._leadership.leader_id == self._node_id

    def count_sessions(self) -> int:
        """Return the number of open sessions in the cluster."""
        return len(self._backend.state.sessions)

    def leader(self, *, welcome: bool = False) -> pb.ServerMessage:
        """Return a message that names the leader, if it is known: its term, and its address if that
        is another node."""
        leadership = self._leadership
        here = leadership.leader_id == self._node_id
        return pb.ServerMessage(
            welcome=welcome,
            leader_address="" if here else leadership.leader_address(),
            term=0 if leadership.leader_id is None else leadership.term,
            on_hold=self._backend.state.ctx.on_hold,
        )


class _Wait:
    """The `Call.prolong` of a claim. At `empty_at` it had brought nothing, so its leases begin
    later."""

    def __init__(self, asked_at: float, left_ms: Callable[[], int]) -> None:
        self.empty_at = asked_at
        self._left_ms = left_ms

    def __call__(self, now: float) -> int:
        self.empty_at = now
        return self._left_ms()


class _WorkerStream(Stream):
    def __init__(self, streams: WorkStreams, handle: StreamHandle) -> None:
        self._streams = streams
        self._handle = handle
        self._loop = asyncio.get_running_loop()
        self._call = streams.dispatcher.call(b"", handle.context)
        self._call.path = PATH
        self._namespace = self._call.namespace
        self._hello: pb.WorkerHello | None = None
        self._clock = (0, self._loop.time())  # the worker's clock, and when it arrived
        self._heard = asyncio.Event()
        self._credit = Credit()
        self._claims: dict[int, asyncio.Task[None]] = {}  # by sequence
        self._doubtful: set[int] = set()  # interrupted claims that may have succeeded
        self._requests: dict[int, asyncio.Task[None]] = {}  # by sequence
        self._held: dict[tuple[str, int], None] = {}  # watched leases, the oldest first
        self._stopping = self._stopped = False

    @property
    def session_id(self) -> int:
        """The session id from the hello, or 0 before it."""
        return 0 if self._hello is None else self._hello.session_id

    async def finish(self) -> None:
        """See `Stream.finish`."""
        self.stop()
        while work := [*self._claims.values(), *self._requests.values()]:
            await wait_for_futures(work)

    def leave(self) -> None:
        """See `Stream.leave`."""
        self._put(pb.ServerMessage(closing=True))
        self.stop()

    def stop(self) -> None:
        """Stop claiming. A waiting claim is repeated once without waiting, because it may already
        have brought tasks."""
        if self._stopping:
            return
        self._stopping = True
        for task in self._claims.values():
            # A task that is cancelled before its first step never runs, so it could not report its
            # end. Every one has started by the next turn of the loop.
            self._loop.call_soon(task.cancel)
        self._say_stopped()

    def say_leader(self) -> None:
        """Tell the worker who leads. Before the welcome this does nothing."""
        if self._hello is not None:
            self._put(self._streams.leader())

    def session_ended(self, session_id: int) -> None:
        """End the stream, because nothing can be claimed under its session any more."""
        if self._hello is not None and self._hello.session_id == session_id:
            self._handle.fail(refusal(session_not_found(session_id)))

    async def close(self) -> None:
        """See `Stream.close`."""
        work = [*self._claims.values(), *self._requests.values()]
        self._claims.clear()  # the traceback of a cancelled task refers to this stream
        self._requests.clear()
        for task in work:
            task.cancel()
        for task_id, token in self._held:
            self._streams.leases.unwatch(task_id, token, self._say_news, self._namespace)
        self._held.clear()
        self._streams.forget(self.session_id, self)
        await asyncio.gather(*work, return_exceptions=True)

    # ---- what the worker says

    async def on_message(self, message: pb.WorkerMessage) -> None:
        """See `Stream.on_message`."""
        if message.HasField("hello") is (self._hello is not None):
            raise errors.invalid(
                "the first message, and only the first, must contain a hello", "hello"
            )
        self._clock = (message.clock_ms, self._loop.time())
        self._heard.set()
        if message.HasField("hello"):
            self._greet(message.hello)
        # Requests come first, so that a result is logged before the claim for its slot.
        for kind in _REQUESTS:
            if message.HasField(kind):
                self._begin(kind, getattr(message, kind))
        if message.keep_alive and _RENEWAL not in self._requests:
            self._requests[_RENEWAL] = self._loop.create_task(self._renew(message))
        self._grant(message)

    def _greet(self, hello: pb.WorkerHello) -> None:
        if not hello.session_id:
            raise errors.invalid("session_id must name an open session", "hello.session_id")
        fill_defaults(hello)
        command = ClaimTasks(tuple(hello.queues), 1, hello.lease_ttl_ms, hello.worker)
        refused = validate(command)
        if refused is not None:
            raise refusal(refused)
        if len(hello.held) > MAX_HELD:
            raise errors.invalid(
                f"held has {len(hello.held)} leases; at most {MAX_HELD} are allowed", "hello.held"
            )
        self._hello = hello
        self._streams.works_in(hello.session_id, self)
        self._put(self._streams.leader(welcome=True))
        for lease in hello.held:
            self._watch(lease.task_id, lease.fencing_token)

    def _grant(self, message: pb.WorkerMessage) -> None:
        try:
            self._credit.grant(message.free_slots, message.claim_sequences)
        except CreditError as error:
            raise errors.invalid(str(error), error.field) from error
        if message.stop:
            self.stop()
        elif self._stopping:
            self._say_unused()
        else:
            self._claim_more()

    # ---- requests

    def _begin(self, kind: str, request: Any) -> None:
        assert self._hello is not None
        header = request.header
        sequence = header.sequence
        if header.session_id != self._hello.session_id or not sequence:
            raise errors.invalid(
                "a request on this stream must have a sequence and use the session from the hello",
                f"{kind}.header",
            )
        if sequence in self._requests:
            raise errors.invalid(f"request {sequence} is already in progress", f"{kind}.header")
        if len(self._requests) - (_RENEWAL in self._requests) >= MAX_OPEN_REQUESTS:
            raise errors.invalid(f"more than {MAX_OPEN_REQUESTS} requests are in progress", kind)
        self._requests[sequence] = self._loop.create_task(self._serve(kind, sequence, request))

    async def _serve(self, kind: str, sequence: int, request: Any) -> None:
        dispatcher = self._streams.dispatcher
        call = dispatcher.call(request, self._handle.context)
        outcome = await dispatcher.serve(self._streams.requests[kind], call)
        self._requests.pop(sequence, None)
        if isinstance(outcome, CallError):
            answer = pb.WorkAnswer(sequence=sequence, failure=failure_message(outcome))
            data = answer.SerializeToString()
        else:
            answer = pb.WorkAnswer(sequence=sequence)
            data = answer.SerializeToString() + wire.field(_RESULTS, outcome)
            if kind in _ENDS_LEASES:
                for item in request.items:
                    self._unwatch(item.task_id, item.fencing_token)
        self._handle.put(wire.field(_ANSWERS, data))

    async def _renew(self, message: pb.WorkerMessage) -> None:
        dispatcher = self._streams.dispatcher
        load = message.load if message.HasField("load") else None
        request = session_pb2.KeepAliveRequest(session_id=self.session_id, load=load)
        call = dispatcher.call(request, self._handle.context)
        outcome = await dispatcher.serve(self._streams.keep_alive, call)
        self._requests.pop(_RENEWAL, None)
        if not isinstance(outcome, CallError):
            sessions = self._streams.count_sessions()
            self._put(pb.ServerMessage(alive_clock_ms=message.clock_ms, sessions=sessions))

    # ---- claims

    def _claim_more(self) -> None:
        while (claim := self._credit.next_claim()) is not None:
            sequence, slots = claim
            self._claims[sequence] = self._loop.create_task(self._run_claim(sequence, slots))

    async def _run_claim(self, sequence: int, slots: int) -> None:
        try:
            await self._claim(sequence, slots)
        except CallError as error:
            self._handle.fail(error)
            return
        finally:
            self._claims.pop(sequence, None)
        if self._stopping:
            self._say_stopped()
        else:
            self._claim_more()

    async def _claim(self, sequence: int, slots: int) -> None:
        """Repeat the claim until it has brought tasks, or until nothing more is to be claimed."""
        dispatcher, is_busy = self._streams.dispatcher, False
        while True:
            try:
                if is_busy:
                    is_busy = False
                    await asyncio.sleep(_BUSY_PAUSE_S)
                wait_ms = await self._patience_ms()
                asked_at = self._loop.time()
                request = self._claim_request(sequence, slots, wait_ms)
                call = dispatcher.call(request, self._handle.context)
                call.prolong = wait = _Wait(asked_at, self._wait_left_ms)
                outcome = await dispatcher.serve(self._streams.claim, call)
            except asyncio.CancelledError:
                if not self._stopping or sequence in self._doubtful:
                    raise
                self._doubtful.add(sequence)
                _revive_current_task()
                continue
            if isinstance(outcome, CallError):
                is_busy = outcome.reason == ServiceReason.BUSY
                if is_busy:
                    continue
                self._end_refused(sequence, outcome)
                return
            claimed = call.answered(tasks.ClaimResponse, outcome)
            # An immediate empty response means that the sequence was used before. Its tasks are
            # lost by now.
            waited = self._loop.time() - asked_at >= wait_ms / 2000
            if claimed.tasks or not waited:
                since = clock.lease_start_s(wait.empty_at, self._loop.time())
                self._assign(sequence, claimed, outcome, since)
                return
            if sequence in self._doubtful and not self._streams.is_leader:
                # The leader may not have seen the cancellation yet, and can still serve the
                # forwarded claim. Leave the sequence unanswered, so that the worker revokes it.
                self._credit.filled(sequence, 0)
                return
            if self._stopping:
                self._credit.untouched(sequence)
                return

    async def _patience_ms(self) -> int:
        """Return how long a claim may wait now. This first waits until the worker has been heard
        from recently."""
        while not self._stopping:
            left_ms = self._wait_left_ms()
            if left_ms > 0:
                return left_ms
            self._heard.clear()
            await self._heard.wait()
        return 0

    def _wait_left_ms(self) -> int:
        """Return how long claims may wait from now on; not at all unless it is positive."""
        assert self._hello is not None
        if self._stopping:
            return 0
        silent_ms = int((self._loop.time() - self._clock[1]) * 1000)
        return clock.silence_ms(self._hello.lease_ttl_ms) - silent_ms

    def _claim_request(self, sequence: int, slots: int, wait_ms: int) -> tasks.ClaimRequest:
        hello = self._hello
        assert hello is not None
        return tasks.ClaimRequest(
            header={"session_id": hello.session_id, "sequence": sequence},
            queues=hello.queues,
            max_tasks=slots,
            lease_ttl_ms=hello.lease_ttl_ms,
            wait_ms=wait_ms,
            worker=hello.worker,
            journal_format=hello.journal_format,
            journal_dialect=hello.journal_dialect,
        )

    def _end_refused(self, sequence: int, error: CallError) -> None:
        """Account for a claim that was refused. Raises the errors that end the stream."""
        if error.reason == Reason.SEQUENCE_FORGOTTEN:
            self._credit.filled(sequence, 0)
            self._put(pb.ServerMessage(unused=[sequence]))
            return
        if error.reason == ServiceReason.SHUTTING_DOWN and self._stopping:
            if sequence in self._doubtful:
                self._credit.filled(sequence, 0)  # unanswered: the worker asks another node
            else:
                self._credit.untouched(sequence)
            return
        raise error

    def _assign(
        self, sequence: int, claimed: tasks.ClaimResponse, raw: bytes, since: float
    ) -> None:
        clock_ms, came_at = self._clock
        # The worker read its clock before the value arrived here, so this is early, never late.
        since_ms = max(0, clock_ms + math.floor((since - came_at) * 1000))
        self._credit.filled(sequence, len(claimed.tasks))
        head = pb.Assignment(sequence=sequence, since_clock_ms=since_ms).SerializeToString()
        self._handle.put(wire.field(_ASSIGNMENTS, head + wire.field(_CLAIMED, raw)))
        for task in claimed.tasks:
            self._watch(task.task_id, task.fencing_token)

    def _say_stopped(self) -> None:
        """Tell the worker that no claim is in flight any more, so it will receive no further
        tasks."""
        if self._claims or self._stopped:
            return
        self._stopped = True
        self._say_unused()
        self._put(pb.ServerMessage(stopped=True))

    def _say_unused(self) -> None:
        sequences = self._credit.take_sequences()
        if sequences:
            self._put(pb.ServerMessage(unused=sequences))

    # ---- leases

    def _watch(self, task_id: str, token: int) -> None:
        if len(self._held) >= MAX_WATCHED:
            # Probably settled outside this stream. If not, a heartbeat will report the loss.
            self._unwatch(*next(iter(self._held)))
        self._held[task_id, token] = None
        self._streams.leases.watch(task_id, token, self._say_news, self._namespace)

    def _unwatch(self, task_id: str, token: int) -> None:
        if self._held.pop((task_id, token), self) is None:
            self._streams.leases.unwatch(task_id, token, self._say_news, self._namespace)

    def _say_news(self, news: Lost | Ending | Pause | Wakeup) -> None:
        if isinstance(news, Lost):
            self._held.pop((news.task_id, news.fencing_token), None)
        try:
            self._streams.rules.check(self._call, _NEEDS, news.task_id)
            caller = self._streams.rules.caller(self._call) if isinstance(news, Wakeup) else None
        except CallError:
            return  # a guessed lease, or a right that is gone
        if isinstance(news, Lost):
            self._put(pb.ServerMessage(lost=[pb.LeaseLost(**news._asdict())]))
        elif isinstance(news, Wakeup):
            self._put(pb.ServerMessage(wakeups=[self._wakeup(news, caller)]))
        elif isinstance(news, Pause):
            self._put(pb.ServerMessage(pauses=[pb.LeasePause(**news._asdict())]))
        else:
            self._put(pb.ServerMessage(ending=[pb.LeaseEnding(**news._asdict())]))

    def _wakeup(self, news: Wakeup, caller: Caller | None) -> pb.LeaseWakeup:
        """A signal whose value is not in memory is left to the worker's request."""
        found, signal = ending_signal(self._streams.state, news.task_id, caller), None
        if found is not None and type(value := found[1].outcome) is bytes:
            signal = entry_message(*found, lambda _: value)
        return pb.LeaseWakeup(**news._asdict(), signal=signal)

    def _put(self, message: pb.ServerMessage) -> None:
        self._handle.put(message.SerializeToString())


def _revive_current_task() -> None:
    """Let the current task continue although it was cancelled."""
    task = asyncio.current_task()
    assert task is not None
    task.uncancel()
