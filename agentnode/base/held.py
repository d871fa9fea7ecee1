"""A task that this worker holds, from the claim to the settlement of its result.

The event loop and the thread of the handler share it. The handler leaves checkpoints and progress
here, and the heartbeats pick them up. The event loop leaves the order to stop here, and the handler
sees it. No method waits for anything.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from enum import StrEnum
from typing import TYPE_CHECKING

from agentnode.base.logs import get_logger
from agentnode.base.ports import ClaimedTask
from agentnode.base.spending import Spending
from agentnode.base.work.activity import STOP_GRACE_S, Activity
from agentnode.errors import TaskCancelledError
from coord.common import clock
from coord.common.records import dataclass

if TYPE_CHECKING:
    from coord.client.transport.preconditions import Unchanged
    from coord.common.tracing.spans import Span

_MAX_MARGIN_S = 1.0
_UNSTOPPED = (
    "{what} was still running after {limit_s:g} s, so its lock or workspace stopped waiting for it,"
    " and it may overlap later work. Check what it has changed. Run commands with ctx.exec, give"
    " blocking calls a timeout, or raise the worker's --stop-timeout-ms"
)
SIGNALLED = "a signal has reached the worker's subprocesses"

# The error reasons which mean that the worker no longer holds the task.
LOST_REASONS = frozenset(
    {
        "STALE_FENCING_TOKEN",
        "TASK_FINISHED",
        "TASK_NOT_FOUND",
        "TASK_NOT_CLAIMED",
        "SESSION_NOT_FOUND",
    }
)


def margin_s(time_s: float) -> float:
    """Return how long before the end of a time a handler is told to stop: a second, or a tenth of
    that time if it is less, because neither clocks nor threads are exact."""
    return min(time_s / 10, _MAX_MARGIN_S)


class Loss(StrEnum):
    """What has ended a lease."""

    CANCELLED = "cancelled"  # the task was, which is no fault
    TIMED_OUT = "timed_out"
    OTHER = "other"


class CancelReason(StrEnum):
    """The reason for which a handler is told to stop."""

    LEASE_LOST = "lease lost"
    TIMEOUT = "timed out"
    DRAIN = "worker is leaving"
    STOPPED = "its workflow is being stopped"


class SourceCheck(StrEnum):
    """Which runs an edit of their source parks: see `agentnode.replay.strict.edits`."""

    MARKED_RUNS = "marked"  # those that a worker with one of the other values has run
    ALL_RUNS = "all"
    SCRIPT_RUNS = "script"  # all runs, under `Agent.run`, which has no `pin_releases`


@dataclass(frozen=True, slots=True)
class Report:
    """A report that a handler has left for the next heartbeat. `mark` is the number of the last
    report in it."""

    checkpoint: bytes | None
    progress_permille: int | None
    mark: int


class HeldTask:
    """One attempt at one task. `cancel` and `on_cancel` belong to the event loop."""

    # Learns of renewals that the event loop was too busy to read. Any thread may call it.
    catch_up: Callable[[], None] | None = None
    span: Span | None = None  # of the attempt, if this process traces
    # Holds until a signal reaches the attempt's subprocesses: see `agentnode.runners.sentinels`.
    unsignalled: Unchanged | None = None
    # The handler can have noticed a cancellation, so what it returns may be a reaction to that.
    sees_cancellation = False
    # The handler's own code has ended. Its runner may still be waiting for writes to the cluster.
    has_handler_ended = False
    requests_in_flight = 0  # to the cluster, which the SDK repeats through an outage
    is_paused = False  # the task or an ancestor is, so no new step may start
    on_pause: Callable[[], None] | None = None  # called when `is_paused` has changed
    has_timeout = False  # the worker limits the attempt's duration
    continued_s = float("-inf")  # when its last live wait ended; infinite during one
    source_check: SourceCheck | None = None

    def __init__(self, claim: ClaimedTask, *, lease_start: float) -> None:
        self.claim = claim
        self.key = claim.task_id, claim.fencing_token
        self.lease_start = lease_start
        self._lease_s = claim.lease_ttl_ms / 1000 - margin_s(claim.lease_ttl_ms / 1000)
        self.spending = Spending(claim)
        self.activity = Activity()
        if claim.under_lock:
            self.activity.guard_attempt()
        if claim.handover is not None and claim.handover.locks:
            self.activity.has_locks = True
        self.arrived_s = clock.now_s()
        self.cancelled = threading.Event()
        self.cancel_reason: CancelReason | None = None
        self.cancel_detail = ""
        self.loss = Loss.OTHER
        # When the task will be taken away, on the local monotonic clock: its workflow is being
        # stopped. What is committed until then still counts.
        self.ends_at: float | None = None
        self.ends_why = ""
        # The lease is lost for good: nothing that this attempt says counts any more.
        self.lost = False
        # The handler has ended and its outcome is on the way, so the end of the task is no news.
        self.settling = False
        # The handler has failed by itself, so a drain must not turn the attempt into a release.
        self.has_failed = False
        self._cancel_callbacks: list[Callable[[], object]] = []
        self._end_callbacks: list[Callable[[], object]] = []
        self._lock = threading.Lock()
        self._checkpoint: bytes | None = None
        self._progress_permille: int | None = None
        self._reports = 0
        self._confirmed = 0
        self._uses = 0

    @property
    def lease_expires(self) -> float:
        """The end of the lease on the local monotonic clock. Soon after it, somebody else may hold
        the task."""
        return self.lease_start + self._lease_s

    @property
    def workflow_id(self) -> str | None:
        """The workflow that the task is a node of, if any."""
        place = self.claim.workflow
        return None if place is None else place.workflow_id

    @property
    def log_fields(self) -> dict[str, object]:
        """The fields that identify this attempt in the log."""
        claim, workflow_id = self.claim, self.workflow_id
        fields = {"task_id": claim.task_id, "queue": claim.queue, "attempt": claim.attempt}
        return fields if workflow_id is None else {**fields, "workflow_id": workflow_id}

    @property
    def is_cancelled(self) -> bool:
        """True once the attempt was given up, or its lease has expired unnoticed."""
        if self.cancelled.is_set():
            return True
        if clock.now_s() < self.lease_expires:
            return False
        if self.catch_up is not None:
            self.catch_up()
        return self.cancelled.is_set() or clock.now_s() >= self.lease_expires

    def check_cut_short(self) -> None:
        """Raise TaskCancelledError if the worker's shutdown may have made a handler or a step
        return early. A step that the cancellation has not reached needs no such check."""
        if self.sees_cancellation and self.cancel_reason is CancelReason.DRAIN:
            raise self.cancellation()

    def was_signalled(self) -> bool:
        """Return whether a signal has reached the attempt's subprocesses."""
        return self.unsignalled is not None and self.unsignalled.is_broken()

    def check_signalled(self) -> None:
        """Give up the attempt and raise TaskCancelledError if a signal has reached its
        subprocesses. Call this on the event loop before anything is recorded."""
        if self.was_signalled():
            self.cancel(CancelReason.DRAIN, SIGNALLED)
            raise self.cancellation()

    def cancellation(self) -> TaskCancelledError:
        """Return the error that says why the attempt was given up."""
        self.sees_cancellation = True
        reason = self.cancel_reason or CancelReason.LEASE_LOST
        return TaskCancelledError(
            f"{reason}: {self.cancel_detail}" if self.cancel_detail else str(reason)
        )

    def check_cancelled(self) -> None:
        """Raise TaskCancelledError if the attempt was given up."""
        if self.is_cancelled:
            raise self.cancellation()

    def cancel(self, reason: CancelReason, detail: str = "", loss: Loss = Loss.OTHER) -> None:
        """Tell the handler to stop. The first reason stays, but a lost lease overrides it."""
        if reason is CancelReason.LEASE_LOST:
            if self.lost:
                return
            self.lost, self.loss = True, loss
        elif self.cancel_reason is not None or (self.has_failed and reason is CancelReason.DRAIN):
            return
        self.cancel_reason = reason
        self.cancel_detail = detail
        self.cancelled.set()
        self.activity.cancel(max(0, min(STOP_GRACE_S, self.lease_expires - clock.now_s())))
        callbacks, self._cancel_callbacks = self._cancel_callbacks, []
        for callback in callbacks:
            callback()

    def stop_timed_out(self, what: object) -> None:
        """Log that work has outlasted the wait for it, and leave that error for a heartbeat."""
        error = _UNSTOPPED.format(what=what, limit_s=self.activity.limit_s)
        get_logger("agentnode.worker").error("work did not stop", **self.log_fields, error=error)
        self.activity.stop_error = error

    def on_cancel(self, callback: Callable[[], object]) -> None:
        """Call `callback` when the handler is told to stop, or at once if that has happened
        already."""
        if self.cancel_reason is not None:
            callback()
        else:
            self._cancel_callbacks.append(callback)

    def end_by(self, ends_at: float, why: str) -> None:
        """Tell the handler until when it may go on. The first time stays."""
        if self.ends_at is not None:
            return
        self.ends_at, self.ends_why = ends_at, why
        callbacks, self._end_callbacks = self._end_callbacks, []
        for callback in callbacks:
            callback()

    def on_end_by(self, callback: Callable[[], object]) -> None:
        """Call `callback` when the time of the handler has been limited, or at once if that has
        happened already."""
        if self.ends_at is not None:
            callback()
        else:
            self._end_callbacks.append(callback)

    def drop_callbacks(self) -> None:
        """Call this once the handler has ended. The callbacks refer back to this object, so the
        whole attempt would stay in memory until the garbage collector finds it."""
        self._cancel_callbacks.clear()
        self._end_callbacks.clear()
        self.on_pause = None

    def new_use(self) -> int:
        """Return a number for the next use of a limit. Any thread may call this."""
        with self._lock:
            self._uses += 1
            return self._uses

    def report(self, *, checkpoint: bytes | None = None, progress: int | None = None) -> None:
        """Leave a report for the next heartbeat. It replaces an older one. Any thread may call
        this."""
        if checkpoint is not None and self.was_signalled():
            return
        with self._lock:
            self._reports += 1
            if checkpoint is not None:
                self._checkpoint = checkpoint
            if progress is not None:
                self._progress_permille = progress

    def pending(self) -> Report:
        """Return what the cluster does not have yet."""
        with self._lock:
            return Report(self._checkpoint, self._progress_permille, self._reports)

    @property
    def has_checkpoint(self) -> bool:
        """True while a checkpoint waits to be sent."""
        with self._lock:
            return self._checkpoint is not None

    @property
    def has_progress(self) -> bool:
        """True while a progress report waits to be sent."""
        with self._lock:
            return self._progress_permille is not None

    def confirm(self, report: Report) -> None:
        """Take note that the cluster has this report. What the handler has reported since stays
        pending."""
        with self._lock:
            if self._checkpoint is report.checkpoint:
                self._checkpoint = None
            if self._reports == report.mark:
                self._progress_permille = None
            self._confirmed = max(self._confirmed, report.mark)
