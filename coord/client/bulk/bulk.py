"""Bulk actions: count the tasks or workflows that match a filter, then change them in batches."""

from __future__ import annotations

from collections import Counter
from collections.abc import AsyncGenerator, Sequence
from dataclasses import replace
from typing import Any, Final

from coord.client.bulk.filters import own_fields, shared_fields
from coord.client.bulk.types import (
    BulkAction,
    BulkFailure,
    BulkPlan,
    BulkProgress,
    TaskFilter,
    WorkflowFilter,
)
from coord.client.context import ClientContext
from coord.client.durations import Duration
from coord.client.transport.channel import ClientMethod
from coord.common.released_messages import as_free_text
from coord.pb import bulk_pb2 as pb
from coord.pb import common_pb2

_SERVICE = "/coord.v1.Bulk/"
BULK_FIND = ClientMethod(_SERVICE + "Find", pb.BulkFindRequest, pb.BulkFindResponse, bulky=True)
BULK_TASKS = ClientMethod(_SERVICE + "ApplyToTasks", pb.BulkTasksRequest, pb.BulkApplyResponse)
BULK_WORKFLOWS = ClientMethod(
    _SERVICE + "ApplyToWorkflows", pb.BulkWorkflowsRequest, pb.BulkApplyResponse
)

_SAMPLE: Final = 10
_BATCH: Final = 500
_KEPT_FAILURES: Final = 100


class Bulk:
    """Cancel, retry, delete or prioritize the tasks or workflows that match a filter:

        plan = await client.bulk.count(BulkAction.RETRY, TaskFilter(queue="emails"))
        result = await client.bulk.run(plan)

    `timeout_ms` applies to each underlying request."""

    def __init__(self, core: ClientContext) -> None:
        self._core = core

    async def count(
        self,
        action: BulkAction | str,
        where: TaskFilter | WorkflowFilter,
        *,
        revision: int = 0,
        priority: int | None = None,
        timeout_ms: Duration | None = None,
    ) -> BulkPlan:
        """Count what an action would change, and return a plan for `run`. Nothing is changed.
        PRIORITIZE applies only to tasks, and requires their new `priority`.

        The plan covers only what exists now, or existed at the `revision` of an earlier plan. For a
        retry or deletion, it must also have finished by then. With a filter on state, error or
        attributes, it must not have changed since. Raises NotFoundError if the queue does not
        exist, and InvalidArgumentError if the action applies to none of the states."""
        action = BulkAction(action)
        request = _find_request(action, where, revision, priority)
        request.limit, request.count_all = _SAMPLE, True
        count, excluded = 0, Counter[str]()
        sample: list[str] = []
        while True:
            page = await self._core.read(BULK_FIND, request, timeout_ms)
            count += page.count
            sample += page.ids[: _SAMPLE - len(sample)]
            excluded.update(dict(page.excluded))
            if not page.next:
                return BulkPlan(
                    action, where, page.revision, count, tuple(sample), dict(excluded), priority
                )
            request.revision, request.after = page.revision, page.next

    async def run(
        self, plan: BulkPlan, *, reason: str = "", timeout_ms: Duration | None = None
    ) -> BulkProgress:
        """Apply a plan to everything that still matches it, oldest first, and return the totals.
        `reason` is recorded with cancellations, and with the retries of workflows.

        The action is not atomic. If the call fails or is cancelled, the finished batches remain in
        effect, and running the same plan again does the rest."""
        last = BulkProgress(plan.count)
        async for progress in self.run_batches(plan, reason=reason, timeout_ms=timeout_ms):
            last = progress
        return last

    async def run_batches(
        self, plan: BulkPlan, *, reason: str = "", timeout_ms: Duration | None = None
    ) -> AsyncGenerator[BulkProgress]:
        """Like `run`, but yield the totals after each batch. The last ones are `finished`. The
        action stops if you stop iterating."""
        if not plan.revision and plan.count:
            raise ValueError("the plan has no revision: get one from `count`")
        request = _find_request(BulkAction(plan.action), plan.filter, plan.revision, plan.priority)
        request.limit = _BATCH
        progress = BulkProgress(plan.count)
        while plan.revision:
            page = await self._core.read(BULK_FIND, request, timeout_ms)
            # The state machine does not search errors, so it skips what has changed since.
            ids, searched_at = list(page.ids), page.searched_revision if plan.filter.error else 0
            while ids:
                reply = await self._apply(request, ids, reason, searched_at, timeout_ms)
                del ids[: reply.processed]
                progress = _advanced(progress, reply)
                yield progress
            if not page.ids:
                yield progress
            if not page.next:
                break
            request.after = page.next
        skipped = progress.total - progress.changed - progress.failed
        yield replace(progress, skipped=skipped, finished=True)

    async def _matches(self, plan: BulkPlan) -> AsyncGenerator[Sequence[str]]:
        """Yield the IDs that still match a plan, one batch at a time."""
        request = _find_request(BulkAction(plan.action), plan.filter, plan.revision, plan.priority)
        request.limit = _BATCH
        while plan.revision:
            page = await self._core.read(BULK_FIND, request, None)
            yield page.ids
            if not page.next:
                return
            request.after = page.next

    async def _apply(
        self,
        search: pb.BulkFindRequest,
        ids: Sequence[str],
        reason: str,
        unchanged_since: int,
        timeout_ms: Duration | None,
    ) -> pb.BulkApplyResponse:
        shared: Any = {
            "action": search.action,
            "ids": ids,
            "revision": search.revision,
            "reason": as_free_text(reason),
        }

        def for_tasks(header: common_pb2.RequestHeader) -> pb.BulkTasksRequest:
            queue, states = search.tasks.queue, search.tasks.states
            return pb.BulkTasksRequest(
                header=header,
                queue=queue,
                states=states,
                unchanged_since=unchanged_since,
                priority=search.priority if search.HasField("priority") else None,
                **shared,
            )

        def for_workflows(header: common_pb2.RequestHeader) -> pb.BulkWorkflowsRequest:
            name, states = search.workflows.name, search.workflows.states
            return pb.BulkWorkflowsRequest(header=header, name=name, states=states, **shared)

        if search.HasField("tasks"):
            return await self._core.write(BULK_TASKS, for_tasks, timeout_ms)
        return await self._core.write(BULK_WORKFLOWS, for_workflows, timeout_ms)


def _advanced(progress: BulkProgress, reply: pb.BulkApplyResponse) -> BulkProgress:
    changed, failed = progress.changed + reply.changed, progress.failed + len(reply.failures)
    failures = [BulkFailure(one.id, one.error.reason, one.error.message) for one in reply.failures]
    return BulkProgress(
        max(progress.total, changed + failed),
        changed,
        failed,
        failures=(*progress.failures, *failures)[:_KEPT_FAILURES],
    )


def _find_request(
    action: BulkAction, where: TaskFilter | WorkflowFilter, revision: int, priority: int | None
) -> pb.BulkFindRequest:
    if not isinstance(where, TaskFilter | WorkflowFilter):
        raise TypeError(f"expected a TaskFilter or WorkflowFilter, not {type(where).__name__}")
    request = pb.BulkFindRequest(
        action=f"BULK_ACTION_{action.name}",
        revision=revision,
        priority=priority,
        **shared_fields(where),
    )
    if isinstance(where, TaskFilter):
        request.tasks.CopyFrom(pb.TaskFilter(**own_fields(where)))
        request.tasks.SetInParent()
    else:
        request.workflows.CopyFrom(pb.WorkflowFilter(**own_fields(where)))
        request.workflows.SetInParent()
    return request
