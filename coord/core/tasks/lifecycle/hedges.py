"""The two copies of a hedged child, of which only one may commit.

A copy wins when it completes, or earlier if a task that it has called commits messages. The copies
are recognized by their idempotency keys, as all released workers form them."""

from __future__ import annotations

from typing import Final

from coord.core.tasks.queues.turns import MAX_CALLERS, caller_of
from coord.core.tasks.records import Task
from coord.core.tasks.tables import TaskTables

_COPY: Final = "-copy"


def is_hedged(tables: TaskTables, task: Task) -> bool:
    """Return whether a second copy of a task may run. The copy has a journal of its own."""
    links = tables.family.links
    if not len(links):
        return False
    link = links.get(task.serial if task.flow is None else tables.flows.outermost(task))
    return link is not None and link.hedged


def other_copy(tables: TaskTables, task: Task) -> Task | None:
    """Return the other copy of a hedged child, if it has one."""
    link, key = tables.family.links.get(task.serial), task.idempotency_key
    if link is None or not link.hedged or not link.called or not key:
        return None
    wanted = key.removesuffix(_COPY) if key.endswith(_COPY) else key + _COPY
    serial = tables.queues[task.queue].known_keys.get(wanted) or 0
    other = tables.family.links.get(serial)
    return tables.tasks.get(serial) if other is not None and other.parent == link.parent else None


def hedged_callers(tables: TaskTables, task: Task) -> list[Task]:
    """Return a task and its callers, as far up as they are hedged."""
    found: list[Task] = []
    one: Task | None = task
    while one is not None and len(found) < MAX_CALLERS and is_hedged(tables, one):
        found.append(one)
        one = caller_of(tables, one)
    return found


def winner_over(tables: TaskTables, task: Task) -> int:
    """Return the serial of the copy that has beaten a task or one of its callers, or 0."""
    for one in hedged_callers(tables, task):
        for copy in (one, other_copy(tables, one)):
            link = None if copy is None else tables.family.links.get(copy.serial)
            if link is not None and link.winner not in (0, one.serial):
                return link.winner
    return 0
