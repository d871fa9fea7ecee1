"""An operator's actions on a running workflow and its nodes."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from coord.client.durations import Duration, to_ms
from coord.client.transport.channel import ClientMethod
from coord.client.values import data_of
from coord.client.workflow_types import (
    FactValue,
    NodeState,
    WorkflowState,
)
from coord.client.workflows.convert import (
    fact_messages,
)
from coord.client.workflows.stored import StoredDefinitions
from coord.common.released_messages import as_free_text
from coord.pb import common_pb2
from coord.pb import workflow_pb2 as pb

CONTROL_WORKFLOW = ClientMethod(
    "/coord.v1.Workflows/Control", pb.ControlWorkflowRequest, pb.ControlWorkflowResponse
)
CONTROL_NODE = ClientMethod(
    "/coord.v1.Workflows/ControlNode", pb.ControlNodeRequest, pb.ControlNodeResponse
)


class Controls(StoredDefinitions):
    """The `Workflows` methods that pause, cancel and override."""

    async def pause(
        self, workflow_id: str, reason: str = "", *, timeout_ms: Duration | None = None
    ) -> WorkflowState:
        """Pause a workflow. Running tasks continue, but no new node starts until `resume`."""
        return await self._control(workflow_id, pb.WORKFLOW_CONTROL_PAUSE, reason, 0, timeout_ms)

    async def resume(
        self, workflow_id: str, reason: str = "", *, timeout_ms: Duration | None = None
    ) -> WorkflowState:
        """Resume a paused workflow."""
        return await self._control(workflow_id, pb.WORKFLOW_CONTROL_RESUME, reason, 0, timeout_ms)

    async def cancel(
        self,
        workflow_id: str,
        reason: str = "",
        *,
        grace_ms: Duration = 0,
        timeout_ms: Duration | None = None,
    ) -> WorkflowState:
        """Cancel a workflow and return its state. Running tasks get `grace_ms` to finish (0 means
        10 seconds), and then completed nodes are compensated. Use `wait` to wait until all of that
        is done."""
        control, reason = pb.WORKFLOW_CONTROL_CANCEL, as_free_text(reason)
        return await self._control(workflow_id, control, reason, to_ms(grace_ms), timeout_ms)

    async def skip(
        self, workflow_id: str, node: str, reason: str = "", *, timeout_ms: Duration | None = None
    ) -> NodeState:
        """Skip an unfinished node. Nodes that depend on its success are skipped too."""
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
        timeout_ms: Duration | None = None,
    ) -> NodeState:
        """Manually complete an unfinished node with `result`. `items` feeds the maps over the node;
        bytes are sent unchanged, and other values as JSON."""
        if isinstance(items, str | bytes):
            raise TypeError(f"items must be a list, not {type(items).__name__}: write [item]")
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

    async def _control(
        self,
        workflow_id: str,
        control: pb.WorkflowControl,
        reason: str,
        grace_ms: int,
        timeout_ms: Duration | None,
    ) -> WorkflowState:
        def build(header: common_pb2.RequestHeader) -> pb.ControlWorkflowRequest:
            return pb.ControlWorkflowRequest(
                header=header, id=workflow_id, control=control, reason=reason, grace_ms=grace_ms
            )

        return WorkflowState((await self._core.write(CONTROL_WORKFLOW, build, timeout_ms)).state)

    async def _control_node(
        self,
        workflow_id: str,
        node: str,
        control: pb.NodeControl,
        reason: str,
        timeout_ms: Duration | None,
        **given: Any,
    ) -> NodeState:
        def build(header: common_pb2.RequestHeader) -> pb.ControlNodeRequest:
            return pb.ControlNodeRequest(
                header=header, id=workflow_id, node=node, control=control, reason=reason, **given
            )

        return NodeState((await self._core.write(CONTROL_NODE, build, timeout_ms)).state)
