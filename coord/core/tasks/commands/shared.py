"""Access rules, checks and costs that several commands share.

A command that names a task needs a right on that task's queue. The command of a holder needs only
the right to work on some queue beforehand. Whether the caller holds each task, and may still work
on its queue, is checked with the lease (`coord.core.tasks.attempts.leases`). So a refused item does
not affect the others, and reveals nothing about the task."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

from coord.core.base.access import SOME_NAME, Need, Span, Thing, Verb, only
from coord.core.base.bounds import MAX_TOKEN, check_range, validate_name
from coord.core.base.context import Context
from coord.core.base.levels import (
    BATCHED_CHILDREN_LEVEL,
    CONTROLS_LEVEL,
    FOLLOW_LEVEL,
    OUTLASTING_LEVEL,
)
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected
from coord.core.domain import Trim
from coord.core.scheduling.needs import Needs
from coord.core.state import State
from coord.core.tasks.attempts.leases import settle_task
from coord.core.tasks.lifecycle.debouncing import merged_into
from coord.core.tasks.records import serial_of
from coord.core.tasks.tables import TaskTables

ITEM_US: Final = 15  # the cost of one item of a batch
LIMIT_KEY_US: Final = 15  # the cost of one key of a limit
SUCCESSORS_US: Final = 3_000  # the cost of following the longest chain of replaced tasks


def span_of_task(state: State, namespace: str, task_id: str) -> Span:
    """Return the queue of a task or its tombstone. An unknown task touches no queue, so the caller
    learns only that it does not exist."""
    serial = serial_of(task_id)
    task = state.tasks.get(serial) or state.tombstones.get(serial)
    if task is None or task.queue[0] != namespace:
        return SOME_NAME
    return only(task.queue[1])


def _of_holder(state: State, namespace: str, command: Any) -> Iterable[Span]:
    """Return what the holder of a lease needs beforehand."""
    return (SOME_NAME,)


def _named_task(state: State, namespace: str, command: Any) -> Iterable[Span]:
    return (span_of_task(state, namespace, command.task_id),)


def named_queue(state: State, namespace: str, command: Any) -> Iterable[Span]:
    """Return the span of the queue that a command names."""
    return (only(command.queue),)


def limits_in(needs: Needs | None) -> list[str]:
    """Return the names of the limits that a task needs."""
    demands = None if needs is None else needs.demands
    return [] if demands is None else [name for name, _ in demands.limits]


def limits_of_task(state: State, namespace: str, task_id: str) -> list[str]:
    """Return the names of the limits that a task was submitted with."""
    task = state.tasks.get(serial_of(task_id))
    return [] if task is None or task.queue[0] != namespace else limits_in(task.needs)


def task_id_in(command: Any) -> str:
    """Return the id of the task that a command names."""
    task_id: str = command.task_id
    return task_id


def addressed(tables: TaskTables, command: Any) -> str:
    """Return the ID of the task that a command with `follow_replaced` acts on. A successor is in
    the queue of the named task, so the same access rules apply to it."""
    named = tables.tasks.get(serial_of(command.task_id)) if command.follow_replaced else None
    return merged_into(tables, named, LIMITS.max_batch_items) or task_id_in(command)


def _without_following(command: Any) -> None:
    command.follow_replaced = False


FOLLOW_TRIM: Final = Trim(FOLLOW_LEVEL, _without_following, optional=True)


def _without_cleanup(command: Any) -> None:
    if command.parent is not None:
        command.parent = command.parent._replace(cleanup=False)


def _without_blocks(command: Any) -> None:
    if command.parent is not None:
        command.parent = command.parent._replace(awaited=False, lock_blocks=())


def _without_token_step(command: Any) -> None:
    if command.parent is not None:
        command.parent = command.parent._replace(token_step="")


PARENT_TRIMS: Final = (
    Trim(CONTROLS_LEVEL, _without_cleanup),
    Trim(OUTLASTING_LEVEL, _without_blocks, optional=True),
    Trim(BATCHED_CHILDREN_LEVEL, _without_token_step),
)


def queue_in(command: Any) -> str:
    """Return the queue that a command names."""
    queue: str = command.queue
    return queue


HOLDS: Final = (Need(Verb.WORK, Thing.QUEUE, _of_holder),)
"""The needs of a command that presents the fencing token of a task."""
SUBMITS: Final = (Need(Verb.SUBMIT, Thing.QUEUE, _named_task),)
"""The needs of a command that acts on a task for its submitter."""
MANAGES_TASK: Final = (Need(Verb.MANAGE, Thing.QUEUE, _named_task),)
"""The needs of a command that acts on a task for an operator."""


def validate_lease(task_id: str, fencing_token: int) -> Rejected | None:
    """Return why a task id or a fencing token is malformed, or None."""
    if not task_id or len(task_id) > LIMITS.max_name_bytes or not task_id.isascii():
        return validate_name("task_id", task_id)
    return check_range("fencing_token", fencing_token, 0, MAX_TOKEN)


def settle_named(ctx: Context, tables: TaskTables, command: Any) -> None:
    """Bring up to date the task that a command names."""
    settle_task(ctx, tables, serial_of(command.task_id))
