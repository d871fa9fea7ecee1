"""The proposer: it turns requests into log entries, with natural batching.

Requests accumulate while earlier entries are in flight. As soon as the pipeline has room,
everything that waits becomes one entry. A single request is proposed at once, a flood is proposed
in large entries, and no timer is involved. The exceptions are requests that may be held back
(heartbeats and keep-alives): they go with the next entry, or when their hold time ends.

Renewals of leases and sessions have their own queue and go first. If they waited behind other work,
overload would expire leases, and the repeated tasks would add to it. While other requests wait,
renewals get half of each entry, so a flood of them cannot stop everything else.

A request ends in one of these ways, and its caller gets:
- the reply, if its entry was applied;
- a definite error, if replication refused it at once or the caller gave up while it was queued;
- an indefinite error, if the entry was proposed and its fate is unknown.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from operator import attrgetter
from typing import Any, Generic, Protocol

from coord.common.records import dataclass
from coord.core.base.access import INTERNAL, Principal
from coord.core.base.names import DEFAULT_NAMESPACE
from coord.core.base.request import RequestId
from coord.core.batch import Applied, Batch, Command, Reply, Request
from coord.core.domains import REGISTRY
from coord.node.codec.envelope import (
    BatchCache,
    EnvelopeItem,
    LogItem,
    NamespacedItem,
    encode_envelope,
)
from coord.node.codec.principal import principal_text
from coord.node.runtime import errors
from coord.node.runtime.cluster_clock import ClusterClock
from coord.node.runtime.commit_delays import CommitDelays
from coord.node.runtime.fair_queue import FairQueue
from coord.node.runtime.gc import drop_frames
from coord.node.runtime.scheduler import Outcome, OutcomeT, Scheduler, Timer
from coord.node.runtime.shares import Shares
from coord.node.runtime.sliced_calls import SlicedCalls
from coord.replication.port import (
    BusyError,
    OutcomeUnknownError,
    ReplicationError,
    WriteBlockedError,
)

_REQUEST_OVERHEAD_BYTES = 64
_LOOK_FOR_BLOCK_S = 0.05
_TOLD_A_TURN = 128
_REQUEST_COST_US = 10  # for requests without an estimate
_NO_IDENTITY = RequestId(0, 0, 0)
_queued_at = attrgetter("queued_at")


@dataclass(frozen=True, slots=True)
class ProposerLimits:
    """The limits of the proposer. `max_waiting` and `max_waiting_bytes` bound each queue; beyond
    them callers get BUSY. The `max_entry_*` limits bound one log entry, in requests, in bytes and
    in the estimated time to apply it; an entry always holds at least one request. `pipeline` is the
    number of entries in flight.

    Connections share the queue and take turns. A connection that floods the node leaves room for
    others, and delays them only by a short turn."""

    max_waiting: int = 20_000
    max_waiting_bytes: int = 256 * 1024 * 1024
    max_entry_requests: int = 4_096
    max_entry_bytes: int = 4 * 1024 * 1024
    max_entry_cost_us: int = 40_000
    pipeline: int = 3
    retry_after_ms: int = 100


class _Lane:
    """A queue of requests, with its capacity."""

    def __init__(self, max_requests: int, max_bytes: int) -> None:
        self.queue: FairQueue[_Pending] = FairQueue(_owner_of)
        self._requests = Shares(max_requests)
        self._bytes = Shares(max_bytes)

    def try_reserve(self, owner: str, size: int) -> bool:
        """Reserve capacity for one more request. Return whether there was enough."""
        if not self._requests.try_take(owner, 1):
            return False
        if self._bytes.try_take(owner, size):
            return True
        self._requests.give_back(owner, 1)
        return False

    def pop(self) -> _Pending:
        pending = self.queue.pop()
        self._requests.give_back(pending.owner, 1)
        self._bytes.give_back(pending.owner, pending.size)
        return pending

    def put_back(self, requests: list[_Pending]) -> None:
        self.queue.put_back(requests)
        for pending in requests:
            self._requests.take(pending.owner, 1)
            self._bytes.take(pending.owner, pending.size)


class _Pending:
    """A request that is not applied yet."""

    __slots__ = (
        "cost_us",
        "done",
        "expires_at",
        "item",
        "lane",
        "owner",
        "queued_at",
        "request",
        "size",
    )

    queued_at: float  # when it arrived or, if it was held back, when that ended

    def __init__(
        self,
        item: LogItem,
        request: Request,
        expires_at: float,
        done: Outcome[Any],
        owner: str,
        cost_us: int,
        lane: _Lane,
    ) -> None:
        self.lane = lane
        self.owner = owner
        self.item = item
        self.request = request
        self.expires_at = expires_at
        self.done = done
        self.cost_us = cost_us
        self.size = len(item.raw) + _REQUEST_OVERHEAD_BYTES


_Told = tuple[_Pending, Reply | BaseException]


class EntryLog(Protocol):
    """The part of replication that the proposer needs; a `Replicator` implements it."""

    @property
    def write_block_reason(self) -> str | None: ...
    @property
    def growth_block_reason(self) -> str | None: ...
    def propose(self, data: bytes) -> Outcome[object]:
        """See `Replicator.propose`."""
        ...


class Proposer(Generic[OutcomeT]):
    """The proposer of a node. It puts every batch that it proposes into `cache`, so that this node
    need not decode it again to apply it. `scheduler` creates the outcomes that callers receive."""

    def __init__(
        self,
        replicator: EntryLog,
        clock: ClusterClock,
        cache: BatchCache,
        scheduler: Scheduler[OutcomeT],
        limits: ProposerLimits | None = None,
    ) -> None:
        self._replicator = replicator
        self._clock = clock
        self._cache = cache
        self._limits = limits or ProposerLimits()
        self._scheduler = scheduler
        self._new_outcome = scheduler.create_future
        self._lanes = self._renewal_lane, self._work_lane = [
            _Lane(self._limits.max_waiting, self._limits.max_waiting_bytes) for _ in range(2)
        ]
        self._renewals, self._waiting = self._renewal_lane.queue, self._work_lane.queue
        self._held: list[_Pending] = []
        # A caller that gets its reply continues in the next turn of the loop, so their number per
        # turn is limited.
        self._telling: SlicedCalls[_Told] = SlicedCalls(scheduler.call_soon, _tell, _TOLD_A_TURN)
        self._is_work_due = False  # the next request did not fit behind the last entry's renewals
        self._in_flight = 0
        self.proposed = 0  # entries so far
        self._last_applied = 0  # counted like `proposed`
        self._empty_wanted = False
        self._flush_scheduled = False
        # The arrival time of all requests until that flush, which saves reading the clock for each.
        self._flush_wanted_at = 0.0
        self.commit_delays = CommitDelays(scheduler.time)
        self._retry_timer: Timer | None = None
        self._hold_timer: Timer | None = None
        self._hold_due = 0.0  # the time at which that timer fires
        self._block_timer: Timer | None = None

    @property
    def waiting(self) -> int:
        """The number of requests that are not in an entry yet."""
        return self._waiting.count + self._renewals.count + len(self._held)

    @property
    def in_flight(self) -> int:
        """The number of proposed entries whose outcome is not known yet."""
        return self._in_flight

    def has_applied_after(self, proposed: int) -> bool:
        """Return whether an entry was proposed and applied since `self.proposed` had this value.

        If so, the applied state has every write that any leader had committed by then, because
        those precede the entry in the log. A read that arrived then needs no read barrier."""
        return self._last_applied > proposed

    def submit(
        self,
        kind: int,
        raw: bytes,
        command: Command,
        *,
        principal: Principal = INTERNAL,
        namespace: str = DEFAULT_NAMESPACE,
        request_id: RequestId | None = None,
        owner: str = "",
        expires_at: float = float("inf"),
        hold_ms: int = 0,
        cost_us: int = _REQUEST_COST_US,
        is_renewal: bool = False,
    ) -> OutcomeT:
        """Queue one request and return its outcome, which will be the reply. Cancelling the outcome
        before the request is logged drops the request.

        `owner` is the connection that the request came from, or empty for the node's own requests.
        After `expires_at`, a time of the scheduler, the caller no longer waits. The request may be
        held back for `hold_ms` to travel with others. `cost_us` is the estimated time to apply it.

        Raises CallError BUSY or LOG_TOO_LARGE. The outcome may be a CallError, which is definite,
        or a ReplicationError, which says whether it is definite."""
        limits = self._limits
        if self._replicator.growth_block_reason is not None and REGISTRY.grows_by(command):
            raise errors.log_too_large()
        size = len(raw) + _REQUEST_OVERHEAD_BYTES
        lane = self._renewal_lane if is_renewal else self._work_lane
        if not lane.try_reserve(owner, size):
            raise errors.busy(limits.retry_after_ms)
        done = self._new_outcome()
        identity = request_id or _NO_IDENTITY
        plain = EnvelopeItem(
            kind,
            principal_text(principal),
            identity.session_id,
            identity.sequence,
            identity.acked_below,
            raw,
        )
        item = NamespacedItem(*plain, namespace=namespace) if namespace else plain
        request = Request(command, request_id, principal, namespace)
        pending = _Pending(item, request, expires_at, done, owner, cost_us, lane)
        if hold_ms > 0:
            self._held.append(pending)
            self._schedule_held(hold_ms)
        else:
            if self._held:
                self._take_held()  # first, so that requests keep their order
            lane.queue.append(pending)
            self._schedule_flush()
            pending.queued_at = self._flush_wanted_at
        return done

    def propose_empty(self) -> None:
        """Request an entry soon, even if there is nothing to put into it, to advance cluster
        time."""
        self._empty_wanted = True
        self._schedule_flush()

    def fail_waiting(self, error: Exception) -> None:
        """End every request that is not in an entry yet with `error`, which must be definite."""
        self._empty_wanted = False
        self._take_held()
        for lane in self._lanes:
            while lane.queue:
                self._telling.add((lane.pop(), error))
        self._cancel_retry()

    # ---- gathering

    def _schedule_flush(self) -> None:
        if self._flush_scheduled:
            return
        self._flush_wanted_at = self._scheduler.time()
        if not self._retry_timer:
            self._flush_scheduled = True
            self._scheduler.call_soon(self._flush)

    def _schedule_held(self, hold_ms: int) -> None:
        due = self._scheduler.time() + hold_ms / 1000
        if self._hold_timer is not None:
            if self._hold_due <= due:
                return
            self._hold_timer.cancel()
        self._hold_due = due
        self._hold_timer = self._scheduler.call_at(due, self._hold_is_over)

    def _hold_is_over(self) -> None:
        self._hold_timer = None
        self._take_held()
        self._schedule_flush()

    def _take_held(self) -> None:
        if self._hold_timer is not None:
            self._hold_timer.cancel()
            self._hold_timer = None
        released_at = min(self._scheduler.time(), self._hold_due)  # a late timer counts as delay
        for pending in self._held:
            pending.queued_at = released_at
            pending.lane.queue.append(pending)
        self._held.clear()

    def _gather(self) -> list[_Pending]:
        """Remove the requests of the next entry from the queue. Requests that nobody waits for are
        dropped."""
        limits, now = self._limits, self._scheduler.time()
        requests: list[_Pending] = []
        size = cost_us = 0
        while len(requests) < limits.max_entry_requests:
            if self._renewals.count and (
                not self._waiting.count or self._is_renewals_turn(requests, size, cost_us)
            ):
                lane = self._renewal_lane
            elif self._waiting.count:
                lane = self._work_lane
            else:
                break
            pending = lane.queue.first()
            if requests and (
                size + pending.size > limits.max_entry_bytes
                or cost_us + pending.cost_us > limits.max_entry_cost_us
            ):
                break
            lane.pop()
            if pending.done.done():
                continue
            if pending.expires_at <= now:
                pending.done.set_exception(errors.deadline_passed())
                continue
            requests.append(pending)
            size += pending.size
            cost_us += pending.cost_us
        self._is_work_due = bool(
            self._waiting.count
            and requests
            and requests[0].lane is requests[-1].lane is self._renewal_lane
        )
        return requests

    def _is_renewals_turn(self, requests: list[_Pending], size: int, cost_us: int) -> bool:
        """Return whether a renewal precedes other waiting work in the entry gathered so far."""
        if not requests:
            return not self._is_work_due
        limits = self._limits
        return (
            2 * len(requests) < limits.max_entry_requests
            and 2 * size < limits.max_entry_bytes
            and 2 * cost_us < limits.max_entry_cost_us
        )

    # ---- proposing

    def _flush(self) -> None:
        self._flush_scheduled = False
        if self._held and (self._waiting.count or self._renewals.count or self._empty_wanted):
            self._take_held()
        if self._in_flight >= self._limits.pipeline:
            self._look_for_block()
            return
        while (
            self._waiting.count or self._renewals.count or self._empty_wanted
        ) and self._in_flight < self._limits.pipeline:
            requests = self._gather()
            if not requests and not self._empty_wanted:
                return
            if not self._propose(requests):
                return
            self._empty_wanted = False

    def _look_for_block(self) -> None:
        """Refuse the waiting requests if writes are blocked. The pipeline may be full of entries
        that nobody can store, and the callers behind them should learn that soon, not only at their
        deadline. Nothing else triggers this check then, so a timer repeats it."""
        self._refuse_if_blocked()
        if (self._waiting or self._renewals) and self._block_timer is None:
            self._block_timer = self._call_later(_LOOK_FOR_BLOCK_S, self._look_again)

    def _look_again(self) -> None:
        self._block_timer = None
        if (self._waiting or self._renewals) and self._in_flight >= self._limits.pipeline:
            self._look_for_block()

    def _refuse_if_blocked(self) -> None:
        reason = self._replicator.write_block_reason
        if reason is not None:
            self._clock.stop()
            self.fail_waiting(WriteBlockedError(reason))

    def _propose(self, requests: list[_Pending]) -> bool:
        """Propose one entry. Return whether replication accepts more."""
        now_ms, wall_ms = self._clock.stamp_ms(), self._clock.wall_ms()
        try:
            data = encode_envelope(now_ms, wall_ms, [p.item for p in requests])
            self._cache.put(data, Batch(now_ms, wall_ms, [p.request for p in requests]))
            outcome = self._replicator.propose(data)
        except BusyError as error:
            self._put_back(requests, error.retry_after_ms)
            return False
        except WriteBlockedError as error:
            self._clock.stop()  # nobody can renew a lease now, so none may expire
            self._fail(requests, error)
            return True
        except Exception as error:  # in any case, nothing was proposed
            self._fail(requests, error)
            return True
        self._clock.start()  # continues if it stood still
        self._in_flight += 1
        self.proposed += 1
        outcome.add_done_callback(partial(self._on_outcome, self.proposed, requests))
        return True

    def _put_back(self, requests: list[_Pending], retry_after_ms: int) -> None:
        for lane in self._lanes:
            lane.put_back([pending for pending in requests if pending.lane is lane])
        self._cancel_retry()
        self._retry_timer = self._call_later(retry_after_ms / 1000, self._retry)

    def _retry(self) -> None:
        self._retry_timer = None
        self._schedule_flush()

    def _call_later(self, delay_s: float, callback: Callable[[], None]) -> Timer:
        return self._scheduler.call_at(self._scheduler.time() + delay_s, callback)

    def _cancel_retry(self) -> None:
        if self._retry_timer is not None:
            self._retry_timer.cancel()
            self._retry_timer = None

    def _on_outcome(self, number: int, requests: list[_Pending], outcome: Outcome[object]) -> None:
        self._in_flight -= 1
        if self._waiting.count or self._renewals.count or self._empty_wanted:
            self._schedule_flush()
        if outcome.cancelled():
            self._fail(requests, OutcomeUnknownError("the proposal was abandoned"))
            return
        error = outcome.exception()
        if error is not None:
            self._fail(requests, error)
            return
        applied = outcome.result()
        if not isinstance(applied, Applied):
            self._fail(requests, OutcomeUnknownError("applied without an outcome"))
            return
        self._last_applied = number
        if requests:
            self.commit_delays.applied(min(map(_queued_at, requests)), len(requests))
        told = zip(requests, applied.replies, strict=True)
        if len(requests) <= _TOLD_A_TURN and not self._telling:
            for one in told:
                _tell(one)
        else:
            for one in told:
                self._telling.add(one)

    def _fail(self, requests: Sequence[_Pending], error: BaseException) -> None:
        if isinstance(error, ReplicationError):
            drop_frames(error)  # they refer to the requests, whose futures will hold the error
        for pending in requests:
            self._telling.add((pending, error))


def _owner_of(pending: _Pending) -> str:
    return pending.owner


def _tell(told: _Told) -> None:
    pending, outcome = told
    if pending.done.done():
        return
    if isinstance(outcome, BaseException):
        pending.done.set_exception(outcome)
    else:
        pending.done.set_result(outcome)
