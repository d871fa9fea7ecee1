"""The settlement of attempts: the worker tells the cluster how an attempt ended, and repeats that
until it has an answer.

Repeating is safe, because every call carries the fencing token. At worst the store says that the
worker does not hold the task any more. Then nothing of this attempt counts.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import random
import uuid
from collections import OrderedDict
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import field
from functools import partial
from typing import Any, cast

from agentnode.base.held import LOST_REASONS, SIGNALLED, CancelReason, HeldTask, Loss
from agentnode.base.masking import masked
from agentnode.base.outcome import (
    Done,
    Failed,
    Outcome,
    Restarted,
    Stopped,
    Suspended,
    Unhandled,
    bounded,
    give_up_locks,
)
from agentnode.base.ports import (
    CoordError,
    DefiniteError,
    ErrorClass,
    HeldTasksApi,
    IndefiniteError,
    is_worth_repeating,
)
from agentnode.base.prerequisites import Client, with_prerequisites
from agentnode.base.quota import is_cluster_full
from agentnode.worker.heartbeat import Heartbeats
from coord.common.causes import ReturnCause
from coord.common.durations import backoff
from coord.common.pointers import MAX_INLINE_BYTES
from coord.common.records import dataclass
from coord.common.released_messages import CHANGED
from coord.pb.task_pb2 import Restart

_BACKOFF_FIRST_S = 0.05
_BACKOFF_MAX_S = 2.0
_RETURN_FIRST_MS = 1_000
_RETURN_MAX_MS = 30_000
_MAX_RETURNS = 10_000
_DROPPED, _ABANDONED = "task dropped", "task abandoned, outcome unknown"
_MAY_PASS = frozenset({"TOPIC_FULL", "OFFSET_MISMATCH", "DELIVERY_LOST"})


@dataclass(frozen=True, slots=True)
class Ending:
    """The end of an attempt, for the log."""

    event: str
    level: int = logging.INFO
    facts: Mapping[str, object] = field(default_factory=dict)


class Settlement:
    """The calls that commit results, report failures and give tasks back."""

    def __init__(self, client: Client, tasks: HeldTasksApi, heartbeats: Heartbeats) -> None:
        self._client = client
        self._tasks = tasks
        self._heartbeats = heartbeats
        self._returns = Returns()
        # A fingerprint of the code misses its configuration, so a changed run gets a unique one.
        self._own_fingerprint = uuid.uuid4().hex[:16]

    async def settle(self, held: HeldTask, outcome: Outcome) -> Ending:
        """Do what the outcome asks for. A cancelled attempt can at most still commit."""
        try:
            if held.activity.stop_error:
                await self._heartbeats.report_stop_error(held)
            ending = await self._settle(held, outcome)
            if ending.event in (_DROPPED, _ABANDONED):
                await self.confirm_stop(held)
            return ending
        finally:
            if isinstance(outcome, Done):
                give_up_locks(outcome.locks)

    async def _settle(self, held: HeldTask, outcome: Outcome) -> Ending:
        if isinstance(outcome, Suspended):
            return Ending("task waits", facts={"waits_for": outcome.waits_for})
        if held.lost:
            level = logging.INFO if held.loss is Loss.CANCELLED else logging.WARNING
            return Ending(_DROPPED, level, {"reason": held.cancel_detail})
        if held.was_signalled():
            await self._store_last_checkpoint(held)
            return await self.give_back(held, f"{CancelReason.DRAIN}: {SIGNALLED}")
        if isinstance(outcome, Done):
            return await self._commit(held, outcome)
        if isinstance(outcome, Restarted):
            return await self._restart(held, outcome)
        if isinstance(outcome, Unhandled):
            if outcome.changed:
                outcome = Unhandled(CHANGED + outcome.reason, self._own_fingerprint, outcome.cause)
            return await (self._park if outcome.rejected_by else self._pass_on)(held, outcome)
        if held.cancel_reason is CancelReason.DRAIN:
            await self._store_last_checkpoint(held)
            return await self.give_back(held, str(held.cancel_reason))
        if isinstance(outcome, Stopped) and held.ends_at is not None:
            return await self.give_back(held, str(CancelReason.STOPPED))
        if held.cancel_reason is CancelReason.TIMEOUT:
            outcome = Failed(f"{held.cancel_reason}: {held.cancel_detail}")
        if isinstance(outcome, Stopped):
            outcome = Failed("the handler stopped unexpectedly")
        await self._store_last_checkpoint(held)
        return await self._report_failure(held, outcome)

    async def confirm_stop(self, held: HeldTask) -> None:
        """Tell the cluster that a lost attempt has stopped, so that its locks pass on without
        waiting for its lease to expire. The release is refused, but has that effect."""
        if held.activity.has_locks:
            with contextlib.suppress(CoordError):
                await self._tasks.release(held.claim)

    async def give_back(self, held: HeldTask, reason: str = "") -> Ending:
        """Release the task. The attempt does not count. With a `reason`, the handler has begun."""
        refusal = await _deliver(held, lambda: self._tasks.release(held.claim, reason=reason))
        return _refused(refusal) or Ending("task given back")

    async def _pass_on(self, held: HeldTask, outcome: Unhandled) -> Ending:
        """Release the task, because another worker, or a later try, may be able to handle it. The
        delay grows each time the task comes back. The attempt does not count."""
        if not outcome.changed:
            await self._store_last_checkpoint(held)
        delay_ms = outcome.delay_ms or self._returns.next_delay_ms(held.claim.task_id)
        release = partial(
            self._tasks.release, held.claim, reason=outcome.reason, cause=outcome.cause
        )
        refusal = await _deliver(held, partial(release, delay_ms=delay_ms))
        facts = {"reason": outcome.reason, "delay_ms": delay_ms}
        level = logging.WARNING if self._returns.is_news(outcome.reason) else logging.DEBUG
        if outcome.cause == ReturnCause.STAYS_ON_RELEASE:
            level, facts = logging.INFO, {"reason": outcome.reason, "release": held.claim.release}
        return _refused(refusal) or Ending("task passed on", level, facts)

    async def _park(self, held: HeldTask, outcome: Unhandled) -> Ending:
        """Release the task for workers with other code. The attempt does not count."""
        release = partial(
            self._tasks.release, held.claim, reason=outcome.reason, cause=outcome.cause
        )
        refusal = await _deliver(held, partial(release, rejected_by=outcome.rejected_by))
        level = logging.WARNING if self._returns.is_news(outcome.reason) else logging.DEBUG
        return _refused(refusal) or Ending("task parked", level, {"reason": outcome.reason})

    async def _restart(self, held: HeldTask, outcome: Restarted) -> Ending:
        async def restart() -> None:
            state, form = outcome.state, cast("Any", outcome.form)
            if len(state) > MAX_INLINE_BYTES:
                state = await self._client.blobs.upload_value(state, task_id=held.claim.task_id)
            wanted = Restart(
                state=state, form=form, labels=outcome.labels, fairness_key=outcome.tenant
            )
            await self._tasks.release(held.claim, restart=wanted)

        await self._store_last_checkpoint(held)
        refusal = await _deliver(held, restart)
        if refusal is None or held.lost or refusal.reason in LOST_REASONS:
            return _refused(refusal) or Ending("task restarted", logging.DEBUG)
        failed = Failed(bounded(f"the restart was rejected: {refusal}"), retryable=False)
        return await self._report_failure(held, failed)

    async def _commit(self, held: HeldTask, outcome: Done) -> Ending:
        refusal = await _deliver(held, partial(self._complete, held, outcome))
        if refusal is None or held.lost or refusal.reason in LOST_REASONS:
            return _refused(refusal) or Ending("task committed")
        # The result itself is refused, for example as too large. Another attempt would produce the
        # same one, unless the refusal is about the messages in the commit.
        text = bounded(f"the result was rejected: {refusal}")
        return await self._report_failure(held, Failed(text, refusal.reason in _MAY_PASS))

    async def _complete(self, held: HeldTask, outcome: Done) -> None:
        result = outcome.result
        if len(result) > MAX_INLINE_BYTES:
            result = await self._client.blobs.upload_value(result, task_id=held.claim.task_id)
        complete = partial(self._tasks.complete, held.claim, result, commit=outcome.commit)
        is_old = held.claim.is_behind
        await with_prerequisites(
            self._client,
            outcome.prerequisites,
            complete,
            outcome.commit.children if outcome.commit else (),
            is_old=is_old,
            is_spared=held.claim.is_spared,
        )

    async def _report_failure(self, held: HeldTask, failed: Failed) -> Ending:
        error = masked(failed.error)
        fail = partial(
            self._tasks.fail,
            held.claim,
            error,
            retryable=failed.retryable,
            retry_after_ms=failed.retry_after_ms,
        )
        charges = dict.fromkeys(failed.unused_budgets, 0) or None
        given: dict[str, object] = {"charges": charges, "fault": failed.fault}
        if failed.overloaded:
            given["error_class"] = ErrorClass.OVERLOAD
        refusal = await _deliver_with(held, fail, **given)
        free = {"overloaded": True} if failed.overloaded else {}
        return _refused(refusal) or Ending(
            "task failed",
            logging.WARNING if failed.retryable else logging.ERROR,
            {"error": error, "retryable": failed.retryable, **free},
        )

    async def _store_last_checkpoint(self, held: HeldTask) -> None:
        """Store the checkpoint from which the next attempt starts. There is only one try: others
        wait for this task, and a missing checkpoint costs time, not correctness."""
        if held.has_checkpoint:
            await self._heartbeats.confirm(held)


class Returns:
    """The number of times that this worker has given back tasks that it cannot handle. Only the
    latest of these tasks are counted."""

    def __init__(self, most: int = _MAX_RETURNS) -> None:
        self._most = most
        self._times: OrderedDict[str, int] = OrderedDict()
        self._reasons: set[str] = set()

    def next_delay_ms(self, task_id: str) -> int:
        """Return the delay: a second the first time, then twice as long each time, and at most half
        a minute. It is up to a fifth shorter, so that tasks of one moment do not all come back in
        one moment."""
        times = self._times.pop(task_id, 0)
        self._times[task_id] = times + 1
        if len(self._times) > self._most:
            self._times.popitem(last=False)
        delay_ms = backoff(_RETURN_FIRST_MS, _RETURN_MAX_MS, times)
        return int(delay_ms * random.uniform(0.8, 1.0))

    def is_news(self, reason: str) -> bool:
        """Return whether this is the first task with this reason."""
        known = reason in self._reasons
        if len(self._reasons) < self._most:
            self._reasons.add(reason)
        return not known


async def _deliver_with(
    held: HeldTask, call: Callable[..., Awaitable[object]], **given: object
) -> CoordError | None:
    """Deliver a failure together with its charges and its class. If the cluster refuses those,
    deliver the failure alone."""
    refusal = await _deliver(held, partial(call, **given))
    if refusal is None or refusal.reason in LOST_REASONS or not any(given.values()):
        return refusal
    return await _deliver(held, call) if isinstance(refusal, DefiniteError) else refusal


async def _deliver(held: HeldTask, call: Callable[[], Awaitable[object]]) -> CoordError | None:
    """Call until there is an answer or the lease is over. Return the refusal, if the answer is
    one."""
    unsure, backoff_s = False, _BACKOFF_FIRST_S
    while True:
        try:
            await call()
        except CoordError as error:
            if unsure and error.reason == "TASK_FINISHED":
                # That was this worker's earlier call, whose answer was lost.
                return None
            if held.lost or not (is_worth_repeating(error) or is_cluster_full(error)):
                return error
            unsure = unsure or isinstance(error, IndefiniteError)
        else:
            return None
        await asyncio.sleep(backoff_s)
        backoff_s = backoff(backoff_s, _BACKOFF_MAX_S)


def _refused(refusal: CoordError | None) -> Ending | None:
    if refusal is None:
        return None
    unknown = isinstance(refusal, IndefiniteError)
    return Ending(
        _ABANDONED if unknown else _DROPPED,
        logging.WARNING,
        {"reason": refusal.reason, "error": str(refusal)},
    )
