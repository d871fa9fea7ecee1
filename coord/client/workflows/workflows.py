"""Workflows and their definitions."""

from __future__ import annotations

import builtins
import uuid
from collections.abc import AsyncGenerator, Callable, Mapping
from contextlib import aclosing
from functools import partial

from coord.client.blobs.large_values import resolved, whole_workflow
from coord.client.blobs.transfer import Owner
from coord.client.bulk.filters import combined, listing_fields
from coord.client.bulk.types import WorkflowFilter
from coord.client.deployment_types import AppVersion, UpgradeResult
from coord.client.durations import Duration, enum_number, to_ms
from coord.client.family_types import Parent
from coord.client.history.outcomes import purged_workflow
from coord.client.paging import Pager
from coord.client.tasks.convert import parent_message
from coord.client.tasks.tracing import traced_start
from coord.client.transport.channel import ClientMethod
from coord.client.transport.errors import (
    FailedPreconditionError,
    NotFoundError,
    PermissionDeniedError,
)
from coord.client.transport.stale import Stale
from coord.client.types import ClaimedTask, TaskHandle
from coord.client.unkeyed import ReportsUnkeyed
from coord.client.values import data_of
from coord.client.workflow_types import (
    Between,
    FactValue,
    NodeState,
    PendingDecision,
    StartedWorkflow,
    Workflow,
    WorkflowEvent,
    WorkflowExplanation,
    WorkflowNode,
    WorkflowState,
)
from coord.client.workflows import recovery
from coord.client.workflows.controls import Controls
from coord.client.workflows.convert import (
    event_from,
    explanation_from,
    fact_messages,
    pending_from,
    version_message,
    workflow_from,
)
from coord.client.workflows.definitions import AnyDefinition, definition_of, version_of
from coord.client.workflows.ending import check_has_result
from coord.client.workflows.upgrading import Upgrade
from coord.client.workflows.waiting import Waiter, started_from
from coord.common.pointers import MARK, MAX_INLINE_BYTES, TOO_LARGE_TO_SHOW
from coord.pb import common_pb2
from coord.pb import workflow_pb2 as pb
from coord.pb.common_pb2 import RequestHeader, TraceContext
from coord.workflow.bundle import Bundle

_SERVICE = "/coord.v1.Workflows/"
START_WORKFLOW = ClientMethod(_SERVICE + "Start", pb.StartWorkflowRequest, pb.StartWorkflowResponse)
GET_WORKFLOW = ClientMethod(
    _SERVICE + "Get", pb.GetWorkflowRequest, pb.GetWorkflowResponse, bulky=True
)
LIST_WORKFLOWS = ClientMethod(
    _SERVICE + "List", pb.ListWorkflowsRequest, pb.ListWorkflowsResponse, bulky=True
)
NODE_RESULTS = ClientMethod(
    _SERVICE + "Results", pb.NodeResultsRequest, pb.NodeResultsResponse, bulky=True
)
HISTORY = ClientMethod(_SERVICE + "History", pb.HistoryRequest, pb.HistoryResponse, bulky=True)
EXPLAIN_WORKFLOW = ClientMethod(
    _SERVICE + "Explain", pb.ExplainWorkflowRequest, pb.ExplainWorkflowResponse, bulky=True
)
SIGNAL_WORKFLOW = ClientMethod(
    _SERVICE + "Signal", pb.SignalWorkflowRequest, pb.SignalWorkflowResponse
)
DECIDE = ClientMethod(_SERVICE + "Decide", pb.DecideRequest, pb.DecideResponse)
LIST_APPROVALS = ClientMethod(
    _SERVICE + "ListApprovals", pb.ListApprovalsRequest, pb.ListApprovalsResponse, bulky=True
)


class Workflows(Controls, ReportsUnkeyed):
    """Start, monitor and control workflows. Every method accepts `timeout_ms`, which defaults to
    the client's. Failures raise CoordError, which indicates whether the operation may have taken
    effect.

    Inputs, signal values and answers are sent unchanged if they are bytes, and as JSON otherwise.
    """

    async def start(
        self,
        definition: AnyDefinition,
        input: object = b"",  # noqa: A002 - it is called so everywhere
        *,
        workflow_id: str = "",
        attributes: Mapping[str, FactValue] | None = None,
        retention_ms: Duration = 0,
        parent: Parent | None = None,
        version: AppVersion | None = None,
        timeout_ms: Duration | None = None,
    ) -> StartedWorkflow:
        """Start a workflow.

        `definition` is the digest of a stored definition, or a name, which selects the latest one.
        It can also be a definition to store first: a `pathlib.Path`, a dict with the contents of a
        workflow file, or the result of `coord.workflow.files.read_file` or `WorkflowBuilder.build`.
        An `@agent.workflow()` function works too, but only the function's own `start` validates the
        input and creates its rate limits and budgets.

        The cluster generates an ID unless you pass `workflow_id`. Repeating a start with the same
        ID returns the existing workflow, even if the definition has changed since. If the name,
        input or attributes differ, the call raises FailedPreconditionError (IDEMPOTENCY_CONFLICT),
        and the metadata key `field` names the difference.

        The workflow and its results are retained for `retention_ms` after it finishes (0 means one
        day). With `parent`, a task that the caller holds, the workflow becomes its child. It is
        pinned to `version`, by default the version of the function's agent, unless its parent or a
        deployment's shares select another.
        """
        if self._on_unkeyed is not None and not workflow_id:
            self._on_unkeyed("workflows.start")
        data, facts = data_of(input), fact_messages(attributes)
        found = definition_of(definition)
        name = found.digest if isinstance(found, Bundle) else found

        def build(
            trace: TraceContext | None, header: RequestHeader, stored: str = ""
        ) -> pb.StartWorkflowRequest:
            return pb.StartWorkflowRequest(
                header=header,
                trace=trace,
                id=workflow_id,
                definition=stored or name,
                input=data,
                attributes=facts,
                retention_ms=to_ms(retention_ms),
                parent=parent_message(parent),
                version=version_message(version or version_of(definition)),
            )

        return await traced_start(
            found.name if isinstance(found, Bundle) else found,
            lambda trace: self._start(found, partial(build, trace), timeout_ms),
        )

    async def _start(
        self,
        found: Bundle | str,
        build: Callable[..., pb.StartWorkflowRequest],
        timeout_ms: Duration | None,
    ) -> StartedWorkflow:
        """Start a workflow, and store its definition first if the cluster does not know it."""
        try:
            reply = await self._core.write(START_WORKFLOW, build, timeout_ms)
        except (NotFoundError, FailedPreconditionError) as error:
            # For an id that exists, the cluster cannot compare the name of an unknown digest.
            is_new = isinstance(error, NotFoundError) or error.metadata.get("field") == "definition"
            if not is_new or error.reason == "LIMIT_NOT_FOUND" or not isinstance(found, Bundle):
                raise
            try:
                stored = await self.put(found, timeout_ms=timeout_ms)
            except PermissionDeniedError as denied:
                raise PermissionDeniedError(
                    f"this definition of workflow {found.name!r} must be stored first, with `coord "
                    f"workflow definition put`. Storing it now was denied: {denied.message}",
                    denied.reason,
                    denied.metadata,
                ) from None
            again = partial(build, stored=stored.digest)
            reply = await self._core.write(START_WORKFLOW, again, timeout_ms)
        return started_from(reply)

    async def get(
        self,
        workflow_id: str,
        *,
        without_nodes: bool = False,
        omit_large: bool = False,
        stale: Stale | None = None,
        timeout_ms: Duration | None = None,
    ) -> Workflow:
        """Return a workflow with its nodes. Raises NotFoundError if it does not exist or was
        purged. With `omit_large`, an input or result of more than 1 MiB is not downloaded, and a
        short note takes its place."""
        request = pb.GetWorkflowRequest(
            id=workflow_id, without_nodes=without_nodes, accept_pointers=True
        )
        nodes: builtins.list[pb.WorkflowNode] = []
        async for reply in Pager(self._core, timeout_ms, stale=stale).pages(
            GET_WORKFLOW, request, "workflow.nodes", more="more_nodes", after_node="name"
        ):
            nodes += reply.workflow.nodes
        found = workflow_from(reply.workflow, nodes)
        return await whole_workflow(self._core, found, timeout_ms, omit=omit_large)

    async def list(
        self,
        name: str = "",
        state: WorkflowState = WorkflowState.UNKNOWN,
        *,
        where: WorkflowFilter | None = None,
        attributes: Mapping[str, FactValue | Between] | None = None,
        limit: int | None = None,
        before: int = 0,
        stale: Stale | None = None,
        timeout_ms: Duration | None = None,
    ) -> builtins.list[Workflow]:
        """Return workflows, newest first, without their nodes and results.

        `name` filters by definition name. Every entry in `attributes` must match, either exactly or
        by range, as in `Between(100, 500)`. `where` takes the filter of a bulk action. An empty
        filter matches all workflows. For the next page, pass the last workflow's `create_revision`
        as `before`.
        """
        wanted = enum_number("state", state, WorkflowState)
        states = [WorkflowState(wanted)] if wanted else []
        where = combined(WorkflowFilter, where, name=name, states=states, attributes=attributes)
        request = pb.ListWorkflowsRequest(**listing_fields(where), before_revision=before)
        return await Pager(self._core, timeout_ms, limit or None, stale).collect(
            LIST_WORKFLOWS, request, "workflows", workflow_from, before_revision="create_revision"
        )

    async def wait(
        self,
        workflow_id: str,
        *,
        wait_ms: Duration | None = None,
        timeout_ms: Duration | None = None,
        for_handlers: bool = False,
    ) -> Workflow:
        """Wait for a workflow to finish, and return it without its nodes. With `for_handlers`, also
        wait for its `on_failure` and `on_exit` handlers.

        After `wait_ms` (default: no limit), the workflow is returned in its current state, so check
        `finished`. `timeout_ms` limits how long a node may take to respond. A purged workflow
        is read from the history. Raises NotFoundError if that lacks the workflow or its result.
        """
        waiter = Waiter(self._core, workflow_id, timeout_ms)
        return (await waiter.outcome(to_ms(wait_ms), for_handlers)).with_result()

    async def watch(
        self,
        workflow_id: str,
        *,
        interval_ms: Duration = 200,
        omit_large: bool = False,
        timeout_ms: Duration | None = None,
    ) -> AsyncGenerator[Workflow]:
        """Yield a workflow with its nodes, first in its current state and then after each change,
        until it finishes. Raises NotFoundError if the workflow does not exist.

        Changes within `interval_ms` are combined; for a large workflow, the interval grows to one
        millisecond per node. If the workflow is deleted as soon as it finishes, the final update
        has the last known state of its nodes. `omit_large` works as in `get`.
        """
        waiter = Waiter(self._core, workflow_id, timeout_ms)
        get = partial(self.get, omit_large=omit_large)
        found = await get(workflow_id, timeout_ms=timeout_ms)
        while not found.finished:
            yield found
            found = await waiter.next_state(get, found, to_ms(interval_ms), omit_large=omit_large)
        yield found

    async def result(
        self,
        workflow_id: str,
        *,
        wait_ms: Duration | None = None,
        timeout_ms: Duration | None = None,
    ) -> bytes:
        """Wait for a workflow's result and return it.

        Raises WorkflowFailedError if the workflow did not complete, or its output node failed or
        was skipped. Raises DeadlineError if it has not finished within `wait_ms` (default: no
        limit), and ValueError if it produces a list of results; use `results` for those.
        """
        found = await self.wait(workflow_id, wait_ms=to_ms(wait_ms), timeout_ms=timeout_ms)
        check_has_result(found)
        if found.has_results:
            raise ValueError(f"workflow {workflow_id} has a list of results: call results()")
        return found.result

    async def results(
        self,
        workflow_id: str,
        node: str = "",
        *,
        first: int = 0,
        limit: int | None = None,
        task: ClaimedTask | TaskHandle | None = None,
        stale: Stale | None = None,
        timeout_ms: Duration | None = None,
    ) -> builtins.list[bytes | None]:
        """Return a node's current results, starting at index `first`. The default node is the
        workflow's output. A map has one result per task, in item order, with None for tasks that
        failed or have not finished. The output of a purged workflow is read from the history.

        `timeout_ms` applies to each underlying request. If you pass a claimed `task` that consumes
        the results, the work permission is sufficient; with a `limit` too, the list then ends after
        a result of more than 1 MiB. Raises NotFoundError if the workflow or node does not exist.
        """
        found = self.each_result(
            workflow_id,
            node,
            first=first,
            limit=limit,
            task=task,
            stale=stale,
            timeout_ms=timeout_ms,
        )
        if task is None or limit is None:
            return [one async for one in found]
        page: builtins.list[bytes | None] = []
        async with aclosing(found):
            async for one in found:
                page.append(one)
                if one is not None and len(one) > MAX_INLINE_BYTES:
                    break
        return page

    async def each_result(
        self,
        workflow_id: str,
        node: str = "",
        *,
        first: int = 0,
        limit: int | None = None,
        task: ClaimedTask | TaskHandle | None = None,
        omit_large: bool = False,
        stale: Stale | None = None,
        timeout_ms: Duration | None = None,
    ) -> AsyncGenerator[bytes | None]:
        """Like `results`, but yield the results and keep only one page in memory at a time.
        `omit_large` works as in `get`."""
        pager = Pager(self._core, timeout_ms, limit, stale, per_page=True)
        if not node:
            get = partial(self.get, without_nodes=True, omit_large=True, stale=stale)
            try:
                node = (await get(workflow_id, timeout_ms=timeout_ms)).output
            except NotFoundError as error:
                recorded = await purged_workflow(self._core, workflow_id, error)
                for result in recorded.all_results()[first:][:limit]:
                    yield result
            if not node:
                return
        request = pb.NodeResultsRequest(
            id=workflow_id,
            node=node,
            first=first,
            task_id="" if task is None else task.task_id,
            fencing_token=0 if task is None else task.fencing_token,
            accept_pointers=True,
        )
        async for reply in pager.pages(NODE_RESULTS, request, "results"):
            for position, one in enumerate(reply.results, request.first):
                result = one.result if one.HasField("result") else None
                if result is not None and MARK in result and omit_large:
                    result = TOO_LARGE_TO_SHOW
                elif result is not None and MARK in result:
                    owner = Owner(workflow_id=workflow_id)
                    if task is not None:
                        owner = Owner(task.task_id, "", task.fencing_token, node, position)
                    result = await resolved(self._core, result, owner, timeout_ms)
                yield result
            request.first += len(reply.results)

    async def history(
        self,
        workflow_id: str,
        *,
        after: int = 0,
        limit: int | None = None,
        stale: Stale | None = None,
        timeout_ms: Duration | None = None,
    ) -> builtins.list[WorkflowEvent]:
        """Return a workflow's events, oldest first, starting after event number `after`. A very
        long history loses events from the middle, which shows as a gap in the numbers."""
        request = pb.HistoryRequest(id=workflow_id, after_number=after)
        pager = Pager(self._core, timeout_ms, limit or None, stale)
        return await pager.collect(HISTORY, request, "events", event_from, after_number="number")

    async def explain(
        self,
        workflow_id: str,
        *,
        stale: Stale | None = None,
        timeout_ms: Duration | None = None,
    ) -> WorkflowExplanation:
        """Explain what the nodes that are neither finished nor running are waiting for. Covers up
        to 100 nodes."""
        request = pb.ExplainWorkflowRequest(id=workflow_id)
        reply = await self._core.read(EXPLAIN_WORKFLOW, request, timeout_ms, stale=stale)
        return explanation_from(reply)

    async def approvals(
        self,
        name: str = "",
        *,
        limit: int | None = None,
        decidable: bool = False,
        workflow_id: str = "",
        stale: Stale | None = None,
        timeout_ms: Duration | None = None,
    ) -> builtins.list[PendingDecision]:
        """Return pending human decisions, newest workflow first: open approvals, and dead tasks
        with `on_exhausted: ask`. `name` filters by definition name. With `decidable`, return only
        what the caller may decide now."""
        found: builtins.list[PendingDecision] = []
        request = pb.ListApprovalsRequest(name=name, decidable=decidable, workflow_id=workflow_id)
        cursor = {"next_revision": "next_revision", "next_place": "next_place"}
        async for reply in Pager(self._core, timeout_ms, limit or None, stale).pages(
            LIST_APPROVALS, request, "pending", more="next_revision", **cursor
        ):
            found += map(pending_from, reply.pending)
        return found

    # ---- stepping in

    async def signal(
        self,
        workflow_id: str,
        name: str,
        value: object = None,
        *,
        signal_id: str = "",
        timeout_ms: Duration | None = None,
    ) -> bool:
        """Send a signal to a workflow, which buffers it until a node consumes it. To make resending
        safe, for example after a crash, pass a unique `signal_id`. Returns False if the signal was
        ignored as a duplicate. Raises FailedPreconditionError (WORKFLOW_ENDED) if the workflow has
        finished."""
        if self._on_unkeyed is not None and not signal_id:
            self._on_unkeyed("workflows.signal")
        data, unique_id = data_of(value), signal_id or uuid.uuid4().hex

        def build(header: common_pb2.RequestHeader) -> pb.SignalWorkflowRequest:
            signal = pb.WorkflowSignal(name=name, value=data, id=unique_id)
            return pb.SignalWorkflowRequest(header=header, id=workflow_id, signal=signal)

        return not (await self._core.write(SIGNAL_WORKFLOW, build, timeout_ms)).existed

    async def wait_for_approval(
        self,
        workflow_id: str,
        node: str,
        *,
        wait_ms: Duration | None = None,
        timeout_ms: Duration | None = None,
    ) -> WorkflowNode:
        """Wait until an approval is open and can accept `decide`, then return it with its question.

        Raises FailedPreconditionError if the approval has finished or was skipped, NotFoundError if
        the node does not exist and no task can add it, and DeadlineError after `wait_ms` (default:
        no limit).
        """
        return await Waiter(self._core, workflow_id, timeout_ms).approval(
            self.get, node, to_ms(wait_ms)
        )

    async def decide(
        self,
        workflow_id: str,
        node: str,
        *,
        approve: bool,
        answer: object = b"",
        request_id: int = 0,
        by: str = "",
        timeout_ms: Duration | None = None,
    ) -> NodeState:
        """Approve or reject an approval, and return its node's state, which stays OPEN while more
        decisions are needed. `by` names the approver; a secured cluster uses the authenticated
        user. Each name counts once toward the quorum, and all unnamed approvers count as one.

        Pass the `request_id` that the person saw. It is required once a retry has opened the
        approval again.

        Raises FailedPreconditionError if the approval is not open (see `wait_for_approval`) or the
        same user already made the opposite decision. Raises PermissionDeniedError if the user may
        not decide, and InvalidArgumentError if `answer` does not match its schema or a required
        `request_id` is missing.
        """
        data = data_of(answer)

        def build(header: common_pb2.RequestHeader) -> pb.DecideRequest:
            return pb.DecideRequest(
                header=header,
                id=workflow_id,
                node=node,
                approve=approve,
                answer=data,
                by=by,
                request_id=request_id,
            )

        return NodeState((await self._core.write(DECIDE, build, timeout_ms)).state)

    async def retry(
        self, workflow_id: str, node: str, reason: str = "", *, timeout_ms: Duration | None = None
    ) -> NodeState:
        """Run a node again and return its state. Use a path such as "part/build" for a node in the
        child workflow of node "part".

        In a running workflow, the node must have a dead task that is waiting for a decision
        (`on_exhausted: ask`). A failed or timed-out workflow is resumed, as with `redrive`. In
        other cases the call raises FailedPreconditionError, whose message suggests an alternative.
        """
        control = pb.NODE_CONTROL_RETRY
        request = partial(self._control_node, workflow_id, node, control, reason, timeout_ms)
        return await recovery.after_cleanup(self, request, timeout_ms)

    async def redrive(
        self, workflow_id: str, reason: str = "", *, timeout_ms: Duration | None = None
    ) -> int:
        """Resume a failed or timed-out workflow, keeping what succeeded. Failed and cancelled nodes
        run again with the same task IDs and journals. In a running workflow, retry all dead tasks
        that are waiting for a decision. Child workflows are included in both cases.

        Returns the number of tasks, waits and approvals that run again, which may be 0. Raises
        FailedPreconditionError (WORKFLOW_ENDED) if the workflow cannot be resumed, for example
        because compensation has run; use `fork` in that case.
        """
        return await recovery.redrive(self._core, self, workflow_id, reason, timeout_ms)

    async def fork(
        self,
        workflow_id: str,
        node: str,
        *,
        new_id: str = "",
        input: object = None,  # noqa: A002 - as in `start`
        definition: AnyDefinition | None = None,
        timeout_ms: Duration | None = None,
    ) -> StartedWorkflow:
        """Start a new workflow that reuses this one's results, but reruns `node` and everything
        that depends on it. Nodes that were compensated or did not succeed also run again. The
        source workflow can be in any state and is not changed.

        `input` replaces the node's entire input; None keeps it, and b"null" means JSON null.
        `definition` is a newer definition with the same name, in any form that `start` accepts.
        Repeating a fork with the same `new_id` returns the first one.

        The fork's board omits the writes of the nodes that run again. If they cannot be undone, it
        is a copy of the source's board, and the logger "coord" warns of that.

        Raises NotFoundError if the source was purged, and FailedPreconditionError if a result that
        the fork needs is no longer available.
        """
        if self._on_unkeyed is not None and not new_id:
            self._on_unkeyed("workflows.fork")
        data = None if input is None else data_of(input)
        request = pb.ForkWorkflowRequest(id=workflow_id, node=node, new_id=new_id, input=data)
        return await recovery.fork(self._core, self, request, definition, timeout_ms)

    async def upgrade(
        self, workflow_id: str, definition: AnyDefinition, *, timeout_ms: Duration | None = None
    ) -> str:
        """Switch a running workflow to another definition, in any form that `start` accepts, and
        return its digest.

        Only nodes that have not opened yet may differ. Otherwise the call raises
        FailedPreconditionError (NODE_NOT_OPEN), which names the node. If the definition is a
        function of a versioned agent, nodes that open from now on run on that version.
        """
        return await Upgrade(self._core, self, definition, timeout_ms).apply(workflow_id)

    async def upgrade_all(
        self,
        definition: AnyDefinition,
        state: WorkflowState = WorkflowState.UNKNOWN,
        *,
        attributes: Mapping[str, FactValue | Between] | None = None,
        dry_run: bool = False,
        timeout_ms: Duration | None = None,
    ) -> builtins.list[UpgradeResult]:
        """Upgrade all running and paused workflows with the definition's name, newest first.
        `state` and `attributes` filter them as in `list`, and `dry_run` only returns the matches.

        A rejected upgrade is reported in that workflow's result and does not stop the others.
        Workflows that finish before their turn are omitted. `timeout_ms` applies to each underlying
        request.
        """
        upgrade = Upgrade(self._core, self, definition, timeout_ms)
        return await upgrade.apply_to_all(state, attributes, dry_run=dry_run)
