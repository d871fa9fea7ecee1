"""The heartbeats of a worker. They keep the leases of all held tasks alive, and notice a lost lease
even if the cluster does not report it.

They run on the event loop, never in the thread of a handler, so a handler that computes or blocks
for hours keeps its lease. Handlers that compute share the interpreter lock with the event loop,
however, and may leave it too few turns. A keeper, which is a separate process
(`agentnode.worker.lease_keeper`), can therefore renew the leases too. With a keeper, this module
sends only what handlers report; without one, it also renews the leases.

One call renews up to 1,000 leases, the most urgent first. It goes out when a third of the oldest
lease is over, or shortly after a handler has left a checkpoint. It carries the latest checkpoint
and progress of each task.

The worker measures a lease on its monotonic clock, from the moment when it *sent* the call that
renewed it. The cluster counts from the moment when it applied that call, which is later. So the
worker gives up a lease before anybody else can get the task. A margin allows for clocks that run at
different speeds, and for handlers that take a moment to stop.

An attempt with locks keeps its heartbeats after its lease has ended, until its work has stopped.
The cluster refuses them, but holds the locks back for as long as they arrive.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Sequence
from contextlib import nullcontext, suppress

from agentnode.base.held import LOST_REASONS, CancelReason, HeldTask, Loss, Report
from agentnode.base.logs import get_logger
from agentnode.base.outage import Outage
from agentnode.base.ports import CoordError, HeartbeatItem, HeldTasksApi, ItemResult
from agentnode.worker.lease_keeper_client import KeeperProcess
from coord.common.released_messages import STILL_RUNNING

# The size of the checkpoints in one call, well below the largest message that a node accepts.
_MAX_CALL_BYTES = 2 * 1024 * 1024
_MAX_CALL_ITEMS = 1_000
# The time from one call to the next when the cluster does not answer.
_RETRY_S = 0.25
_MIN_TIMEOUT_MS = 250


class Heartbeats:
    """The heartbeats of one worker. Use `run` as a task. All methods must be called on the event
    loop."""

    def __init__(
        self,
        tasks: HeldTasksApi,
        *,
        checkpoint_delay_ms: int = 1_000,
        keeper: KeeperProcess | None = None,
    ) -> None:
        self._tasks = tasks
        self._keeper = keeper
        self._checkpoint_delay_s = checkpoint_delay_ms / 1000
        self._held: dict[tuple[str, int], HeldTask] = {}
        self._due: dict[tuple[str, int], float] = {}
        self._timers: dict[tuple[str, int], asyncio.TimerHandle] = {}
        self._wake = asyncio.Event()
        self._wake_at = math.inf  # the time until which `run` sleeps
        self._sending = asyncio.Lock()
        self._retry_at = 0.0
        self._log = get_logger("agentnode.heartbeat")
        self._outage = Outage(
            self._log, "heartbeat failed", "heartbeats still failing", "heartbeats restored"
        )

    def add(self, held: HeldTask) -> None:
        """Keep the lease of this task from now on."""
        self._held[held.key] = held
        if self._keeper is not None:
            self._keeper.hold(held)
            held.catch_up = self._keeper.catch_up
        self._schedule(held, held.lease_start)
        if is_late(held):
            self._timers.pop(held.key).cancel()  # `confirm` decides, before the handler starts

    def remove(self, held: HeldTask) -> None:
        """Stop keeping the lease: the task is settled or lost."""
        self._held.pop(held.key, None)
        if self._keeper is not None:
            self._keeper.drop(held)
        self._due.pop(held.key, None)
        timer = self._timers.pop(held.key, None)
        if timer is not None:
            timer.cancel()

    def reported(self, held: HeldTask) -> None:
        """Take note that a handler has left a report, and bring the next call forward if it cannot
        wait."""
        if held.key not in self._held:
            return
        wait_s = self._report_wait_s(held)
        due = asyncio.get_running_loop().time() + wait_s
        if due < self._due[held.key]:
            self._set_due(held, due)

    def lost(self, task_id: str, fencing_token: int, detail: str, loss: Loss = Loss.OTHER) -> None:
        """Give up a lease that the cluster says is over."""
        held = self._held.get((task_id, fencing_token))
        if held is not None:
            self._lose(held, detail, loss)

    def renewed(self, keys: Sequence[tuple[str, int]], sent_at: float) -> None:
        """Take note that the keeper has renewed these leases, with a call that it sent at that
        time."""
        for key in keys:
            held = self._held.get(key)
            if held is not None and sent_at > held.lease_start:
                due = self._due[key]
                self._schedule(held, sent_at)
                if held.has_checkpoint or held.has_progress:  # the keeper does not send reports
                    self._set_due(held, due)

    async def run(self) -> None:
        """Send heartbeats until cancelled."""
        keeping = asyncio.ensure_future(self._keeper.run(self)) if self._keeper else None
        try:
            await self._run()
        finally:
            if keeping is not None:
                keeping.cancel()
                await asyncio.wait({keeping})

    async def _run(self) -> None:
        while True:
            await self._until_due()
            held = sorted(self._held.values(), key=lambda one: self._due[one.key])
            await self._beat(held[:_MAX_CALL_ITEMS])

    async def confirm(self, held: HeldTask) -> bool:
        """Send the heartbeat of this task now. Return whether the cluster says that this worker
        still holds it.

        If so, what the handler had reported is durable. False means that the lease is lost, or that
        nobody has answered."""
        return await self._beat([held]) and not held.lost

    async def report_stop_error(self, held: HeldTask) -> None:
        """Send the error about work that did not stop. This tries for the duration of a lease."""
        with suppress(TimeoutError):
            async with asyncio.timeout(held.claim.lease_ttl_ms / 1000):
                while held.key in self._held and not await self._beat([held]):  # noqa: ASYNC110
                    await asyncio.sleep(_RETRY_S)

    async def confirm_claim(self, held: HeldTask) -> bool:
        """Like `confirm`, before the handler starts. There are no checkpoints to keep in order, so
        many late claims share a request instead of delaying the renewals one by one."""
        return await self._beat([held], in_order=False) and not held.lost

    def _schedule(self, held: HeldTask, renewed_at: float) -> None:
        """Plan the next heartbeat and the end of the lease after a renewal sent at that time."""
        held.lease_start = max(held.lease_start, renewed_at)  # its response may be read late
        due = renewed_at + held.claim.lease_ttl_ms / 3000
        if held.has_checkpoint or held.has_progress:
            due = min(due, renewed_at + self._report_wait_s(held))
        self._set_due(held, due)
        if held.key not in self._timers:  # a timer that is too early starts the next one
            self._await_expiry(held)

    def _set_due(self, held: HeldTask, due: float) -> None:
        """Wake `run` only if it would oversleep, because it then examines every task."""
        self._due[held.key] = due
        if due < self._wake_at:
            self._wake.set()

    def _await_expiry(self, held: HeldTask) -> None:
        self._timers[held.key] = asyncio.get_running_loop().call_at(
            held.lease_expires, self._expire, held, held.lease_start
        )

    def _report_wait_s(self, held: HeldTask) -> float:
        wait_s = held.claim.lease_ttl_ms / 3000
        if held.has_checkpoint:
            wait_s = min(wait_s, self._checkpoint_delay_s)
        if held.claim.progress_timeout_ms and held.has_progress:
            wait_s = min(wait_s, held.claim.progress_timeout_ms / 3000)
        return wait_s

    async def _until_due(self) -> None:
        loop = asyncio.get_running_loop()
        while True:
            self._wake.clear()
            due = self._wake_at = self._next_due()
            wait_s = due - loop.time()
            if wait_s <= 0:
                return
            try:
                async with asyncio.timeout(None if wait_s == math.inf else wait_s):
                    await self._wake.wait()
            except TimeoutError:
                if self._next_due() <= due:  # the keeper may have renewed the leases meanwhile
                    return

    def _next_due(self) -> float:
        return max(min(self._due.values(), default=math.inf), self._retry_at)

    async def _beat(self, candidates: Sequence[HeldTask], *, in_order: bool = True) -> bool:
        """Send one call at a time, so that an older checkpoint never overtakes a newer one."""
        async with self._sending if in_order else nullcontext():
            held = [task for task in candidates if task.key in self._held]
            if not held:
                return False
            reports = _within_budget([task.pending() for task in held])
            items = [_item(task, report) for task, report in zip(held, reports, strict=True)]
            sent_at = asyncio.get_running_loop().time()
            try:
                results = await self._tasks.heartbeat(items, timeout_ms=_timeout_ms(held))
            except CoordError as error:
                self._retry_at = sent_at + _RETRY_S
                self._outage.failed(error, tasks=len(items))
                return False
            self._outage.worked()
            for task, item, report, result in zip(held, items, reports, results, strict=True):
                if item.stop_error and item.stop_error == task.activity.stop_error:
                    task.activity.stop_error = ""
                self._take_result(task, report, result, sent_at)
            return True

    def _take_result(
        self, held: HeldTask, report: Report, result: ItemResult, sent_at: float
    ) -> None:
        if held.key not in self._held:
            return
        if result.error is None:
            held.confirm(report)
            self._schedule(held, sent_at)
        elif result.error.reason in LOST_REASONS:
            held.confirm(report)
            self._set_due(held, sent_at + held.claim.lease_ttl_ms / 3000)
            self._lose(held, result.error.reason)
        else:
            # The report is at fault, not the lease. It must never be repeated.
            held.confirm(report)
            self._set_due(held, asyncio.get_running_loop().time() + _RETRY_S)
            self._log.error("heartbeat refused", **held.log_fields, reason=result.error.reason)

    def _expire(self, held: HeldTask, lease_start: float) -> None:
        """Give up a lease that is over as far as this process knows. The keeper or the pause
        guard may have renewed it meanwhile."""
        if self._keeper is not None:
            self._keeper.hear()
        if held.key not in self._held:
            return
        if held.lease_start > lease_start:
            self._await_expiry(held)
        else:
            self._lose(held, "no heartbeat succeeded before its lease expired")

    def _lose(self, held: HeldTask, detail: str, loss: Loss = Loss.OTHER) -> None:
        if not held.activity.has_locks:
            self.remove(held)
        if held.settling or held.lost:
            # The store answers the commit itself. Only its retries are pointless from here on.
            held.lost = True
            return
        facts = {**held.log_fields, "fencing_token": held.claim.fencing_token, "detail": detail}
        if loss is Loss.CANCELLED:
            self._log.info("task cancelled", **facts)
        else:
            self._log.warning("lease lost", **facts)
        held.cancel(CancelReason.LEASE_LOST, detail, loss)


def is_late(held: HeldTask) -> bool:
    """Return whether a claim may have used up most of its lease before it arrived."""
    age_ms = (asyncio.get_running_loop().time() - held.lease_start) * 1000
    return age_ms >= held.claim.lease_ttl_ms * 2 / 3


def _timeout_ms(held: Sequence[HeldTask]) -> int:
    """Return a time-out that leaves time for another call, to another node, if this one hangs."""
    return max(min(task.claim.lease_ttl_ms for task in held) // 3, _MIN_TIMEOUT_MS)


def _item(held: HeldTask, report: Report) -> HeartbeatItem:
    works = held.activity.unfinished() if held.lost else ()
    running = min((f"{STILL_RUNNING}{one.name!s:.100}" for one in works if one.locks), default="")
    return HeartbeatItem(
        task_id=held.claim.task_id,
        fencing_token=held.claim.fencing_token,
        checkpoint=report.checkpoint,
        progress_permille=report.progress_permille,
        stop_error=held.activity.stop_error or running,
    )


def _within_budget(reports: Sequence[Report]) -> list[Report]:
    """Leave out the checkpoints that would make the call too large. They stay pending."""
    room = _MAX_CALL_BYTES
    kept = []
    for report in reports:
        size = len(report.checkpoint or b"")
        if size > room:
            kept.append(Report(None, None, report.mark - 1))
        else:
            room -= size
            kept.append(report)
    return kept
