"""Changing the priority of a task."""

from __future__ import annotations

from coord.client.context import ClientContext
from coord.client.transport.channel import ClientMethod
from coord.client.types import TaskState
from coord.pb import common_pb2
from coord.pb import task_pb2 as pb

SET_PRIORITY = ClientMethod(
    "/coord.v1.Tasks/SetPriority", pb.SetTaskPriorityRequest, pb.SetTaskPriorityResponse
)


class TaskPriorities:
    """The method of `Tasks` that changes a priority."""

    _core: ClientContext

    async def set_priority(
        self, task_id: str, priority: int, *, timeout_ms: int | None = None
    ) -> TaskState:
        """Change the priority of an unfinished task, or of its whole gang, and return its state.
        Higher values run first. A running task is not interrupted: the priority applies when it is
        next queued. Raises FailedPreconditionError (TASK_FINISHED) if the task has finished."""
        if not isinstance(priority, int):
            raise TypeError(f"priority must be an integer, not {type(priority).__name__}")

        def build(header: common_pb2.RequestHeader) -> pb.SetTaskPriorityRequest:
            return pb.SetTaskPriorityRequest(header=header, task_id=task_id, priority=priority)

        return TaskState((await self._core.write(SET_PRIORITY, build, timeout_ms)).state)
