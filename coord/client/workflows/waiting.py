"""Waits for a workflow: for its end, for its next change, or for an approval to open."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial
from typing import Final

from coord.client.blobs.large_values import whole_workflow
from coord.client.context import ClientContext
from coord.client.durations import Duration
from coord.client.history.outcomes import Outcome, purged_workflow
from coord.client.transport.channel import ClientMethod
from coord.client.transport.errors import DeadlineError, FailedPreconditionError, NotFoundError
from coord.client.transport.retry import Deadline, end_of_wait
from coord.client.workflow_types import (
    NodeState,
    StartedWorkflow,
    Workflow,
    WorkflowNode,
    WorkflowState,
)
from coord.client.workflows.convert import workflow_from
from coord.common import clock
from coord.common.records import dataclass
from coord.pb import workflow_pb2 as pb
from coord.workflow.problems import did_you_mean

# Shared: workflows that end together are heard of together, and their callers go on together.
WAIT_WORKFLOW = ClientMethod(
    "/coord.v1.Workflows/Wait", pb.WaitWorkflowRequest, pb.GetWorkflowResponse
)

_LONGEST_PAUSE_MS: Final = 2_000  # of a watch

Get = Callable[..., Awaitable[Workflow]]
"""`Workflows.get`."""


class _Started(StartedWorkflow):
    """Adds an attribute, because programs unpack the tuple's two fields."""

    create_revision: int

    def __repr__(self) -> str:
        return repr(StartedWorkflow(*self))


def started_from(reply: pb.StartWorkflowResponse) -> StartedWorkflow:
    """Return the result of a start or a fork."""
    started = _Started(reply.id, reply.existed)
    started.create_revision = reply.create_revision
    return started


def revision_of(started: StartedWorkflow) -> int:
    """Return the revision at which a workflow was created, or 0 if it is unknown."""
    return getattr(started, "create_revision", 0)


@dataclass(frozen=True, slots=True)
class Waiter:
    """The waits for one workflow. `timeout_ms` is the time in which a node must answer. An ID can
    be reused after a purge, so `create_revision`, unless it is 0, selects one of its workflows."""

    core: ClientContext
    workflow_id: str
    timeout_ms: Duration | None
    create_revision: int = 0

    async def outcome(self, wait_ms: int | None, for_handlers: bool = False) -> Outcome:
        """Do the same as `end`, but with large values, and from the history after a purge."""
        try:
            found = await self.end(wait_ms, for_handlers)
            return Outcome(await whole_workflow(self.core, found, self.timeout_ms))
        except NotFoundError as error:
            return await purged_workflow(self.core, self.workflow_id, error, self.create_revision)

    async def state(self) -> WorkflowState:
        """Return the present state, from the history after a purge."""
        try:
            return (await self.end(0)).state
        except NotFoundError as error:
            found = await purged_workflow(self.core, self.workflow_id, error, self.create_revision)
            return found.workflow.state

    async def end(self, wait_ms: int | None, for_handlers: bool = False) -> Workflow:
        """Return the workflow without its nodes once it has ended, or after `wait_ms`."""
        end = end_of_wait(wait_ms)
        while True:
            found = await self._poll(0, end, for_handlers)
            if self.create_revision not in (0, found.create_revision):
                message = f"workflow {self.workflow_id!r} was purged, and another now has its ID"
                raise NotFoundError(message, "WORKFLOW_NOT_FOUND", {"workflow": self.workflow_id})
            is_done = found.cleaned_up if for_handlers else found.finished
            if is_done or (end is not None and end.remaining_ms <= 0):
                return found

    async def next_state(
        self, get: Get, known: Workflow, interval_ms: int, *, omit_large: bool
    ) -> Workflow:
        """Return the workflow with its nodes once it has changed, but not before the interval has
        passed unless it ends."""
        seen = await self.end(max(interval_ms, min(known.node_count, _LONGEST_PAUSE_MS)))
        while seen.mod_revision <= known.mod_revision:
            seen = await self._poll(known.mod_revision, None)
        try:
            return await get(self.workflow_id, timeout_ms=self.timeout_ms)
        except NotFoundError:
            if not seen.finished:
                raise
            seen = replace(seen, nodes=known.nodes)
            return await whole_workflow(self.core, seen, self.timeout_ms, omit=omit_large)

    async def approval(self, get: Get, name: str, wait_ms: int | None) -> WorkflowNode:
        """Return an approval once it is open. Raises DeadlineError after `wait_ms`."""
        get = partial(get, omit_large=True)
        end, found = end_of_wait(wait_ms), await get(self.workflow_id, timeout_ms=self.timeout_ms)
        while (approval := _open_approval(found, name)) is None:
            if end is not None and end.remaining_ms <= 0:
                message = f"approval {name!r} of workflow {self.workflow_id} did not open in time"
                raise DeadlineError(message, "DEADLINE_EXCEEDED", retryable=True)
            await self._poll(found.mod_revision, end)
            found = await get(self.workflow_id, timeout_ms=self.timeout_ms)
        return approval

    async def _poll(self, after: int, end: Deadline | None, for_handlers: bool = False) -> Workflow:
        """Wait at a node for a change after a revision, or for the end, but not for long."""
        wait_ms = clock.poll_ms()
        if end is not None:
            wait_ms = max(0, min(wait_ms, end.remaining_ms))
        request = pb.WaitWorkflowRequest(
            id=self.workflow_id,
            after_revision=after,
            wait_ms=wait_ms,
            without_nodes=True,
            for_handlers=for_handlers,
            accept_pointers=True,
        )
        read = self.core.read(WAIT_WORKFLOW, request, self.timeout_ms, wait_ms=wait_ms)
        return workflow_from((await read).workflow)


def _open_approval(workflow: Workflow, name: str) -> WorkflowNode | None:
    """Return an approval if it is open, and None if it may still open. Raises NotFoundError or
    FailedPreconditionError if it cannot."""
    nodes, where = {node.name: node for node in workflow.nodes}, f"workflow {workflow.workflow_id}"
    node = nodes.get(name)
    if node is None:
        adders = [one for one in workflow.nodes if name.startswith(f"{one.name}/")]
        if adders and all(one.state.may_run and one.kind != "workflow" for one in adders):
            return None
        approvals = [one.name for one in workflow.nodes if one.kind == "approve"]
        text = f"{where} has no node {name!r}{did_you_mean(name, approvals)}"
        raise NotFoundError(text, "NODE_NOT_FOUND")
    if node.kind != "approve":
        text = f"node {name!r} of {where} is not an approval"
        raise FailedPreconditionError(text, "NODE_NOT_OPEN")
    if node.state not in {NodeState.BLOCKED, NodeState.OPEN}:
        text = f"approval {name!r} of {where} is {node.state}, so it accepts no decisions"
        raise FailedPreconditionError(text, "NODE_NOT_OPEN")
    return node if node.state is NodeState.OPEN else None
