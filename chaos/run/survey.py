"""Reads of the user's tasks, workflows and messages: how many there are, and which ended badly."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field

from coord.client import Client, CoordError, QueueInfo, Task, TaskState, Workflow, WorkflowState
from coord.common.terminal.text import counted, gist

MAX_LISTED = 1_000
MAX_EXPLAINED = 20
UNFINISHED = [state for state in TaskState if state and not state.finished]
UNFINISHED_WORKFLOWS = [state for state in WorkflowState if state and not state.finished]


@dataclass(frozen=True, slots=True)
class Activity:
    """The tasks of all queues at one time. `unfinished` includes `running`. `completed` and
    `lost_leases` are totals."""

    at_ns: int
    running: int
    unfinished: int
    completed: int
    lost_leases: int


@dataclass(slots=True)
class Leftovers:
    """One line for each run that has not ended well. `dead_parts` are dead runs inside another run,
    which may have handled the failure."""

    parked: list[str] = field(default_factory=list)
    unfinished: list[str] = field(default_factory=list)
    dead: list[str] = field(default_factory=list)
    dead_parts: list[str] = field(default_factory=list)


def activity_of(queues: Sequence[QueueInfo], at_ns: int) -> Activity:
    return Activity(
        at_ns,
        running=sum(one.claimed for one in queues),
        unfinished=sum(one.ready + one.scheduled + one.claimed + one.suspended for one in queues),
        completed=sum(one.completed_total for one in queues),
        lost_leases=sum(one.lost_leases_total for one in queues),
    )


async def is_idle(client: Client) -> bool:
    """Return whether the cluster answers, and has no unfinished run or unacknowledged message."""
    try:
        if activity_of(await client.queues.list(), 0).unfinished:
            return False
        topics = await client.topics.list(limit=MAX_LISTED)
        if any(one.lag for topic in topics for one in topic.subscriptions):
            return False
        return not await _workflows(client, UNFINISHED_WORKFLOWS, limit=1)
    except CoordError:
        return False


async def leftovers_of(client: Client) -> Leftovers:
    """Raises CoordError."""
    found = Leftovers()
    for task in await _tasks(client, UNFINISHED):
        if task.parked:
            found.parked.append(f"{_named(task)} is parked: {gist(task.parked)}")
            continue
        line = f"{_named(task)} is {task.state}"
        if len(found.unfinished) < MAX_EXPLAINED:
            line += f": {(await client.tasks.explain(task.task_id)).summary}"
        found.unfinished.append(line)
    for task in await _tasks(client, [TaskState.DEAD]):
        relatives = (await client.tasks.get(task.task_id, omit_payload=True)).relatives
        lines = found.dead_parts if task.workflow_id or relatives.parent_task_id else found.dead
        lines.append(f"{_named(task)} is dead: {gist(task.last_error)}")
    for flow in await _workflows(client, UNFINISHED_WORKFLOWS):
        found.unfinished.append(f"workflow {flow.workflow_id} ({flow.name}) is {flow.state}")
    for flow in await _workflows(client, [WorkflowState.FAILED, WorkflowState.TIMED_OUT]):
        lines = found.dead_parts if flow.parent_id else found.dead
        lines.append(f"workflow {flow.workflow_id} ({flow.name}) has failed: {gist(flow.error)}")
    for topic in await client.topics.list(limit=MAX_LISTED):
        for one in topic.subscriptions:
            name = f"subscription {one.name} of topic {topic.name}"
            if one.lag:
                found.unfinished.append(f"{name} has {counted(one.lag, 'unacknowledged message')}")
            if one.dead_letters:
                found.dead.append(f"{name} has {counted(one.dead_letters, 'dead letter')}")
    return found


async def _tasks(client: Client, states: Sequence[TaskState]) -> list[Task]:
    return await client.tasks.list("", states, MAX_LISTED, omit_payload=True, omit_large=True)


async def _workflows(
    client: Client, states: Sequence[WorkflowState], limit: int = MAX_LISTED
) -> list[Workflow]:
    return [one for state in states for one in await client.workflows.list("", state, limit=limit)]


def _named(task: Task) -> str:
    return f"task {task.task_id} ({task.type or task.queue})"
