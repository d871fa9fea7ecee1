"""What the commands about tasks and queues need. A command that names a task needs the queue of
that task.

The commands of holders need the right to work on some queue here. Whether they hold each task, and
may still work on its queue, is asked where the lease is looked up (`coord.core.tasks.attempts`): so
one item that is refused does not refuse the others, and says nothing about the task."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

from coord.core.base.access import SOME_NAME, Access, Need, Span, Thing, Verb, only
from coord.core.scheduling.needs import Needs
from coord.core.state import State
from coord.core.tasks.commands import (
    CancelTask,
    ChargeTask,
    ClaimTasks,
    CompleteTasks,
    DeleteQueue,
    FailTasks,
    HeartbeatTasks,
    MatchTasks,
    PauseQueue,
    RedriveQueue,
    ReleaseTasks,
    RetryTask,
    ReturnLimit,
    SetNamespaceQuota,
    SetQueue,
    SubmitTasks,
    TakeLimit,
)
from coord.core.tasks.records import serial_of


def span_of_task(state: State, namespace: str, task_id: str) -> Span:
    """Return the queue of a task, or of what is left of it. A task that nobody knows here touches
    no queue: the caller learns that there is none."""
    serial = serial_of(task_id)
    task = state.tasks.get(serial) or state.tombstones.get(serial)
    if task is None or task.queue[0] != namespace:
        return SOME_NAME
    return only(task.queue[1])


def of_holder(state: State, namespace: str, command: Any) -> Iterable[Span]:
    """Return what the holder of a lease needs beforehand."""
    return (SOME_NAME,)


def _task(state: State, namespace: str, command: CancelTask | RetryTask) -> Iterable[Span]:
    return (span_of_task(state, namespace, command.task_id),)


def _queues(state: State, namespace: str, command: ClaimTasks) -> Iterable[Span]:
    return [only(queue) for queue in command.queues]


def _queue(
    state: State,
    namespace: str,
    command: PauseQueue | SetQueue | DeleteQueue | RedriveQueue | MatchTasks,
) -> Iterable[Span]:
    return (only(command.queue),)


def _submitted(state: State, namespace: str, command: SubmitTasks) -> Iterable[Span]:
    return [only(queue) for queue in {spec.queue for spec in command.tasks}]


def limits_in(needs: Needs | None) -> list[str]:
    """Return the names of the limits that a task needs."""
    demands = None if needs is None else needs.demands
    return [] if demands is None else [name for name, _ in demands.limits]


def limits_of_task(state: State, namespace: str, task_id: str) -> list[str]:
    """Return the names of the limits that a task was submitted with."""
    task = state.tasks.get(serial_of(task_id))
    return [] if task is None or task.queue[0] != namespace else limits_in(task.needs)


def _limits(state: State, namespace: str, command: SubmitTasks) -> Iterable[Span]:
    return {only(name) for spec in command.tasks for name in limits_in(spec.needs)}


def _taken(state: State, namespace: str, command: TakeLimit) -> Iterable[Span]:
    is_own = command.name in limits_of_task(state, namespace, command.task_id)
    return () if is_own else (only(command.name),)


def _task_id(command: Any) -> str:
    task_id: str = command.task_id
    return task_id


def _queue_name(command: Any) -> str:
    queue: str = command.queue
    return queue


def _namespace(command: SetNamespaceQuota) -> str:
    return command.namespace


def _first_queue(command: SubmitTasks) -> str:
    return command.tasks[0].queue if command.tasks else ""


def _queue_names(command: ClaimTasks) -> str:
    return ",".join(command.queues)


HOLDS: Final = (Need(Verb.WORK, Thing.QUEUE, of_holder),)
"""What commands need that show the fencing token of a task."""

_MANAGES: Final = (Need(Verb.MANAGE, Thing.QUEUE, _queue),)
_SUBMITS: Final = (Need(Verb.SUBMIT, Thing.QUEUE, _task),)

ACCESS: Final[dict[type, Access]] = {
    SubmitTasks: Access(
        "coord.v1.Tasks/Submit",
        (Need(Verb.SUBMIT, Thing.QUEUE, _submitted), Need(Verb.USE, Thing.LIMIT, _limits)),
        _first_queue,
    ),
    ClaimTasks: Access(
        "coord.v1.Tasks/Claim", (Need(Verb.WORK, Thing.QUEUE, _queues),), _queue_names
    ),
    MatchTasks: Access("match", (Need(Verb.WORK, Thing.QUEUE, _queue),), _queue_name),
    HeartbeatTasks: Access("coord.v1.Tasks/Heartbeat", HOLDS),
    CompleteTasks: Access("coord.v1.Tasks/Complete", HOLDS),
    FailTasks: Access("coord.v1.Tasks/Fail", HOLDS),
    ReleaseTasks: Access("coord.v1.Tasks/Release", HOLDS),
    TakeLimit: Access(
        "coord.v1.Scheduling/TakeLimit", (*HOLDS, Need(Verb.USE, Thing.LIMIT, _taken)), _task_id
    ),
    ReturnLimit: Access("coord.v1.Scheduling/ReturnLimit", HOLDS, _task_id),
    ChargeTask: Access("coord.v1.Scheduling/Charge", HOLDS, _task_id),
    CancelTask: Access("coord.v1.Tasks/Cancel", _SUBMITS, _task_id),
    RetryTask: Access("coord.v1.Tasks/Retry", _SUBMITS, _task_id),
    RedriveQueue: Access("coord.v1.Tasks/Redrive", _MANAGES, _queue_name),
    PauseQueue: Access("coord.v1.Tasks/PauseQueue", _MANAGES, _queue_name),
    SetQueue: Access("coord.v1.Tasks/SetQueue", _MANAGES, _queue_name),
    # A namespace does not bound itself.
    SetNamespaceQuota: Access(
        "coord.v1.Cluster/SetNamespaceQuota", (Need(Verb.MANAGE, Thing.CLUSTER),), _namespace
    ),
    DeleteQueue: Access("coord.v1.Tasks/DeleteQueue", _MANAGES, _queue_name),
}
