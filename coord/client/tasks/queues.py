"""Queue statistics, settings, pausing and deletion."""

from __future__ import annotations

import builtins
from collections.abc import Mapping, Sequence
from dataclasses import fields

from coord.client.context import ClientContext
from coord.client.durations import Duration, enum_number, to_ms
from coord.client.paging import Pager
from coord.client.scheduling_types import ActivityPoint, QueueStats
from coord.client.tasks.task_types import TaskType, list_types
from coord.client.transport.channel import ClientMethod
from coord.client.transport.errors import (
    NotFoundError,
)
from coord.client.transport.stale import Stale
from coord.client.types import (
    FairnessCharge,
    OrderPolicy,
    PlacementPolicy,
    QueueInfo,
    RetentionPolicy,
    TaskState,
)
from coord.common.pointers import MAX_INLINE_BYTES
from coord.pb import activity_pb2, common_pb2
from coord.pb import task_pb2 as pb

_SERVICE = "/coord.v1.Tasks/"
LIST_QUEUES = ClientMethod(
    _SERVICE + "ListQueues", pb.ListQueuesRequest, pb.ListQueuesResponse, bulky=True
)
QUEUE_STATS = ClientMethod(_SERVICE + "QueueStats", pb.QueueStatsRequest, pb.QueueStatsResponse)
PAUSE_QUEUE = ClientMethod(_SERVICE + "PauseQueue", pb.PauseQueueRequest, pb.PauseQueueResponse)
SET_PRIORITY = ClientMethod(
    "/coord.v1.Tasks/SetPriority", pb.SetTaskPriorityRequest, pb.SetTaskPriorityResponse
)
PAUSE_TASK = ClientMethod(_SERVICE + "Pause", pb.PauseTaskRequest, pb.PauseTaskResponse)
SET_QUEUE = ClientMethod(_SERVICE + "SetQueue", pb.SetQueueRequest, pb.SetQueueResponse)
DELETE_QUEUE = ClientMethod(_SERVICE + "DeleteQueue", pb.DeleteQueueRequest, pb.DeleteQueueResponse)
CLEAR_CACHE = ClientMethod(_SERVICE + "ClearCache", pb.ClearCacheRequest, pb.ClearCacheResponse)
ACTIVITY = ClientMethod(
    "/coord.v1.Activity/Get", activity_pb2.GetActivityRequest, activity_pb2.GetActivityResponse
)


class Queues:
    """Inspect and manage task queues. A queue is created when its first task is submitted."""

    def __init__(self, core: ClientContext) -> None:
        self._core = core

    async def list(
        self, *, stale: Stale | None = None, timeout_ms: Duration | None = None
    ) -> builtins.list[QueueInfo]:
        """Return all queues, sorted by name."""
        request = pb.ListQueuesRequest()
        pager = Pager(self._core, timeout_ms, stale=stale)
        return await pager.collect(LIST_QUEUES, request, "queues", queue_from, after_queue="queue")

    async def get(
        self, queue: str, *, stale: Stale | None = None, timeout_ms: Duration | None = None
    ) -> QueueInfo:
        """Return a queue. Raises NotFoundError if it does not exist."""
        request = pb.ListQueuesRequest(queue=queue)
        reply = await self._core.read(LIST_QUEUES, request, timeout_ms, stale=stale)
        for info in reply.queues:
            if info.queue == queue:
                return queue_from(info)
        raise NotFoundError(f"queue {queue!r} not found", "QUEUE_NOT_FOUND")

    async def task_types(
        self, queue: str = "", *, stale: Stale | None = None, timeout_ms: Duration | None = None
    ) -> builtins.list[TaskType]:
        """Return the task types that workers have declared in one queue or in all, sorted by queue,
        name and version. A task that is submitted by name gets their options."""
        return await list_types(self._core, queue, stale, timeout_ms)

    async def stats(
        self, queue: str, *, stale: Stale | None = None, timeout_ms: Duration | None = None
    ) -> QueueStats:
        """Return how well a queue's workers are keeping up, and how many slots it could use. Raises
        NotFoundError if the queue does not exist."""
        request = pb.QueueStatsRequest(queue=queue)
        found = await self._core.read(QUEUE_STATS, request, timeout_ms, stale=stale)
        return QueueStats(**{one.name: getattr(found, one.name) for one in fields(QueueStats)})

    async def activity(
        self,
        window_ms: Duration = 300_000,
        *,
        stale: Stale | None = None,
        timeout_ms: Duration | None = None,
    ) -> builtins.list[ActivityPoint]:
        """Return the throughput and backlog of all queues over the last `window_ms`, at most an
        hour, as up to 120 intervals, oldest first. Nodes record this in memory, so the series
        starts no earlier than the responding node did."""
        request = activity_pb2.GetActivityRequest(window_ms=to_ms(window_ms))
        reply = await self._core.read(ACTIVITY, request, timeout_ms, stale=stale)
        step_ms = reply.step_ms
        return [
            ActivityPoint(p.unix_ms, step_ms, p.submitted, p.completed, p.dead, p.ready, p.running)
            for p in reply.points
        ]

    async def pause(self, queue: str, *, timeout_ms: Duration | None = None) -> None:
        """Pause a queue. It still accepts tasks, but none can be claimed until it is resumed."""
        await self._pause(queue, True, timeout_ms)

    async def resume(self, queue: str, *, timeout_ms: Duration | None = None) -> None:
        """Resume a paused queue."""
        await self._pause(queue, False, timeout_ms)

    async def configure(
        self,
        queue: str,
        *,
        quota_tasks: int | None = None,
        quota_bytes: int | None = None,
        policy: RetentionPolicy | None = None,
        retries_per_minute: int | None = None,
        weights: Mapping[str, int] | None = None,
        order: OrderPolicy | None = None,
        ageing_ms: Duration | None = None,
        speeds: Sequence[int] = (),
        fairness_charge: FairnessCharge | None = None,
        placement: PlacementPolicy | None = None,
        placement_seed: int | None = None,
        events_topic: str | None = None,
        timeout_ms: Duration | None = None,
    ) -> None:
        """Update the given settings of a queue, creating the queue if needed. For the quotas and
        `retries_per_minute`, 0 means unlimited. `weights` maps fairness keys to tenant shares; the
        default weight is 1.

        `order`, `ageing_ms` and `speeds` also apply to tasks that are already ready. `ageing_ms` is
        the waiting time that equals one priority level; with 0, priority always wins. `speeds`
        lists up to 8 worker speeds for the `COST` order to distinguish. A worker's speed is its
        "speed" label.

        `placement` chooses among waiting workers. `placement_seed` seeds the `RANDOM` policy: the
        same seed assigns the same tasks to the same workers.

        `events_topic` is the topic for the queue's approvals, dead and parked runs and exhausted
        budgets; see docs/guides/notifications.md. With "", the queue publishes no events.
        """
        hint = ": use order= or placement= for the other policies"
        number = enum_number("policy", policy, RetentionPolicy, hint)
        order_number = enum_number("order", order, OrderPolicy)
        charge_number = enum_number("fairness_charge", fairness_charge, FairnessCharge)
        placement_number = enum_number("placement", placement, PlacementPolicy)

        def build(header: common_pb2.RequestHeader) -> pb.SetQueueRequest:
            return pb.SetQueueRequest(
                header=header,
                queue=queue,
                quota_tasks=quota_tasks,
                quota_bytes=quota_bytes,
                policy=number,
                retries_per_minute=retries_per_minute,
                weights=weights,
                order=order_number,
                ageing_ms=to_ms(ageing_ms),
                speeds=speeds,
                fairness_charge=charge_number,
                placement=placement_number,
                placement_seed=placement_seed,
                events_topic=events_topic,
            )

        await self._core.write(SET_QUEUE, build, timeout_ms)

    async def delete(
        self, queue: str, *, force: bool = False, timeout_ms: Duration | None = None
    ) -> int:
        """Delete a queue and all of its tasks, and return the number of tasks deleted. `timeout_ms`
        applies to each underlying request. If the deletion is interrupted, call this again to
        resume it.

        Raises FailedPreconditionError (QUEUE_NOT_EMPTY) if the queue has unfinished tasks. Pass
        `force` to cancel them instead.
        """

        def build(header: common_pb2.RequestHeader) -> pb.DeleteQueueRequest:
            return pb.DeleteQueueRequest(header=header, queue=queue, force=force)

        deleted = 0
        while True:
            reply = await self._core.write(DELETE_QUEUE, build, timeout_ms)
            if self._core.on_deletion:
                self._core.on_deletion(reply.revision)
            deleted += reply.deleted
            if not reply.remaining:
                return deleted

    async def clear_cache(
        self,
        queue: str,
        *,
        type: str | None = None,  # noqa: A002 - as in TaskSpec
        payload: bytes | None = None,
        timeout_ms: Duration | None = None,
    ) -> int:
        """Remove cached results and return their number: all of a queue, those of one task `type`,
        or that of one `payload` of the type. A payload above 1 MiB clears the whole type.
        `timeout_ms` applies to each underlying request.

        Raises NotFoundError if the queue does not exist.
        """
        if type is not None and payload is not None and len(payload) > MAX_INLINE_BYTES:
            payload = None

        def build(header: common_pb2.RequestHeader) -> pb.ClearCacheRequest:
            return pb.ClearCacheRequest(header=header, queue=queue, type=type, payload=payload)

        removed = 0
        while True:
            reply = await self._core.write(CLEAR_CACHE, build, timeout_ms)
            removed += reply.removed
            if not reply.more:
                return removed

    async def _pause(self, queue: str, paused: bool, timeout_ms: Duration | None) -> None:
        def build(header: common_pb2.RequestHeader) -> pb.PauseQueueRequest:
            return pb.PauseQueueRequest(header=header, queue=queue, paused=paused)

        await self._core.write(PAUSE_QUEUE, build, timeout_ms)


def queue_from(info: pb.QueueInfo) -> QueueInfo:
    return QueueInfo(
        queue=info.queue,
        paused=info.paused,
        ready=info.ready,
        scheduled=info.scheduled,
        claimed=info.claimed,
        submitted_total=info.submitted_total,
        completed_total=info.completed_total,
        dead_total=info.dead_total,
        cancelled_total=info.cancelled_total,
        lost_leases_total=info.lost_leases_total,
        retried_total=info.retried_total,
        dead=info.dead,
        oldest_ready_ms=info.oldest_ready_ms,
        kept=info.kept,
        size_bytes=info.size_bytes,
        tombstones=info.tombstones,
        forgotten_early_total=info.forgotten_early_total,
        quota_tasks=info.quota_tasks,
        quota_bytes=info.quota_bytes,
        policy=RetentionPolicy(info.policy or RetentionPolicy.REFUSE),
        full_by=info.full_by,
        deleting=info.deleting,
        retries_per_minute=info.retries_per_minute,
        paused_by_task_id=info.paused_by_task_id,
        blocked=info.blocked if info.HasField("blocked") else None,
        order=OrderPolicy(info.order or OrderPolicy.FIFO),
        ageing_ms=info.ageing_ms,
        speeds=tuple(info.speeds),
        fairness_charge=FairnessCharge(info.fairness_charge or FairnessCharge.COUNT),
        reordering=info.reordering,
        placement=PlacementPolicy(info.placement or PlacementPolicy.FIRST_COME),
        placement_seed=info.placement_seed,
        suspended=info.suspended,
        cached_results=info.cached_results,
        cache_hits_total=info.cache_hits_total,
        cache_misses_total=info.cache_misses_total,
        evictable_tasks=info.evictable_tasks,
        evictable_bytes=info.evictable_bytes,
        events_topic=info.events_topic,
        events_dropped_total=info.events_dropped_total,
        events_drop_reason=info.events_drop_reason,
    )


class TaskPriorities:
    """The methods of `Tasks` that change when a task runs."""

    _core: ClientContext

    async def set_priority(
        self, task_id: str, priority: int, *, timeout_ms: Duration | None = None
    ) -> TaskState:
        """Change the priority of an unfinished task, or of its whole gang, and return its state.
        Higher values run first. A running task is not interrupted: the priority applies when it is
        next queued. Raises FailedPreconditionError (TASK_FINISHED) if the task has finished."""
        if not isinstance(priority, int):
            raise TypeError(f"priority must be an integer, not {type(priority).__name__}")

        def build(header: common_pb2.RequestHeader) -> pb.SetTaskPriorityRequest:
            return pb.SetTaskPriorityRequest(header=header, task_id=task_id, priority=priority)

        return TaskState((await self._core.write(SET_PRIORITY, build, timeout_ms)).state)

    async def pause(self, task_id: str, *, timeout_ms: Duration | None = None) -> TaskState:
        """Pause a task and its descendants, and return its state. Running steps finish, and nothing
        new starts until `resume`. Raises FailedPreconditionError (TASK_FINISHED) if the task has
        finished."""
        return await self._pause(task_id, False, timeout_ms)

    async def resume(self, task_id: str, *, timeout_ms: Duration | None = None) -> TaskState:
        """End the pause of a task, if it has one, and return its state. The pause of an ancestor
        still applies: see `Task.paused_by`."""
        return await self._pause(task_id, True, timeout_ms)

    async def _pause(self, task_id: str, resume: bool, timeout_ms: Duration | None) -> TaskState:
        def build(header: common_pb2.RequestHeader) -> pb.PauseTaskRequest:
            return pb.PauseTaskRequest(header=header, task_id=task_id, resume=resume)

        return TaskState((await self._core.write(PAUSE_TASK, build, timeout_ms)).state)
