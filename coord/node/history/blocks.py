"""Blocks: tasks that were completed together, stored as one record.

Most of a record's cost is for its row and its index entries, so a batch of small tasks shares them.
The tasks of a block have consecutive revisions in one log entry, and differ only in their bodies
and in the fields of a `Member`. Its key is the first revision. Its head has the shared fields
and a list of the members, and its body is a list too. An erased task is None in both lists."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, Final

from coord.common.pointers import MARK
from coord.common.records import NamedTuple
from coord.core.base.values import Value
from coord.core.tasks.records import Lease, Task
from coord.node.history.consumers import tenant_of
from coord.node.history.records import Head, LeaseEnd

MAX_TASKS: Final = 64
_MAX_VALUE_BYTES: Final = 2_048  # of one task, so that a block is quick to read and to rewrite
REACH: Final = 512
"""A serial differs from the block's first one by less than this, which bounds a lookup."""

Completion = tuple[Task, str, int, Value]
"""A completed task, its worker, when its lease began in cluster time, and its payload."""

Member = tuple[int, int, int, int]
"""A task's serial, the time of its submission, its fencing token, and the start of its lease."""


class Block(NamedTuple):
    """A block before it is packed."""

    first: Head
    members: list[Member]
    bodies: list[tuple[Value, Value, str]]
    task: Task  # the first one

    def stored_head(self) -> tuple[Head, list[Member]]:
        """Return the head to store. Its shared part says nothing about one task, which may be
        erased."""
        return _member_head(self.first, 0, (0, 0, 0, 0)), self.members


def is_plain(task: Task, lease: Lease) -> bool:
    """Return whether a task that is about to complete has only what a block can store."""
    payload, result = task.payload, task.result
    return (
        task.last_attempt is None
        and task.flow is None
        and task.spending is None
        and not (task.journal_size or task.last_error or task.cause or lease.charges)
        and type(payload) is bytes
        and type(result) is bytes
        and len(payload) + len(result) <= _MAX_VALUE_BYTES
        and MARK not in result
    )


def blocks_of(completions: list[Completion], wall_ms: int, now_ms: int) -> Iterator[Block]:
    """Divide the plain completions of one log entry into blocks."""
    block, shared, next_revision, first_serial, room = None, None, 0, 0, 0
    for task, worker, since_ms, payload in completions:
        serial, started_ms = task.serial, wall_ms - now_ms + since_ms
        common = (
            task.queue,
            task.type,
            task.labels,
            task.attempt,
            worker,
            task.needs and tenant_of(task),
        )
        if not (
            room
            and task.mod_revision == next_revision
            and common == shared
            and -REACH < serial - first_serial < REACH
        ):
            if block is not None:
                yield block
            block = Block(_head_of(task, worker, started_ms), [], [], task)
            shared, next_revision, first_serial, room = common, task.mod_revision, serial, MAX_TASKS
            members, bodies = block.members, block.bodies
        members.append((serial, task.submitted_wall_ms, task.token, started_ms))
        bodies.append((payload, task.result, task.idempotency_key))
        next_revision += 1
        room -= 1
    if block is not None:
        yield block


def _head_of(task: Task, worker: str, started_ms: int) -> Head:
    ended_ms, attempt = task.finished_wall_ms, task.attempt
    lease = (attempt, worker, task.token, started_ms, ended_ms, "completed", "", None)
    return Head(
        *(task.mod_revision, task.serial, *task.queue, lease, "completed", task.type, task.labels),
        *("", task.submitted_wall_ms, ended_ms, attempt),
    )


def heads_in(stored: Sequence[Any], serial: int = 0) -> list[Head]:
    """Return the heads in the stored head of a record or a block, newest first. With a `serial`,
    return only that task of a block."""
    if isinstance(stored[0], int):
        return [Head(*stored)]
    first, members = Head(*stored[0]), stored[1]
    return [
        _member_head(first, index, member)
        for index, member in reversed(list(enumerate(members)))
        if member is not None and serial in (0, member[0])
    ]


def _member_head(first: Head, index: int, member: Member) -> Head:
    serial, submitted_ms, token, started_ms = member
    lease = LeaseEnd(*first.lease or ())._replace(token=token, started_ms=started_ms)
    return first._replace(
        revision=first.revision + index, serial=serial, submitted_ms=submitted_ms, lease=lease
    )


def without(head: Sequence[Any], body: Sequence[Any], index: int) -> tuple[Any, Any] | None:
    """Return the stored head and body of a block without a task, or None if it was the last."""
    members, bodies = list(head[1]), list(body)
    members[index] = bodies[index] = None
    return ((head[0], members), bodies) if any(members) else None
