"""The retry of a failed run, together with the children that made it fail.

Below feature level 10, a dead child stays dead when its parent is retried, so the parent alone
would fail again. Children whose failure the parent has handled must not run again, so only errors
are followed."""

from __future__ import annotations

from collections.abc import Awaitable
from contextlib import suppress
from typing import Final

from agentnode.hosting.quiet import notify
from agentnode.hosting.watching import Ref
from coord.client import (
    Client,
    FailedPreconditionError,
    NotFoundError,
    PermissionDeniedError,
    Task,
    TaskState,
    UnimplementedError,
    WorkflowState,
)
from coord.common import released_messages
from coord.core.base.levels import DEEP_RETRIES_LEVEL

_MAX_SIBLINGS: Final = 10_000


class Retrier:
    """Retries what had failed before one call of `Agent.run`, at most once each."""

    def __init__(self, client: Client, run: Ref) -> None:
        self._client, self._run = client, run
        self._failed_at = 0  # the revision of the run's earlier failure

    async def retry(self) -> bool:
        """Retry the run if it has failed, and return whether it was retried."""
        if self._run.kind == "task":
            return await self._task(await self._get(self._run.id))
        return await self._workflow(self._run.id)

    async def retry_remaining(self) -> bool:
        """Retry again if the run has now failed because of another child's earlier failure."""
        return bool(self._failed_at) and await self.retry()

    async def _task(self, task: Task) -> bool:
        if task.state is not TaskState.DEAD:
            return False
        is_old = self._is_old(task.mod_revision)
        is_due = await self._children(task) or is_old
        return is_due and await _accepted(self._client.tasks.retry(task.task_id))

    async def _workflow(self, workflow_id: str) -> bool:
        found = await self._client.workflows.get(workflow_id, omit_large=True)
        if found.state not in (WorkflowState.FAILED, WorkflowState.TIMED_OUT):
            return False
        is_due = self._is_old(found.mod_revision)
        for task_id in [one for node in found.nodes if node.error for one in node.task_ids]:
            with suppress(NotFoundError):
                task = await self._get(task_id)
                is_due |= task.state is TaskState.DEAD and await self._children(task)
        return is_due and await _accepted(self._client.workflows.redrive(workflow_id))

    def _is_old(self, revision: int) -> bool:
        self._failed_at = self._failed_at or revision
        return revision <= self._failed_at

    async def _children(self, parent: Task) -> bool:
        if not parent.relatives.child_count or await self._is_left_to_worker():
            return False
        retried, named = False, released_messages.failed_runs(parent.last_error)
        for one in parent.relatives.children:
            if one.is_workflow and ("workflow", one.id) in named:
                retried |= await self._workflow(one.id)
        for task_id in dict.fromkeys(one for kind, one in named if kind == "task"):
            with suppress(NotFoundError):
                child = await self._get(task_id)
                if child.relatives.parent_task_id == parent.task_id and await self._task(child):
                    retried = True
                    await self._siblings(child)
        return retried

    async def _is_left_to_worker(self) -> bool:
        """Return whether the worker of a retried parent retries its children."""
        with suppress(PermissionDeniedError, UnimplementedError):
            return (await self._client.cluster.level()).level >= DEEP_RETRIES_LEVEL
        return False

    async def _siblings(self, child: Task) -> None:
        """Retry the rest of a fan-out, which would otherwise fail the parent one at a time."""
        parent_id, spec = child.relatives.parent_task_id, child.spec
        for one in await self._client.tasks.list(
            spec.queue, [TaskState.DEAD], _MAX_SIBLINGS, parent_id, omit_payload=True
        ):
            if one.spec.type == spec.type and one.mod_revision > child.create_revision:
                sibling = await self._get(one.task_id)
                if sibling.relatives.parent_task_id == parent_id:
                    await self._task(sibling)

    async def _get(self, task_id: str) -> Task:
        return await self._client.tasks.get(task_id, omit_payload=True, omit_large=True)


async def _accepted(retry: Awaitable[object]) -> bool:
    try:
        await retry
    except (FailedPreconditionError, PermissionDeniedError) as error:
        notify(f"cannot retry the failed run: {error.message}")
        return False
    return True
