"""The retry of a failed run. Its worker then retries the children that made it fail."""

from __future__ import annotations

from collections.abc import Awaitable

from agentnode.hosting.quiet import notify
from agentnode.hosting.watching import Ref
from coord.client import (
    Client,
    FailedPreconditionError,
    PermissionDeniedError,
    TaskState,
    WorkflowState,
)


async def retry_if_failed(client: Client, run: Ref) -> bool:
    """Retry a run if it has failed, and return whether it was retried."""
    if run.kind == "task":
        task = await client.tasks.get(run.id, omit_payload=True, omit_large=True)
        return task.state is TaskState.DEAD and await _accepted(client.tasks.retry(run.id))
    workflow = await client.workflows.get(run.id, omit_large=True)
    has_failed = workflow.state in (WorkflowState.FAILED, WorkflowState.TIMED_OUT)
    return has_failed and await _accepted(client.workflows.redrive(run.id))


async def _accepted(retry: Awaitable[object]) -> bool:
    try:
        await retry
    except (FailedPreconditionError, PermissionDeniedError) as error:
        notify(f"cannot retry the failed run: {error.message}")
        return False
    return True
