"""Resumes and forks of workflows."""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final, Protocol, TypeVar

from coord.client.context import ClientContext
from coord.client.durations import Duration, to_ms
from coord.client.tasks.tracing import traced_start
from coord.client.transport.channel import ClientMethod
from coord.client.transport.errors import FailedPreconditionError
from coord.client.transport.retry import end_of_wait
from coord.client.workflow_types import (
    NodeState,
    StartedWorkflow,
    Workflow,
)
from coord.client.workflows.convert import (
    version_message,
)
from coord.client.workflows.definitions import (
    AnyDefinition,
    definition_of,
    version_of,
)
from coord.client.workflows.stored import StoredDefinitions
from coord.client.workflows.waiting import started_from
from coord.pb import common_pb2
from coord.pb import workflow_pb2 as pb
from coord.workflow.bundle import Bundle

REDRIVE_WORKFLOW = ClientMethod(
    "/coord.v1.Workflows/Redrive", pb.RedriveWorkflowRequest, pb.RedriveWorkflowResponse
)
FORK_WORKFLOW = ClientMethod(
    "/coord.v1.Workflows/Fork", pb.ForkWorkflowRequest, pb.StartWorkflowResponse
)

_CLEANUP_WAIT_MS: Final = 10_000
_TRANSIENT: Final = frozenset({"stopping", "handlers"})

_T = TypeVar("_T")


class _Workflows(Protocol):
    async def get(
        self, workflow_id: str, *, omit_large: bool, timeout_ms: Duration | None
    ) -> Workflow: ...

    async def wait(
        self,
        workflow_id: str,
        *,
        wait_ms: int | None,
        timeout_ms: Duration | None,
        for_handlers: bool,
    ) -> Workflow: ...

    async def retry(
        self, workflow_id: str, node: str, reason: str, *, timeout_ms: Duration | None
    ) -> NodeState: ...


async def after_cleanup(
    workflows: _Workflows, request: Callable[[], Awaitable[_T]], timeout_ms: Duration | None
) -> _T:
    """Make a request that resumes a workflow. If that is still cancelling its tasks or running its
    handlers, wait a moment for it to finish."""
    end = end_of_wait(min(to_ms(timeout_ms) or _CLEANUP_WAIT_MS, _CLEANUP_WAIT_MS))
    assert end is not None
    while True:
        try:
            return await request()
        except FailedPreconditionError as error:
            if error.metadata.get("obstacle") not in _TRANSIENT or end.remaining_ms <= 0:
                raise
            busy, wait_ms = error.metadata["subject"], end.remaining_ms
        await workflows.wait(busy, wait_ms=wait_ms, timeout_ms=timeout_ms, for_handlers=True)


async def redrive(
    core: ClientContext,
    workflows: _Workflows,
    workflow_id: str,
    reason: str,
    timeout_ms: Duration | None,
) -> int:
    """Redrive a workflow."""

    def build(header: common_pb2.RequestHeader) -> pb.RedriveWorkflowRequest:
        return pb.RedriveWorkflowRequest(header=header, id=workflow_id, reason=reason)

    request = partial(core.write, REDRIVE_WORKFLOW, build, timeout_ms)
    return (await after_cleanup(workflows, request, timeout_ms)).redriven


async def fork(
    core: ClientContext,
    definitions: StoredDefinitions,
    request: pb.ForkWorkflowRequest,
    definition: AnyDefinition | None,
    timeout_ms: Duration | None,
) -> StartedWorkflow:
    """Fork a workflow. A new definition is stored first."""
    found = "" if definition is None else definition_of(definition)
    if isinstance(found, Bundle):
        found = (await definitions.put(found, timeout_ms=timeout_ms)).digest
    version = version_message(version_of(definition))

    async def start(trace: common_pb2.TraceContext | None) -> StartedWorkflow:
        def build(header: common_pb2.RequestHeader) -> pb.ForkWorkflowRequest:
            whole = pb.ForkWorkflowRequest(
                header=header, definition=found, version=version, trace=trace
            )
            whole.MergeFrom(request)
            return whole

        reply = await core.write(FORK_WORKFLOW, build, timeout_ms)
        if reply.warning:
            logging.getLogger("coord").warning("%s", reply.warning)
        return started_from(reply)

    return await traced_start("", start)
