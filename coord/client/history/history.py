"""The run history: finished tasks and workflows."""

from __future__ import annotations

import builtins
import re
from collections.abc import Iterable, Mapping
from functools import partial
from typing import Final

from coord.client.blobs.large_values import resolved
from coord.client.context import ClientContext
from coord.client.durations import Duration, to_ms
from coord.client.history.convert import attempts_from, details_from, gaps_from, run_from
from coord.client.history.costs import CostReport, ModelCall, Tally, call_from
from coord.client.history.large_results import load_result
from coord.client.history.types import (
    HistoryGap,
    HistoryStatus,
    Run,
    RunAttempt,
    RunDetails,
    RunPage,
)
from coord.client.paging import Pager
from coord.client.transport.channel import ClientMethod
from coord.client.transport.errors import NotFoundError, PermissionDeniedError
from coord.client.transport.stale import Stale
from coord.pb import common_pb2
from coord.pb import history_pb2 as pb

_SERVICE = "/coord.v1.History/"
LIST_RUNS = ClientMethod(_SERVICE + "List", pb.ListRunsRequest, pb.ListRunsResponse, bulky=True)
GET_RUN = ClientMethod(_SERVICE + "Get", pb.GetRunRequest, pb.GetRunResponse, bulky=True)
GET_COST = ClientMethod(_SERVICE + "GetCost", pb.GetCostRequest, pb.GetCostResponse, bulky=True)
HISTORY_STATUS = ClientMethod(
    _SERVICE + "Status", pb.HistoryStatusRequest, pb.HistoryStatusResponse, bulky=True
)
CONFIGURE_HISTORY = ClientMethod(
    _SERVICE + "Configure", pb.ConfigureHistoryRequest, pb.ConfigureHistoryResponse
)
SET_QUEUE_HISTORY = ClientMethod(
    _SERVICE + "SetQueue", pb.SetQueueHistoryRequest, pb.SetQueueHistoryResponse
)
SET_COST_LABEL = ClientMethod(
    _SERVICE + "SetCostLabel", pb.SetCostLabelRequest, pb.SetCostLabelResponse
)
ERASE_RUNS = ClientMethod(_SERVICE + "Erase", pb.EraseRunsRequest, pb.EraseRunsResponse)

_TASK_ID: Final = re.compile(r"t[1-9][0-9]{0,19}")


class History:
    """Search and read finished tasks and workflows, also after the cluster has purged them. Each
    node has its own history, and the leader's is read unless you pass `stale`."""

    def __init__(self, core: ClientContext) -> None:
        self._core = core

    async def list(
        self,
        *,
        kind: str = "",
        queue: str = "",
        type: str = "",  # noqa: A002
        states: Iterable[object] = (),
        labels: Mapping[str, str] | None = None,
        error: str = "",
        since_unix_ms: int = 0,
        until_unix_ms: int = 0,
        workflow_id: str = "",
        parent_task_id: str = "",
        limit: int = 100,
        before: int = 0,
        stale: Stale | None = None,
        timeout_ms: Duration | None = None,
    ) -> RunPage:
        """Return up to `limit` runs that match every given filter, newest first.

        `kind` is "task" or "workflow". `type` is the type of a task or the name of a workflow's
        definition. `states` are names such as "dead", or members of `TaskState` and
        `WorkflowState`. `error` is text in the error of any attempt, ignoring case. The times apply
        to the end of a run. `workflow_id` selects a workflow with its tasks and child workflows.
        `before` is `next_before` of the previous page."""
        if limit < 1:
            raise ValueError(f"limit must be at least 1, not {limit}")
        request = pb.ListRunsRequest(
            kind=kind,
            queue=queue,
            type=type,
            states=[states] if isinstance(states, str) else [str(one) for one in states],
            labels=labels,
            error=error,
            since_unix_ms=since_unix_ms,
            until_unix_ms=until_unix_ms,
            workflow_id=workflow_id,
            parent_task_id=parent_task_id,
            before_revision=before,
        )
        runs, gaps = builtins.list[Run](), dict[HistoryGap, None]()
        pager, more = Pager(self._core, timeout_ms, limit, stale), "next_before_revision"
        async for reply in pager.pages(LIST_RUNS, request, "runs", more=more, before_revision=more):
            runs += map(run_from, reply.runs)
            gaps |= dict.fromkeys(gaps_from(reply.gaps))  # another node may serve the next page
        return RunPage(tuple(runs), reply.next_before_revision, tuple(gaps), reply.enabled)

    async def get(
        self,
        run_id: str,
        *,
        kind: str = "",
        omit_values: bool = False,
        omit_large: bool = False,
        stale: Stale | None = None,
        timeout_ms: Duration | None = None,
    ) -> RunDetails:
        """Return a finished task or workflow with everything that was recorded of it. `kind` is
        needed only for a workflow whose ID is also that of a task. `omit_values` leaves out the
        input, the result and the outcomes of steps. With `omit_large`, a short note replaces a
        result of more than 1 MiB. Raises NotFoundError."""
        if kind not in ("", "task", "workflow"):
            raise ValueError(f"kind must be 'task', 'workflow' or empty, not {kind!r}")
        as_task = pb.GetRunRequest(task_id=run_id, omit_values=omit_values)
        as_workflow = pb.GetRunRequest(workflow_id=run_id, omit_values=omit_values)
        as_task.accept_pointers = as_workflow.accept_pointers = not omit_large
        if kind == "workflow" or not (kind or _TASK_ID.fullmatch(run_id)):
            return details_from(await self._pages(as_workflow, stale, timeout_ms))
        try:
            return details_from(await self._pages(as_task, stale, timeout_ms))
        except NotFoundError as no_task:
            if kind:
                raise
            try:
                return details_from(await self._pages(as_workflow, stale, timeout_ms))
            except NotFoundError, PermissionDeniedError:
                raise no_task from None

    async def attempts(
        self, task_id: str, *, stale: Stale | None = None, timeout_ms: Duration | None = None
    ) -> builtins.list[RunAttempt]:
        """Return the attempts of a task so far, whether or not it has finished. The last one may
        have the outcome "running". The list is empty for an unknown task."""
        request = pb.GetRunRequest(task_id=task_id, attempts_only=True)
        return attempts_from(await self._pages(request, stale, timeout_ms))

    async def cost(
        self,
        *,
        by: str = "",
        run_id: str = "",
        kind: str = "",
        queue: str = "",
        labels: Mapping[str, str] | None = None,
        since_unix_ms: int = 0,
        until_unix_ms: int = 0,
        interval_ms: Duration = 0,
        max_calls: int | None = None,
        use_totals: bool | None = None,
        stale: Stale | None = None,
        timeout_ms: Duration | None = None,
    ) -> CostReport:
        """Add up the model calls that match every given filter, including those of failed attempts
        and unfinished runs.

        `by` groups them by "model", "type", "queue", "task", "run" (the outermost task or workflow)
        or "label:KEY". `run_id` selects a task or workflow with its descendants; `kind` is needed
        only for a workflow whose ID looks like a task's. `interval_ms` also adds them up over time.

        The hourly totals, which last 400 days, answer as far as the query allows, and the history
        answers the rest. With `max_calls`, counting stops after about that many of the history's
        newest calls. `use_totals` defaults to true unless `max_calls` is set."""
        request = pb.GetCostRequest(
            by=by,
            queue=queue,
            labels=labels,
            since_unix_ms=since_unix_ms,
            until_unix_ms=until_unix_ms,
            interval_ms=to_ms(interval_ms),
            use_totals=max_calls is None if use_totals is None else use_totals,
        )
        _select_run(request, run_id, kind)
        pager, more = Pager(self._core, timeout_ms, None, stale), "next_before_revision"
        tally = Tally()
        async for page in pager.pages(
            GET_COST, request, "groups", more=more, before_revision=more, cursor="cursor"
        ):
            tally.add(page)
            if max_calls is not None and tally.history_calls >= max_calls and not page.from_totals:
                break
        return tally.report(page)

    async def model_calls(
        self,
        run_id: str,
        *,
        kind: str = "",
        descendants: bool = False,
        limit: int | None = None,
        stale: Stale | None = None,
        timeout_ms: Duration | None = None,
    ) -> builtins.list[ModelCall]:
        """Return the model calls of a task so far, oldest first, or only the newest `limit`.
        `descendants` adds those of its children at any depth, which a workflow always includes."""
        if not run_id:
            raise ValueError("run_id must be the ID of a task or workflow, not empty")
        request = pb.GetCostRequest(list_calls=True)
        _select_run(request, run_id, kind)
        request.omit_descendants = bool(request.task_id) and not descendants
        pager, more = Pager(self._core, timeout_ms, limit, stale), "next_before_revision"
        calls = await pager.collect(
            GET_COST, request, "calls", call_from, more=more, before_revision=more
        )
        return calls[:limit][::-1]

    async def status(
        self, *, stale: Stale | None = None, timeout_ms: Duration | None = None
    ) -> HistoryStatus:
        """Return the settings, and the size and gaps of the answering node's history."""
        request = pb.HistoryStatusRequest()
        reply = await self._core.read(HISTORY_STATUS, request, timeout_ms, stale=stale)
        return HistoryStatus(
            reply.enabled,
            reply.retention_ms,
            reply.budget_bytes,
            tuple(reply.excluded_queues),
            reply.header.node_id,
            reply.database_bytes,
            reply.value_bytes,
            gaps_from(reply.gaps),
            reply.problem,
            tuple(reply.cost_labels),
        )

    async def configure(
        self,
        *,
        enabled: bool | None = None,
        retention_ms: Duration | None = None,
        budget_bytes: int | None = None,
        timeout_ms: Duration | None = None,
    ) -> None:
        """Change the settings of the whole cluster; None keeps a setting. The budget is the disk
        space on each node. Disabling stops the recording and keeps what was recorded."""

        def build(header: common_pb2.RequestHeader) -> pb.ConfigureHistoryRequest:
            request = pb.ConfigureHistoryRequest(
                header=header, retention_ms=to_ms(retention_ms), budget_bytes=budget_bytes
            )
            if enabled is not None:
                request.enabled = enabled
            return request

        await self._core.write(CONFIGURE_HISTORY, build, timeout_ms)

    async def set_queue(
        self, queue: str, *, enabled: bool, timeout_ms: Duration | None = None
    ) -> None:
        """Stop or resume recording the tasks of a queue, and the workflows that use it. The queue
        need not exist yet."""

        def build(header: common_pb2.RequestHeader) -> pb.SetQueueHistoryRequest:
            return pb.SetQueueHistoryRequest(header=header, queue=queue, enabled=enabled)

        await self._core.write(SET_QUEUE_HISTORY, build, timeout_ms)

    async def set_cost_label(
        self, label: str, *, enabled: bool = True, timeout_ms: Duration | None = None
    ) -> None:
        """Keep the namespace's cost totals by a label from now on, as for the labels that limits
        use. A namespace can have 8. After `enabled=False`, only the history answers for the label,
        and enabling it again does not bring its earlier totals back."""

        def build(header: common_pb2.RequestHeader) -> pb.SetCostLabelRequest:
            return pb.SetCostLabelRequest(header=header, label=label, enabled=enabled)

        await self._core.write(SET_COST_LABEL, build, timeout_ms)

    async def erase(
        self, run_id: str, *, kind: str = "", timeout_ms: Duration | None = None
    ) -> bool:
        """Erase what every node has recorded of a task, or of a workflow with its tasks and child
        workflows. Return False if the leader's history has no such finished run. It is then erased
        anyway, which needs the right to manage all queues or all workflows."""
        try:
            run = (await self.get(run_id, kind=kind, omit_values=True, timeout_ms=timeout_ms)).run
        except NotFoundError:
            if kind == "task" or (not kind and _TASK_ID.fullmatch(run_id)):
                await self._erase(timeout_ms, task_id=run_id)
            else:
                await self._erase(timeout_ms, workflow_id=run_id)
            return False
        if run.queue:
            await self._erase(timeout_ms, task_id=run_id, queue=run.queue)
        else:
            await self._erase(timeout_ms, workflow_id=run_id, name=run.type)
        return True

    async def erase_queue(self, queue: str, *, timeout_ms: Duration | None = None) -> None:
        """Erase a queue's tasks and their workflows from the history, and its cost totals. Deleting
        the queue erases the same runs, but keeps the totals."""
        await self._erase(timeout_ms, queue=queue)

    async def _erase(self, timeout_ms: Duration | None, **what: str) -> None:
        def build(header: common_pb2.RequestHeader) -> pb.EraseRunsRequest:
            return pb.EraseRunsRequest(header=header, **what)

        await self._core.write(ERASE_RUNS, build, timeout_ms)

    async def _pages(
        self, request: pb.GetRunRequest, stale: Stale | None, timeout_ms: Duration | None
    ) -> builtins.list[pb.GetRunResponse]:
        """Read all pages of a run. Start again if they are not of one record on one node."""
        deadline, pages = self._core.deadline(timeout_ms), builtins.list[pb.GetRunResponse]()
        if stale is not None:
            stale.begin()
        while True:
            request.offset = pages[-1].next_offset if pages else 0
            page = await self._core.ask(GET_RUN, request, deadline, stale)
            pages.append(page)
            if len({(one.header.node_id, one.run.revision) for one in pages}) > 1:
                pages.clear()
            elif not page.next_offset:
                break
        for page in pages:
            await load_result(page, partial(resolved, self._core, timeout_ms=timeout_ms))
        return pages


def _select_run(request: pb.GetCostRequest, run_id: str, kind: str) -> None:
    if kind not in ("", "task", "workflow"):
        raise ValueError(f"kind must be 'task', 'workflow' or empty, not {kind!r}")
    if kind == "task" or (not kind and _TASK_ID.fullmatch(run_id)):
        request.task_id = run_id
    else:
        request.workflow_id = run_id
