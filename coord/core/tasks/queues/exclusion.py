"""Exclusive concurrency keys: a task holds its key from its first claim until it ends.

The other exclusive tasks with that key can be ready, but wait at a gate of the backlog that counts
the holders. A task may share the key with the tasks that have called it, so its gate is open while
there are no more holders than it has holding callers (`Needs.hold_limit`). The holders of a key are
therefore a chain of callers. The key's ordinary gate still lets only one of them run at a time.

A `hold_limit` is too high after a caller has ended, which the next claim corrects. It is too low
after a retried caller has taken the key again, which a job corrects (`JobKind.SHARE_KEY`).

A task that is dead, cancelled or paused by a dead caller releases its key, but may continue later.
It has *lost* the key if any task but its callers and descendants takes it in between. Its worker is
told so, because what the task has read before may be out of date."""

from __future__ import annotations

from coord.core.base.context import Context
from coord.core.base.names import Name
from coord.core.base.request import EventKind
from coord.core.scheduling.needs import HOLDS, Needs, hold_name
from coord.core.tasks.attempts.reservations import gates_for
from coord.core.tasks.cache.state import takes_turns
from coord.core.tasks.family import JobKind
from coord.core.tasks.queues.ranks import change_needs
from coord.core.tasks.queues.records import Queue
from coord.core.tasks.queues.turns import MAX_CALLERS, caller_of
from coord.core.tasks.records import Task
from coord.core.tasks.states import READY
from coord.core.tasks.tables import ReleasedKey, TaskTables


def is_holder(task: Task) -> bool:
    """Return whether a task holds an exclusive key."""
    return task.needs is not None and task.needs.hold_limit == HOLDS


def holders_ahead(tables: TaskTables, task: Task) -> list[int]:
    """Return the tasks that keep a ready task from taking its exclusive key, oldest first."""
    if task.needs is None or task.needs.hold_limit <= 0 or task.state is not READY:
        return []
    holders = tables.key_holders.get((task.queue, task.needs.concurrency_key), ())
    callers = _holding_callers(tables, task, task.needs)
    return [one for one in holders if one not in callers]


def _callers(tables: TaskTables, task: Task) -> list[int]:
    found: list[int] = []
    while len(found) < MAX_CALLERS and (caller := caller_of(tables, task)) is not None:
        task = caller
        found.append(task.serial)
    return found


def _holding_callers(tables: TaskTables, task: Task, needs: Needs) -> list[int]:
    holders = tables.key_holders.get((task.queue, needs.concurrency_key), ())
    return [one for one in _callers(tables, task) if one in holders] if holders else []


def _hold_limit(tables: TaskTables, task: Task, needs: Needs) -> int:
    applies = needs.exclusive and needs.concurrency_limit == 1 and not needs.concurrency_strategy
    if not applies or takes_turns(task):
        return 0
    return 1 + len(_holding_callers(tables, task, needs))


def choose_gate(ctx: Context, tables: TaskTables, task: Task) -> None:
    """Set the `hold_limit` of an exclusive task that becomes ready. It is in no index."""
    if task.needs is None or is_holder(task):
        return
    limit = _hold_limit(tables, task, task.needs)
    task.needs = tables.share_needs(task.needs._replace(hold_limit=limit))
    if holders_ahead(tables, task) and caller_of(tables, task) is not None:
        tables.locks.blocks.review((task.serial, 0))  # it may complete a deadlock


def is_at_wrong_gate(tables: TaskTables, task: Task) -> bool:
    """Return whether the callers that hold the key of a ready task have changed."""
    needs = task.needs
    if needs is None or needs.hold_limit <= 0 or task.state is not READY:
        return False
    return needs.hold_limit != _hold_limit(tables, task, needs)


def change_gate(ctx: Context, tables: TaskTables, serial: int, *, exclusive: bool = True) -> None:
    """Correct the `hold_limit` of a ready task, which keeps its place. If it is no longer to be
    `exclusive`, it waits only for running tasks."""
    task = tables.tasks.edit(serial)
    assert task.needs is not None
    queue, needs = tables.queues.edit(task.queue), task.needs._replace(exclusive=exclusive)
    needs = tables.share_needs(needs._replace(hold_limit=_hold_limit(tables, task, needs)))
    change_needs(queue, task, needs, gates_for(tables.scheduling, task))
    if holders_ahead(tables, task):
        tables.locks.blocks.review((serial, 0))
    elif not queue.paused:
        ctx.announce(EventKind.TASK_READY, queue.name)


def take_key(tables: TaskTables, queue: Queue, task: Task) -> None:
    """Make a task the holder of its key, after a claim has removed it from the backlog."""
    assert task.needs is not None
    task.needs = tables.share_needs(task.needs._replace(hold_limit=HOLDS))
    index_holder(tables, queue, task)
    if tables.released_keys.size:
        _note_taken(tables, task, task.needs.concurrency_key)
    tables.family.visit_children(JobKind.SHARE_KEY, task.serial)


def _note_taken(tables: TaskTables, task: Task, key: str) -> None:
    """Record which former holders have lost a key that a task takes. Only a chain of callers keeps
    it, so there are few."""
    _close_release(tables, task, key_lost_at(tables, task.serial))
    for serial in tables.former_holders.get((task.queue, key), ()):
        former = tables.tasks[serial]
        if serial not in _callers(tables, task) and task.serial not in _callers(tables, former):
            _close_release(tables, former, task.token)


def _close_release(tables: TaskTables, task: Task, lost_at: int) -> None:
    forget_release(tables, task)
    if lost_at:
        tables.released_keys.insert(task.serial, ReleasedKey("", lost_at))


def forget_release(tables: TaskTables, task: Task) -> None:
    """Remove the record of a task's released key, if it has one."""
    if task.serial in tables.released_keys and (
        key := tables.released_keys.remove(task.serial).key
    ):
        at = (task.queue, key)
        if others := tuple([one for one in tables.former_holders.pop(at) if one != task.serial]):
            tables.former_holders[at] = others


def key_lost_at(tables: TaskTables, serial: int) -> int:
    """Return the fencing token with which another task last took over a task's key, or 0."""
    released = tables.released_keys.get(serial)
    return 0 if released is None else released.lost_at


def former_holders(tables: TaskTables) -> dict[tuple[Name, str], tuple[int, ...]]:
    """Derive `TaskTables.former_holders` from the rows."""
    found: dict[tuple[Name, str], tuple[int, ...]] = {}
    for serial, released in tables.released_keys.items():
        if released.key:
            at = (tables.tasks[serial].queue, released.key)
            found[at] = (*found.get(at, ()), serial)
    return found


def index_holder(tables: TaskTables, queue: Queue, task: Task) -> None:
    """Add a holder to the derived data."""
    assert task.needs is not None
    at = (task.queue, task.needs.concurrency_key)
    tables.key_holders[at] = tuple(sorted([*tables.key_holders.get(at, ()), task.serial]))
    queue.ready.started(hold_name(task.needs.concurrency_key))


def release_key(
    ctx: Context, tables: TaskTables, queue: Queue, task: Task, *, may_continue: bool = True
) -> None:
    """Release the exclusive key of a task, if it holds one. It must not be ready or running, and
    competes for the key again when it becomes ready."""
    if task.needs is None or task.needs.hold_limit != HOLDS:
        return
    at = (task.queue, task.needs.concurrency_key)
    if others := tuple([one for one in tables.key_holders.pop(at) if one != task.serial]):
        tables.key_holders[at] = others
    if may_continue:
        released = ReleasedKey(at[1], key_lost_at(tables, task.serial))
        forget_release(tables, task)
        tables.released_keys.insert(task.serial, released)
        tables.former_holders[at] = tuple(sorted([*tables.former_holders.get(at, ()), task.serial]))
    task.needs = tables.share_needs(task.needs._replace(hold_limit=0))
    if queue.ready.ended(hold_name(task.needs.concurrency_key)):
        ctx.announce(EventKind.TASK_READY, queue.name)
