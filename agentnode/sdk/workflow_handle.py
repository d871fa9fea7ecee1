"""Handles to started workflows."""

from __future__ import annotations

from collections.abc import AsyncGenerator
from contextlib import aclosing, suppress
from functools import partial
from typing import Any, Final, Generic, TypeVar

from agentnode.base.durations import Duration, to_ms
from agentnode.base.values import ValueType, to_message
from agentnode.handler.child_kinds import result_data
from agentnode.handler.parenthood import check_id, slot_lent
from agentnode.handler.results import packed, unpacked
from agentnode.sdk.connections import Connections
from agentnode.sdk.progress import progress_shown
from coord.client import (
    CoordError,
    NodeState,
    OutputEvent,
    StartedWorkflow,
    Workflow,
    WorkflowEvent,
    WorkflowExplanation,
    WorkflowFailedError,
    WorkflowNode,
    WorkflowState,
)
from coord.client.diagnosis import error_texts
from coord.client.workflows.definitions import AnyDefinition
from coord.client.workflows.ending import check_handlers_finished, check_has_result
from coord.client.workflows.waiting import Waiter, revision_of
from coord.client.workflows.workflows import Workflows
from coord.common.escapes import escape_text
from coord.workflow.problems import did_you_mean

R = TypeVar("R")

_SAME: Final[Any] = ...


class WorkflowHandle(Generic[R]):
    """A handle to a started workflow. `existed` is true if a workflow with its ID already
    existed."""

    def __init__(
        self,
        workflow_id: str,
        connections: Connections,
        result_type: ValueType,
        *,
        existed: bool = False,
    ) -> None:
        self.workflow_id = workflow_id
        self.existed = existed
        self._connections = connections
        self._result_type = result_type
        self._create_revision = 0  # unknown

    def __repr__(self) -> str:
        return f"WorkflowHandle({self.workflow_id!r})"

    async def result(self, *, timeout_ms: Duration | None = None, progress: str = "") -> R:
        """Wait for the result and return it, decoded to the output task's return annotation. Set
        `progress` to a caption to show a progress bar in a terminal.

        Raises WorkflowFailedError if the workflow finishes without a result, including when it
        completes but its output node failed or was skipped. Raises DeadlineError if it has not
        finished within `timeout_ms` (default: no limit). Raises another CoordError if the cluster
        does not respond within the client's timeout; the workflow keeps running, so you can call
        again. If the workflow has been purged, the result comes from the history.
        """
        workflows, pack = await self._workflows(), partial(packed, self._result_type)
        async with progress_shown(progress, workflows.watch(self.workflow_id, omit_large=True)):
            with slot_lent():
                outcome = await self._waiter(workflows).outcome(to_ms(timeout_ms))
        end = outcome.with_result()
        try:
            if outcome.is_purged and end.has_results:
                check_has_result(end)
                data = pack(outcome.all_results())
            else:
                data = await result_data(workflows, end, pack)
        except WorkflowFailedError as error:
            await self._add_traceback(error)
            raise
        result: R = workflow_result(self._result_type, self.workflow_id, data)
        return result

    def _waiter(self, workflows: Workflows) -> Waiter:
        return Waiter(workflows._core, self.workflow_id, None, self._create_revision)

    async def _add_traceback(self, error: WorkflowFailedError) -> None:
        """A workflow's error has only the first line of its failed task's error."""
        named = error_texts.failed_runs(error.message)
        if task_id := next((one for kind, one in named if kind == "task"), ""):
            with suppress(CoordError):  # the task may be purged, or hidden from this user
                tasks = (await self._connections.client()).tasks
                task = await tasks.get(task_id, omit_payload=True, omit_large=True)
                if rest := task.last_error.partition("\n")[2]:
                    error.add_note(escape_text(rest))

    async def wait_for_handlers(
        self, *, timeout_ms: Duration | None = None
    ) -> tuple[WorkflowNode, ...]:
        """Wait until the workflow and its `on_failure` and `on_exit` handlers have finished, and
        return each handler's outcome. Raises DeadlineError after `timeout_ms` (default: no
        limit)."""
        workflows = await self._workflows()
        with slot_lent():
            outcome = await self._waiter(workflows).outcome(to_ms(timeout_ms), for_handlers=True)
        check_handlers_finished(outcome.workflow)
        return outcome.workflow.handlers

    async def status(self) -> WorkflowState:
        """Return the state of the workflow. Like `result`, this also works after a purge."""
        return await self._waiter(await self._workflows()).state()

    async def info(self) -> Workflow:
        """Return the details of the workflow and its nodes."""
        return await (await self._workflows()).get(self.workflow_id)

    async def watch(self) -> AsyncGenerator[Workflow]:
        """Yield the workflow with its nodes, first in its current state and then after each change,
        until it finishes."""
        workflows = await self._workflows()
        async with aclosing(workflows.watch(self.workflow_id)) as changes:
            with slot_lent():
                async for workflow in changes:
                    yield workflow

    async def stream(self, node: str) -> AsyncGenerator[OutputEvent]:
        """Yield the output that a node's task emits with `ctx.emit`, followed by an end event. For
        a loop, this repeats for each iteration observed.

        The stream waits until the node has a task, even if the node has yet to be added, and yields
        nothing if it never gets one. Raises KeyError if the node does not exist and cannot be
        added, and ValueError for a map.
        """
        client, followed = await self._connections.client(), ""
        while (found := await self._next_task(node, followed)) is not None:
            followed = found.task_ids[-1]
            async with aclosing(client.tasks.stream(followed)) as events:
                with slot_lent():
                    async for event in events:
                        yield event
            if found.kind != "loop":
                return

    async def _next_task(self, name: str, after: str) -> WorkflowNode | None:
        """Return a node once it has a later task than this one, or None if it will have none."""
        async with aclosing(self.watch()) as changes:
            async for workflow in changes:
                node = _node_or_adder(workflow, name)
                if node.name == name and node.kind == "map":
                    raise ValueError(
                        f"{name!r} is a map: follow its task_ids with client.tasks.stream"
                    )
                if node.name == name and node.task_ids and node.task_ids[-1] != after:
                    return node
                if not node.state.may_run:
                    break
        return None

    async def history(self) -> list[WorkflowEvent]:
        """Return the workflow's events, oldest first."""
        return await (await self._workflows()).history(self.workflow_id)

    async def explain(self) -> WorkflowExplanation:
        """Explain what the nodes that are neither finished nor running are waiting for."""
        return await (await self._workflows()).explain(self.workflow_id)

    async def signal(self, name: str, value: Any = None, *, signal_id: str = "") -> bool:
        """Send a signal, which is buffered until a `wait_for` node consumes it. Returns False if it
        was ignored because the same `signal_id` was already used."""
        check_id("handle.signal", signal_id)
        workflows = await self._workflows()
        return await workflows.signal(
            self.workflow_id, name, to_message(value), signal_id=signal_id
        )

    async def wait_for_approval(
        self, node: str, *, timeout_ms: Duration | None = None
    ) -> WorkflowNode:
        """Wait until an approval is open and can accept `decide`, then return it with its question.

        Raises FailedPreconditionError if the approval has finished or was skipped, NotFoundError if
        the node does not exist, and DeadlineError after `timeout_ms` (default: no limit).
        """
        workflows = await self._workflows()
        with slot_lent():
            return await workflows.wait_for_approval(
                self.workflow_id, node, wait_ms=to_ms(timeout_ms)
            )

    async def decide(
        self,
        node: str,
        approve: bool = True,
        *,
        answer: Any = None,
        request_id: int = 0,
        by: str = "",
    ) -> NodeState:
        """Approve or reject an `approve` node, and return its state, which stays open while more
        decisions are needed. `by` names the approver; a secured cluster uses the authenticated
        user. The call fails if the approval is not open yet; see `wait_for_approval`, whose result
        has the `request_id`. That is required once a retry has opened the approval again."""
        workflows = await self._workflows()
        data = b"" if answer is None else to_message(answer)
        return await workflows.decide(
            self.workflow_id, node, approve=approve, answer=data, request_id=request_id, by=by
        )

    async def pause(self, reason: str = "") -> WorkflowState:
        """Pause the workflow. Running tasks continue, but no new node starts until `resume`."""
        return await (await self._workflows()).pause(self.workflow_id, reason)

    async def resume(self, reason: str = "") -> WorkflowState:
        """Resume the workflow after `pause`."""
        return await (await self._workflows()).resume(self.workflow_id, reason)

    async def cancel(self, reason: str = "", *, grace_ms: Duration = 0) -> WorkflowState:
        """Cancel the workflow. Running tasks get `grace_ms` to finish (0 means 10 seconds), and
        then completed nodes are compensated."""
        workflows = await self._workflows()
        return await workflows.cancel(self.workflow_id, reason, grace_ms=to_ms(grace_ms))

    async def retry(self, node: str, reason: str = "") -> NodeState:
        """Retry a node whose dead task is waiting for a decision. If the workflow has failed,
        resume it as `redrive` does. Use a path such as "part/build" for a node in a child
        workflow."""
        return await (await self._workflows()).retry(self.workflow_id, node, reason)

    async def redrive(self, reason: str = "") -> int:
        """Resume a failed or timed-out workflow, keeping what succeeded. In a running workflow,
        retry all dead tasks that are waiting for a decision. Returns the number of tasks, waits and
        approvals that run again."""
        return await (await self._workflows()).redrive(self.workflow_id, reason)

    async def fork(
        self,
        node: str,
        *,
        id: str = "",  # noqa: A002 - as in `start`
        input: Any = _SAME,  # noqa: A002
        definition: AnyDefinition | None = None,
    ) -> WorkflowHandle[R]:
        """Start a new run that reuses the results before `node`, and return its handle. `input`
        replaces the node's argument; pass a dict if it has several. `definition` is a newer version
        of the workflow function."""
        check_id("handle.fork", id)
        data = None if input is _SAME else to_message(input)
        client, define_limits = (
            await self._connections.client(),
            getattr(definition, "define_limits", None),
        )
        if define_limits is not None:
            await define_limits(client)
        started = await client.workflows.fork(
            self.workflow_id, node, new_id=id, input=data, definition=definition
        )
        return handle_of(started, self._connections, self._result_type)

    async def skip(self, node: str, reason: str = "") -> NodeState:
        """Skip an unfinished node. Nodes that depend on its success are skipped too."""
        return await (await self._workflows()).skip(self.workflow_id, node, reason)

    async def complete(self, node: str, result: Any = None, reason: str = "") -> NodeState:
        """Manually complete an unfinished node with `result`."""
        workflows = await self._workflows()
        return await workflows.complete(self.workflow_id, node, to_message(result), reason=reason)

    async def _workflows(self) -> Workflows:
        return (await self._connections.client()).workflows


def handle_of(
    started: StartedWorkflow, connections: Connections, result_type: ValueType
) -> WorkflowHandle[Any]:
    """Return a handle that waits for this very workflow, even if its ID is reused later."""
    handle: WorkflowHandle[Any] = WorkflowHandle(
        started.workflow_id, connections, result_type, existed=started.existed
    )
    handle._create_revision = revision_of(started)
    return handle


def _node_or_adder(workflow: Workflow, name: str) -> WorkflowNode:
    """Return a node or, as long as there is none, the one whose task may add it."""
    nodes = {node.name: node for node in workflow.nodes}
    part = name
    while part and part not in nodes:
        part = part.rpartition("/")[0]
    if not part:
        known = did_you_mean(name, nodes)
        raise KeyError(f"workflow {workflow.workflow_id} has no node {name!r}{known}")
    return nodes[part]


def workflow_result(kind: ValueType, workflow_id: str, data: bytes) -> Any:
    """Return the result of a completed workflow as its annotation says."""
    try:
        return unpacked(kind, data)
    except ValueError as error:
        if data:
            raise ValueError(
                f"the result of workflow {workflow_id} has an unexpected type: {error}"
            ) from None
    raise WorkflowFailedError(
        f"workflow {workflow_id} completed without a result: its output node was skipped or "
        "returned nothing",
        workflow_id=workflow_id,
        state=WorkflowState.COMPLETED.name,
        last_error="",
    )
