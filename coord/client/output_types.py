"""The events of a task's output stream."""

from __future__ import annotations

from typing import Any, NamedTuple, TypeAlias

from coord.client.types import TaskState


class OutputChunk(NamedTuple):
    """A chunk emitted by the handler: text, bytes or any JSON value. `fencing_token` identifies the
    attempt, and `number` counts that attempt's chunks from 1, or all chunks of durable output."""

    value: Any
    fencing_token: int
    number: int


class OutputReset(NamedTuple):
    """Marks that a new attempt replaces the output. Discard the output received so far."""

    fencing_token: int


class OutputGap(NamedTuple):
    """Marks missing chunks. The count is None if it is unknown whether any were lost."""

    missing: int | None


class OutputEnd(NamedTuple):
    """Marks the end of the task. `error` explains why it did not complete, if it did not."""

    state: TaskState
    error: str


OutputEvent: TypeAlias = OutputChunk | OutputReset | OutputGap | OutputEnd


class TreeEvent(NamedTuple):
    """An event in the output of a task or one of its descendants. `type` is that task's type, and
    `parent_task_id` is empty for the root. To resume after this event, pass `position` as `after`.
    An `OutputGap` with an empty `task_id` means that children of that parent have been purged.
    """

    task_id: str
    type: str
    parent_task_id: str
    event: OutputEvent
    position: str
