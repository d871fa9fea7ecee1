"""Workflows and their definitions."""

from __future__ import annotations

import builtins
import uuid
from collections.abc import AsyncGenerator, Iterable, Mapping
from functools import partial
from typing import Any, Final

from coord.client.deployment_types import AppVersion, UpgradeResult
from coord.client.family_types import Parent
from coord.client.tasks.convert import parent_message
from coord.client.transport.errors import FailedPreconditionError, NotFoundError
from coord.client.transport.stale import Stale
from coord.client.types import ClaimedTask, TaskHandle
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
from coord.client.workflows import methods, recovery
from coord.client.workflows.convert import (
    event_from,
    explanation_from,
    fact_messages,
    pending_from,
    search_messages,
    version_message,
    workflow_from,
)
from coord.client.workflows.definitions import (
    AnyDefinition,
    definition_of,
    version_of,
)
from coord.client.workflows.ending import check_has_result
from coord.client.workflows.stored import StoredDefinitions
from coord.client.workflows.upgrading import Upgrade
from coord.client.workflows.waiting import Waiter
from coord.pb import common_pb2
from coord.pb import workflow_pb2 as pb
from coord.workflow.bundle import Bundle

_PAGE: Final = 1_000


class Workflows(StoredDefinitions):
    """Start workflows, follow them, and step in. Every method takes `timeout_ms` (default: the
    client's) and raises CoordError; the error tells whether the operation may have happened.

    Inputs, signals and answers are bytes as they are, and anything else as JSON."""

    async def start(
        self,
        definition: AnyDefinition,
        input: object = b"",  # noqa: A002 - it is called so everywhere
        *,
        workflow_id: str = "",
        attributes: Mapping[str, FactValue] | None = None,
        retention_ms: int = 0,
        parent: Parent | None = None,
        version: AppVersion | None = None,
        timeout_ms: int | None = None,
    ) -> StartedWorkflow:
        """Start a workflow. `definition` is the digest of a stored one, or a name, which means the
        newest one. A definition itself is stored if it is new: a `pathlib.Path` of a file, what
        stands in such a file as a dict, or what `coord.workflow.files.read_file` or
        `WorkflowBuilder.build` return. It can also be a function with `@agent.workflow()`, but only
        its own `start` checks the input, and defines its rates and budgets.

        Without a `workflow_id`, the cluster makes one. The same start again, under the same id,
        returns the workflow that exists, even if the definition has changed since. With another
        name, input or attributes it raises FailedPreconditionError (IDEMPOTENCY_CONFLICT), whose
        metadata `field` says what differs.
        The workflow and its results are kept for `retention_ms` after its end (0: a day). With a
        `parent`, which the caller must hold, the workflow becomes its child. It is pinned to
        `version` (default: that of a function's agent), unless its parent or a deployment's shares
        choose another."""
        data, facts = data_of(input), fact_messages(attributes)
        found = definition_of(definition)
        name = found.digest if isinstance(found, Bundle) else found

        def build(header: common_pb2.RequestHeader) -> pb.StartWorkflowRequest:
            return pb.StartWorkflowRequest(
                header=header,
                id=workflow_id,
                definition=name,
                input=data,
                attributes=facts,
                retention_ms=retention_ms,
                parent=parent_message(parent),
                version=version_message(version or version_of(definition)),
            )

        try:
            reply = await self._core.write(methods.START_WORKFLOW, build, timeout_ms)
        except (NotFoundError, FailedPreconditionError) as error:
            # For an id that exists, the cluster cannot compare the name of an unknown digest.
            is_new = isinstance(error, NotFoundError) or error.metadata.get("field") == "definition"
            if not is_new or not isinstance(found, Bundle):
                raise
            await self.put(found, timeout_ms=timeout_ms)
            reply = await self._core.write(methods.START_WORKFLOW, build, timeout_ms)
        return StartedWorkflow(reply.id, reply.existed)

    async def get(
        self,
        workflow_id: str,
        *,
        without_nodes: bool = False,
        stale: Stale | None = None,
        timeout_ms: int | None = None,
    ) -> Workflow:
        """Return a workflow with its nodes. Raises NotFoundError when it is not known, or no
        longer."""
        deadline = self._core.deadline(timeout_ms)
        if stale is not None:
            stale.begin()
        nodes: builtins.list[pb.WorkflowNode] = []
        while True:
            request = pb.GetWorkflowRequest(
                id=workflow_id,
                without_nodes=without_nodes,
                after_node=nodes[-1].name if nodes else "",
                limit=_PAGE,
            )
            reply = await self._core.ask(methods.GET_WORKFLOW, request, deadline, stale)
            nodes += reply.workflow.nodes
            if not reply.more_nodes:
                return workflow_from(reply.workflow, nodes)

    async def list(
        self,
        name: str = "",
        state: WorkflowState = WorkflowState.UNKNOWN,
        *,
        attributes: Mapping[str, FactValue | Between] | None = None,
        limit: int = 100,
        before: int = 0,
        stale: Stale | None = None,
        timeout_ms: int | None = None,
    ) -> builtins.list[Workflow]:
        """Return workflows, newest first, without their nodes and results. `name` is that of the
        definition. Of the `attributes`, all must be equal or, with `Between(100, 500)`, in that
        range. Empty filters mean all. `before` is the
        `create_revision` of the last one of the page before."""
        deadline = self._core.deadline(timeout_ms)
        if stale is not None:
            stale.begin()
        found: builtins.list[Workflow] = []
        wanted: Any = int(state)
        equal, ranges = search_messages(attributes)
        while True:
            request = pb.ListWorkflowsRequest(
                name=name,
                state=wanted,
                attributes=equal,
                ranges=ranges,
                limit=min(limit - len(found), _PAGE),
                before_revision=found[-1].create_revision if found else before,
            )
            reply = await self._core.ask(methods.LIST_WORKFLOWS, request, deadline, stale)
            found += [workflow_from(one) for one in reply.workflows]
            if not reply.more or not reply.workflows or len(found) >= limit:
                return found

    async def wait(
        self,
        workflow_id: str,
        *,
        wait_ms: int | None = None,
        timeout_ms: int | None = None,
        for_handlers: bool = False,
    ) -> Workflow:
        """Wait until a workflow has ended, and return it without its nodes. After `wait_ms`
        (default: any time) it is returned as it is: look at `finished`. `timeout_ms` is the time in
        which a node must answer. Raises NotFoundError when the workflow is not known. With
        `for_handlers`, also wait until its handlers `on_failure` and `on_exit` have finished."""
        return await Waiter(self._core, workflow_id, timeout_ms).end(wait_ms, for_handlers)

    async def watch(
        self, workflow_id: str, *, interval_ms: int = 200, timeout_ms: int | None = None
    ) -> AsyncGenerator[Workflow]:
        """Yield a workflow with its nodes as it is now, and again whenever it has changed, until it
        has ended. Changes within `interval_ms` come together, and those of a large workflow within
        a millisecond for each of its nodes. Raises NotFoundError when the workflow is not known. If
        it is deleted as soon as it has ended, its end comes with the nodes as they were before."""
        waiter = Waiter(self._core, workflow_id, timeout_ms)
        found = await self.get(workflow_id, timeout_ms=timeout_ms)
        while not found.finished:
            yield found
            found = await waiter.next_state(self.get, found, interval_ms)
        yield found

    async def result(
        self, workflow_id: str, *, wait_ms: int | None = None, timeout_ms: int | None = None
    ) -> bytes:
        """Wait for the result of a workflow. Raises WorkflowFailedError when it has ended otherwise
        than completed or its output has failed or was skipped,
        DeadlineError when it has not ended within `wait_ms` (default: any time),
        and ValueError when it has a list of results: see `results`."""
        found = await self.wait(workflow_id, wait_ms=wait_ms, timeout_ms=timeout_ms)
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
        timeout_ms: int | None = None,
    ) -> builtins.list[bytes | None]:
        """Return the results that a node has now (default: the output of the workflow), from number
        `first` on. A map has one for each of its tasks, in the order of its items; None stands for
        one that has failed or has not ended. `timeout_ms` bounds each of the calls that this
        takes. With a held `task` that works on them, the right to work is enough. Raises
        NotFoundError when there is no such workflow or node."""
        found = self.each_result(
            workflow_id,
            node,
            first=first,
            limit=limit,
            task=task,
            stale=stale,
            timeout_ms=timeout_ms,
        )
        return [one async for one in found]

    async def each_result(
        self,
        workflow_id: str,
        node: str = "",
        *,
        first: int = 0,
        limit: int | None = None,
        task: ClaimedTask | TaskHandle | None = None,
        stale: Stale | None = None,
        timeout_ms: int | None = None,
    ) -> AsyncGenerator[bytes | None]:
        """Yield what `results` returns. Only a page of results is in memory at a time."""
        if not node:
            shown = await self.get(
                workflow_id, without_nodes=True, stale=stale, timeout_ms=timeout_ms
            )
            node = shown.output
            if not node:
                return
        end = None if limit is None else first + limit
        while end is None or first < end:
            request = pb.NodeResultsRequest(
                id=workflow_id,
                node=node,
                first=first,
                limit=_PAGE if end is None else min(_PAGE, end - first),
                task_id="" if task is None else task.task_id,
                fencing_token=0 if task is None else task.fencing_token,
            )
            reply = await self._core.read(methods.NODE_RESULTS, request, timeout_ms, stale=stale)
            for one in reply.results:
                yield one.result if one.HasField("result") else None
            first += len(reply.results)
            if not reply.more or not reply.results:
                return

    async def history(
        self,
        workflow_id: str,
        *,
        after: int = 0,
        limit: int = 10_000,
        stale: Stale | None = None,
        timeout_ms: int | None = None,
    ) -> builtins.list[WorkflowEvent]:
        """Return the events of a workflow behind the number `after`, oldest first. Of a very long
        history, events from the middle are missing, and the numbers show the gap."""
        deadline = self._core.deadline(timeout_ms)
        if stale is not None:
            stale.begin()
        found: builtins.list[WorkflowEvent] = []
        while True:
            request = pb.HistoryRequest(
                id=workflow_id,
                after_number=found[-1].number if found else after,
                limit=min(limit - len(found), _PAGE),
            )
            reply = await self._core.ask(methods.HISTORY, request, deadline, stale)
            found += [event_from(event) for event in reply.events]
            if not reply.more or not reply.events or len(found) >= limit:
                return found

    async def explain(
        self,
        workflow_id: str,
        *,
        stale: Stale | None = None,
        timeout_ms: int | None = None,
    ) -> WorkflowExplanation:
        """Explain what nodes wait for that are not done and not running; at most 100 of them."""
        request = pb.ExplainWorkflowRequest(id=workflow_id)
        reply = await self._core.read(methods.EXPLAIN_WORKFLOW, request, timeout_ms, stale=stale)
        return explanation_from(reply)

    async def approvals(
        self,
        name: str = "",
        *,
        limit: int = 100,
        stale: Stale | None = None,
        timeout_ms: int | None = None,
    ) -> builtins.list[PendingDecision]:
        """Return what waits for a person, newest workflow first: open approvals, and dead tasks
        with `on_exhausted: ask`. `name` filters by the name of the definition."""
        deadline = self._core.deadline(timeout_ms)
        if stale is not None:
            stale.begin()
        found: builtins.list[PendingDecision] = []
        request = pb.ListApprovalsRequest(name=name)
        while True:
            request.limit = min(limit - len(found), _PAGE)
            reply = await self._core.ask(methods.LIST_APPROVALS, request, deadline, stale)
            found += [pending_from(one) for one in reply.pending]
            if not reply.next_revision or len(found) >= limit:
                return found
            request.next_revision, request.next_place = reply.next_revision, reply.next_place

    # ---- stepping in

    async def signal(
        self,
        workflow_id: str,
        name: str,
        value: object = None,
        *,
        signal_id: str = "",
        timeout_ms: int | None = None,
    ) -> bool:
        """Send a workflow a signal, which stays until a node takes it. Returns whether it is new: a
        second signal with the same `signal_id` is ignored. Give one if you may send it again, after
        a crash for example. Raises FailedPreconditionError (WORKFLOW_ENDED) when the workflow has
        ended."""
        data, unique_id = data_of(value), signal_id or uuid.uuid4().hex

        def build(header: common_pb2.RequestHeader) -> pb.SignalWorkflowRequest:
            signal = pb.WorkflowSignal(name=name, value=data, id=unique_id)
            return pb.SignalWorkflowRequest(header=header, id=workflow_id, signal=signal)

        return not (await self._core.write(methods.SIGNAL_WORKFLOW, build, timeout_ms)).existed

    async def wait_for_approval(
        self,
        workflow_id: str,
        node: str,
        *,
        wait_ms: int | None = None,
        timeout_ms: int | None = None,
    ) -> WorkflowNode:
        """Wait until an approval is open, so that `decide` is accepted, and return it with its
        question. Raises FailedPreconditionError when it has ended or was skipped, NotFoundError
        when there is no such node and no task can add it, and DeadlineError after `wait_ms`
        (default: any time)."""
        return await Waiter(self._core, workflow_id, timeout_ms).approval(self.get, node, wait_ms)

    async def decide(
        self,
        workflow_id: str,
        node: str,
        *,
        approve: bool,
        answer: object = b"",
        by: str = "",
        timeout_ms: int | None = None,
    ) -> NodeState:
        """Approve or reject what an approval asks, and return the state of its node: OPEN as long
        as others have to decide, too. `by` names who decides; on a secured cluster it is the user.
        A quorum counts each name once, and all who give none as one.

        Raises FailedPreconditionError when the approval is not open (see
        `wait_for_approval`), or the same user has decided
        otherwise, PermissionDeniedError when the user may not decide, and InvalidArgumentError when
        the answer does not match its schema."""
        data = data_of(answer)

        def build(header: common_pb2.RequestHeader) -> pb.DecideRequest:
            return pb.DecideRequest(
                header=header, id=workflow_id, node=node, approve=approve, answer=data, by=by
            )

        return NodeState((await self._core.write(methods.DECIDE, build, timeout_ms)).state)

    async def pause(
        self, workflow_id: str, reason: str = "", *, timeout_ms: int | None = None
    ) -> WorkflowState:
        """Let nothing more begin until `resume`. Tasks that are held go on."""
        return await self._control(workflow_id, pb.WORKFLOW_CONTROL_PAUSE, reason, 0, timeout_ms)

    async def resume(
        self, workflow_id: str, reason: str = "", *, timeout_ms: int | None = None
    ) -> WorkflowState:
        """End the pause of a workflow."""
        return await self._control(workflow_id, pb.WORKFLOW_CONTROL_RESUME, reason, 0, timeout_ms)

    async def cancel(
        self,
        workflow_id: str,
        reason: str = "",
        *,
        grace_ms: int = 0,
        timeout_ms: int | None = None,
    ) -> WorkflowState:
        """Cancel a workflow, and return its state. Tasks that are held may end within `grace_ms`
        (0: 10 seconds). Then what is done is compensated. `wait` waits for the end of all that."""
        control = pb.WORKFLOW_CONTROL_CANCEL
        return await self._control(workflow_id, control, reason, grace_ms, timeout_ms)

    async def retry(
        self, workflow_id: str, node: str, reason: str = "", *, timeout_ms: int | None = None
    ) -> NodeState:
        """Run a node again, and return its state. In a running workflow, the node must have a dead
        task that waits for a decision (`on_exhausted: ask`). A workflow that has failed or timed
        out is resumed, as by `redrive`. "part/build" names a node of the child workflow of node
        "part". Raises FailedPreconditionError, which says what to do instead."""
        control = pb.NODE_CONTROL_RETRY
        request = partial(self._control_node, workflow_id, node, control, reason, timeout_ms)
        return await recovery.after_cleanup(self, request, timeout_ms)

    async def redrive(
        self, workflow_id: str, reason: str = "", *, timeout_ms: int | None = None
    ) -> int:
        """Resume a workflow that has failed or timed out. What succeeded is kept. Failed and
        cancelled nodes run again with their task ids and journals. In a running workflow, retry all
        dead tasks that wait for a decision. Both include child workflows.

        Returns how many tasks, waits and approvals run again; 0 if there was nothing to do. Raises
        FailedPreconditionError (WORKFLOW_ENDED) if the workflow cannot be resumed, for example
        because compensation has run: see `fork`."""
        return await recovery.redrive(self._core, self, workflow_id, reason, timeout_ms)

    async def fork(
        self,
        workflow_id: str,
        node: str,
        *,
        new_id: str = "",
        input: object = None,  # noqa: A002 - as in `start`
        definition: AnyDefinition | None = None,
        timeout_ms: int | None = None,
    ) -> StartedWorkflow:
        """Start a new workflow that inherits the results of this one, except those of `node` and of
        all nodes that depend on it. Nodes that were compensated or did not succeed run again too.
        The source can be in any state, and does not change.

        `input` replaces the whole input of the node (None: it stays; b"null" for JSON's null).
        `definition` is a newer one of the same name, in any form that `start` takes. The same fork
        again under the same `new_id` returns the first one. Raises NotFoundError when the source is
        no longer kept, and FailedPreconditionError when a result that the fork needs is gone."""
        data = None if input is None else data_of(input)
        request = pb.ForkWorkflowRequest(id=workflow_id, node=node, new_id=new_id, input=data)
        return await recovery.fork(self._core, self, request, definition, timeout_ms)

    async def skip(
        self, workflow_id: str, node: str, reason: str = "", *, timeout_ms: int | None = None
    ) -> NodeState:
        """Skip a node that has not ended. What comes after its success is skipped, too."""
        return await self._control_node(workflow_id, node, pb.NODE_CONTROL_SKIP, reason, timeout_ms)

    async def complete(
        self,
        workflow_id: str,
        node: str,
        result: object = b"",
        *,
        facts: Mapping[str, FactValue] | None = None,
        items: Iterable[object] = (),
        reason: str = "",
        timeout_ms: int | None = None,
    ) -> NodeState:
        """Complete a node that has not ended with this result, in the place of its worker. `items`
        are for the maps over it (from feature level 7 on): bytes as they are, and anything else as
        JSON."""
        if isinstance(items, str | bytes):
            raise TypeError(f"items takes a list, not one {type(items).__name__}: write [item]")
        return await self._control_node(
            workflow_id,
            node,
            pb.NODE_CONTROL_COMPLETE,
            reason,
            timeout_ms,
            result=data_of(result),
            facts=fact_messages(facts, floats=True),
            items=[pb.MapItem(payload=data_of(item)) for item in items],
        )

    async def upgrade(
        self, workflow_id: str, definition: AnyDefinition, *, timeout_ms: int | None = None
    ) -> str:
        """Give a running workflow another definition, in any form that `start` takes, and return
        its digest. It may differ in nodes that have not opened; otherwise FailedPreconditionError
        (NODE_NOT_OPEN) names the node. If it is a function of an agent with a version, the nodes
        that open from now on run on that version."""
        return await Upgrade(self._core, self, definition, timeout_ms).apply(workflow_id)

    async def upgrade_all(
        self,
        definition: AnyDefinition,
        state: WorkflowState = WorkflowState.UNKNOWN,
        *,
        attributes: Mapping[str, FactValue | Between] | None = None,
        dry_run: bool = False,
        timeout_ms: int | None = None,
    ) -> builtins.list[UpgradeResult]:
        """Upgrade the running and paused workflows that have the definition's name, newest first.
        `state` and `attributes` filter them as in `list`. A refusal appears in that workflow's
        result and does not stop the others. Workflows that end first are left out. `dry_run`
        only returns the matches. `timeout_ms` bounds each of the calls that this takes."""
        upgrade = Upgrade(self._core, self, definition, timeout_ms)
        return await upgrade.apply_to_all(state, attributes, dry_run=dry_run)

    async def _control(
        self,
        workflow_id: str,
        control: pb.WorkflowControl,
        reason: str,
        grace_ms: int,
        timeout_ms: int | None,
    ) -> WorkflowState:
        def build(header: common_pb2.RequestHeader) -> pb.ControlWorkflowRequest:
            return pb.ControlWorkflowRequest(
                header=header, id=workflow_id, control=control, reason=reason, grace_ms=grace_ms
            )

        return WorkflowState(
            (await self._core.write(methods.CONTROL_WORKFLOW, build, timeout_ms)).state
        )

    async def _control_node(
        self,
        workflow_id: str,
        node: str,
        control: pb.NodeControl,
        reason: str,
        timeout_ms: int | None,
        **given: Any,
    ) -> NodeState:
        def build(header: common_pb2.RequestHeader) -> pb.ControlNodeRequest:
            return pb.ControlNodeRequest(
                header=header, id=workflow_id, node=node, control=control, reason=reason, **given
            )

        return NodeState((await self._core.write(methods.CONTROL_NODE, build, timeout_ms)).state)
