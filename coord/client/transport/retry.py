"""The repetition of a call until it has an answer or its time is over.

The bytes of a write, and with them its session and sequence, stay the same over all attempts. So
the cluster answers a repeat with the first reply, instead of carrying it out twice (Raft
dissertation, section 6.3). That is why the client also repeats an attempt of unknown outcome, if
the request allows it: it is `repeatable` if it is deduplicated, or a read. A refusal that follows
an attempt of unknown outcome says nothing about that attempt unless it comes from the replicated
state. A read has no outcome beside its reply, so of its attempts only the last counts.
"""

from __future__ import annotations

import asyncio
import copy
import math
import random
from collections.abc import Callable, Coroutine, Iterable
from operator import attrgetter
from typing import Any, cast

from coord.client.transport.channel import ClientMethod, Connection, Metadata, Rep, Req
from coord.client.transport.discovery import Discovery
from coord.client.transport.errors import (
    BusyError,
    ClientClosedError,
    CoordError,
    DeadlineError,
    DefiniteError,
    NoLeaderError,
    OutcomeUnknownError,
    PermissionDeniedError,
    SessionExpiredError,
    TooStaleError,
    UnauthenticatedError,
    UnavailableError,
    is_no_trust,
)
from coord.client.transport.liveness import ANSWER_WITHIN_S
from coord.client.transport.read_only import check_may_write
from coord.client.transport.stale import Stale
from coord.common import clock
from coord.common.durations import backoff

ATTEMPT_TIMEOUT_S = 4.0  # more than a follower waits for a leader (2 s), less than most time-outs
BACKOFF_MIN_S = 0.02
BACKOFF_MAX_S = 0.5
MIN_ATTEMPT_S = 0.005
# Nodes refuse some 50 ms before a deadline. An attempt that could not hear of that would turn a
# refusal into an unknown outcome.
LAST_ATTEMPT_S = 0.06
# Callers that share a call wait a moment longer than the call itself, whose error says more.
SHARED_CALL_GRACE_S = 0.1
_TURNS_TO_END = 1_000  # of the event loop, in which calls tell their callers that they have ended


class Deadline:
    """The moment `at_s` on the monotonic clock. `timeout_ms` is how far away it was when the
    deadline was made."""

    __slots__ = ("_at_s", "_paused_s", "timeout_ms")

    def __init__(self, timeout_ms: int) -> None:
        if timeout_ms <= 0:
            raise ValueError(f"timeout_ms must be positive, not {timeout_ms}")
        self.timeout_ms = timeout_ms
        self._paused_s = clock.paused_s
        self._at_s = clock.now_s() + timeout_ms / 1_000

    @property
    def at_s(self) -> float:
        """The deadline, postponed by the pauses since it was set."""
        return self._at_s + (clock.paused_s - self._paused_s)

    @property
    def remaining_s(self) -> float:
        """The seconds that are left; 0.0 when the time is over."""
        return max(0.0, self.at_s - clock.now_s())

    @property
    def remaining_ms(self) -> int:
        return int(self.remaining_s * 1_000)


def end_of_wait(wait_ms: int | None) -> Deadline | None:
    """Return the end of a wait. None waits for any time, and 0 only looks."""
    if wait_ms is not None and wait_ms < 0:
        raise ValueError(f"wait_ms must be 0 or more, not {wait_ms}")
    return None if wait_ms is None else Deadline(max(wait_ms, 1))


def retry_pause_s(failures: int) -> float:
    """Return the pause before the next attempt to reach a node, with jitter."""
    return backoff(BACKOFF_MIN_S, BACKOFF_MAX_S, failures) * random.uniform(0.5, 1.0)


def latest(deadlines: Iterable[Deadline]) -> Deadline:
    """Return the deadline that ends last."""
    return max(deadlines, key=attrgetter("at_s"))


class Caller:
    """The maker of calls, on whichever node can answer."""

    def __init__(self, discovery: Discovery, attempt_timeout_s: float = ATTEMPT_TIMEOUT_S) -> None:
        self.discovery = discovery
        self._attempt_timeout_s = attempt_timeout_s
        self._closed = False
        self._under_way: dict[_Attempts, asyncio.Task[Any]] = {}

    @property
    def is_closed(self) -> bool:
        """True once the client is being closed."""
        return self._closed

    async def close(self) -> None:
        """End the calls under way, and refuse all others except `last` ones."""
        self._closed = True
        for task in dict.fromkeys(self._under_way.values()):
            task.cancel()
        for _ in range(_TURNS_TO_END):
            if not self._under_way:
                return
            await asyncio.sleep(0)

    async def call(
        self,
        method: ClientMethod[Req, Rep],
        request: Req,
        deadline: Deadline,
        *,
        repeatable: bool = True,
        reads: bool = False,
        wait_ms: int = 0,
        metadata: Metadata = (),
        after: CoordError | None = None,
        on_failure: Callable[[CoordError], object] | None = None,
        last: bool = False,
    ) -> Rep:
        """Return the reply. If the deadline passes first, raise the error that says most:
        DeadlineError if the outcome of an attempt is unknown, else the last refusal.

        `reads` means that the call changes nothing. `wait_ms` is how long the server may hold the
        call on purpose. `after` is the error of a first attempt that was made in another way.
        `on_failure` is given the error of each attempt that failed. A `last` call belongs to the
        end of the client."""
        if not reads:
            check_may_write()
        attempts = _Attempts(deadline, repeatable, reads=reads, on_failure=on_failure)
        if after is not None:
            attempts.failed(after)
        if last:
            return await self._call(method, request, attempts, wait_ms, metadata)
        return await self._until_closed(
            attempts, self._call(method, request, attempts, wait_ms, metadata)
        )

    async def _until_closed(self, attempts: _Attempts, call: Coroutine[Any, Any, Rep]) -> Rep:
        """Await a call, which the end of the client interrupts."""
        if self._closed:
            call.close()
            raise attempts.closed()
        task = asyncio.current_task()
        assert task is not None
        self._under_way[attempts] = task
        try:
            return await call
        except asyncio.CancelledError:
            if not self._closed or task.uncancel():
                raise  # the caller itself was cancelled
            raise attempts.closed() from None
        finally:
            del self._under_way[attempts]

    async def _call(
        self,
        method: ClientMethod[Req, Rep],
        request: Req,
        attempts: _Attempts,
        wait_ms: int,
        metadata: Metadata,
    ) -> Rep:
        deadline = attempts.deadline
        wait_ends_s = clock.now_s() + wait_ms / 1_000
        attempt_s = self._attempt_s(deadline, wait_ms)
        await self.discovery.ready(deadline.remaining_s)
        while True:
            attempts.check_time()
            connection = self.discovery.pick()
            slowness = 1.0 if wait_ms else connection.patience.slowness
            limit_s = min(deadline.remaining_s, attempt_s * slowness)
            heard_at_s, failures = connection.heard_at_s, connection.failures
            watch = None if wait_ms else self.discovery.liveness.begin(connection)
            attempts.under_way = True
            try:
                reply = await connection.call(method, request, limit_s, metadata)
            except CoordError as error:
                attempts.under_way = False
                if not _is_only_slow(connection, error, heard_at_s):
                    self.note(connection, error, counted=connection.failures > failures)
                elif not wait_ms:
                    attempt_s *= 2  # a repeat costs the node as much as the original
                attempts.failed(error, another_node=self.discovery.has_unsuspected())
            else:
                self.discovery.answered(connection, reply)
                return reply
            finally:
                if watch is not None:
                    self.discovery.liveness.end(connection, watch)
            await asyncio.sleep(attempts.pause_s(self.discovery.has_unsuspected()))
            await self.discovery.ready(deadline.remaining_s)
            if wait_ms and attempts.reads:
                request = _waiting_until(request, wait_ends_s)

    def _attempt_s(self, deadline: Deadline, wait_ms: int) -> float:
        """Return how long one attempt may take. Nobody watches a call that waits on purpose, so it
        leaves time for another node, in case that this one is mute."""
        if not wait_ms:
            return self._attempt_timeout_s
        half_s = max((deadline.timeout_ms - wait_ms) / 2_000, ANSWER_WITHIN_S)
        return wait_ms / 1_000 + min(self._attempt_timeout_s, half_s)

    async def call_nearest(
        self, method: ClientMethod[Req, Rep], request: Req, deadline: Deadline, stale: Stale
    ) -> Rep:
        """Return the reply of the first endpoint whose state is not too old. Raises TooStaleError
        when all that answered have refused."""
        attempts = _Attempts(deadline, repeatable=True, reads=True)
        return await self._until_closed(
            attempts, self._call_nearest(method, request, attempts, stale)
        )

    async def _call_nearest(
        self, method: ClientMethod[Req, Rep], request: Req, attempts: _Attempts, stale: Stale
    ) -> Rep:
        deadline = attempts.deadline
        passed_over: set[str] = set()
        refusal: TooStaleError | None = None
        await self.discovery.compare_endpoints(deadline.remaining_s)
        while True:
            attempts.check_time()
            connection = self.discovery.nearest(passed_over)
            if connection is None:
                if refusal is not None:
                    raise refusal
                passed_over.clear()
                await asyncio.sleep(attempts.pause_s(another_node=False))
                continue
            passed_over.add(connection.address)
            limit_s = min(deadline.remaining_s, self._attempt_timeout_s)
            watch, failures = self.discovery.liveness.begin(connection), connection.failures
            try:
                asked = stale.metadata()
                reply = await connection.call(method, request, limit_s, asked, stale.note)
            except TooStaleError as error:
                refusal = error
            except CoordError as error:
                self.note(connection, error, counted=connection.failures > failures)
                attempts.failed(error)
            else:
                connection.answered()
                return reply
            finally:
                self.discovery.liveness.end(connection, watch)

    def note(self, connection: Connection, error: CoordError, *, counted: bool = False) -> None:
        """Remember what the end of an attempt says of its node. Concurrent attempts fail together,
        so `counted` means that another one has already counted against the connection."""
        if isinstance(error, NoLeaderError):
            self.discovery.learn(error.metadata.get("leader_address", ""))
            self.discovery.failed(connection, reachable=True)
        elif is_no_trust(error):
            self.discovery.failed(connection, reachable=True)
        elif _timed_out(error) and self.discovery.is_crowded_leader(connection):
            self.discovery.liveness.doubt(connection)
        elif isinstance(error, UnavailableError | DeadlineError | OutcomeUnknownError):
            self.discovery.failed(connection, reachable=counted or bool(error.metadata))
        else:
            self.discovery.answered(connection)


def _is_only_slow(connection: Connection, error: CoordError, heard_at_s: float) -> bool:
    """Return whether an attempt timed out on a busy node: one that serves other calls, or answers
    probes slowly. Another node would only forward the call. `heard_at_s` is from the start of the
    attempt."""
    slowness = connection.patience.slowness
    alive_at_s = connection.heard_at_s if slowness > 1 else connection.served_at_s
    since_s = max(heard_at_s, clock.now_s() - ANSWER_WITHIN_S * slowness)
    return _timed_out(error) and alive_at_s > since_s


def _timed_out(error: CoordError) -> bool:
    return isinstance(error, DeadlineError) or error.reason == "DEADLINE"


def _waiting_until(request: Req, end_s: float) -> Req:
    """Return a long poll for the rest of its wait. If a retry asked for the whole wait again, the
    node would hold it until just before the deadline, and the response could arrive too late."""
    shorter: Any = copy.copy(request)
    shorter.wait_ms = max(1, math.ceil((end_s - clock.now_s()) * 1_000))
    return cast(Req, shorter)


class _Attempts:
    """The attempts of one call, and what they have shown so far."""

    def __init__(
        self,
        deadline: Deadline,
        repeatable: bool,
        *,
        reads: bool,
        on_failure: Callable[[CoordError], object] | None = None,
    ) -> None:
        self.deadline = deadline
        self.under_way = False  # an attempt was sent and has not ended
        self._repeatable = repeatable
        self.reads = reads
        self._on_failure = on_failure
        self._unknown: CoordError | None = None
        self._last: CoordError | None = None
        self._before_last: CoordError | None = None
        self._refusal: CoordError | None = None  # what a node that answered said of the call
        self._count = 0

    def check_time(self) -> None:
        least_s = MIN_ATTEMPT_S if self._last is None else LAST_ATTEMPT_S
        if self.deadline.remaining_s < least_s:
            raise self._given_up()

    def failed(self, error: CoordError, *, another_node: bool = False) -> None:
        """Return if the call should be tried again. Otherwise raise the error with which it ends.
        `another_node` says that there is one that has not failed lately."""
        self._remember(error)
        if another_node and is_no_trust(error):
            return
        if not isinstance(error, DefiniteError):
            self._unknown = error
            if not (self._repeatable and error.retryable):
                raise error
        elif isinstance(error, NoLeaderError | UnavailableError | BusyError):
            if not error.retryable:
                raise error
        elif self._unknown is None:
            raise error
        elif isinstance(error, SessionExpiredError):
            raise _unknown_since_session_ended(error) from self._unknown
        elif isinstance(error, UnauthenticatedError | PermissionDeniedError):
            raise _unknown_since_refused(error) from self._unknown
        elif not error.retryable:
            raise error  # from the replicated state, so it answers the first attempt as well

    def _remember(self, error: CoordError) -> None:
        self._count += 1
        self._before_last, self._last = self._last, error
        error.read_only = self.reads
        if isinstance(error, NoLeaderError | BusyError):
            self._refusal = error
        if self._on_failure is not None:
            self._on_failure(error)
        if self.reads:
            self._unknown = None

    def pause_s(self, another_node: bool) -> float:
        """Return how long to wait before the next attempt."""
        error = self._last
        assert error is not None
        if isinstance(error, BusyError):
            pause_s = error.retry_after_ms / 1_000 or BACKOFF_MIN_S
            if pause_s >= self.deadline.remaining_s:
                raise self._given_up()
            return min(pause_s * random.uniform(1.0, 1.5), self.deadline.remaining_s)
        if another_node and self._count <= 2:
            return 0.0
        return min(retry_pause_s(self._count), self.deadline.remaining_s)

    def closed(self) -> CoordError:
        """Return the error with which the call ends when the client is closed."""
        unknown = self._unknown is not None or (self.under_way and not self.reads)
        if unknown:
            message = "the client was closed before a response arrived"
            return OutcomeUnknownError(message, "OUTCOME_UNKNOWN")
        return ClientClosedError("the client is closed", "CLIENT_CLOSED")

    def _given_up(self) -> CoordError:
        error = self._last_word()
        error.read_only = self.reads
        return error

    def _last_word(self) -> CoordError:
        within = f"within {self.deadline.timeout_ms} ms"
        refused = isinstance(self._before_last, NoLeaderError | BusyError)
        if refused and isinstance(self._last, DeadlineError):
            # The deadline cut the last attempt short, so the refusal before it names the cause. A
            # write may still have been applied.
            self._last = self._before_last
            if self.reads:
                self._unknown = None
        if self._unknown is not None:
            message = f"no response {within}; last error: {self._last}"
            return DeadlineError(message, "DEADLINE_EXCEEDED", self._unknown.metadata, True)
        if self._last is None:
            return UnavailableError(
                f"the request could not be sent {within}", "DEADLINE_TOO_SHORT", None, True
            )
        # A node that answers knows more than nodes that do not.
        if isinstance(self._last, UnavailableError) and self._refusal is not None:
            return given_up(self._refusal, self.deadline)
        return given_up(self._last, self.deadline)


def given_up(last: CoordError, deadline: Deadline) -> CoordError:
    """Return the refusal that stood at the end of the time."""
    message = f"{last.message} (within {deadline.timeout_ms} ms)"
    return type(last)(message, last.reason, last.metadata, True)


def _unknown_since_refused(error: CoordError) -> CoordError:
    message = f"access was denied before the outcome was known: {error.message}"
    return OutcomeUnknownError(message, "OUTCOME_UNKNOWN")


def _unknown_since_session_ended(error: SessionExpiredError) -> CoordError:
    return OutcomeUnknownError(
        f"the session ended before the outcome was known: {error.message}",
        "OUTCOME_UNKNOWN",
        {"session_ended": "true"},
    )
