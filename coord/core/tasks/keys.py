"""The keys of limits that a task has, by its labels: see `coord.core.scheduling.limits.keys`."""

from __future__ import annotations

from coord.core.base.names import Name
from coord.core.scheduling.backlog import NO_GATES
from coord.core.scheduling.lanes import Gate
from coord.core.scheduling.limits.keys import gates_of, key_of
from coord.core.scheduling.limits.limits import KeyName
from coord.core.scheduling.state import SchedulingTables
from coord.core.tasks.records import Task


def gates_for(tables: SchedulingTables, task: Task) -> tuple[Gate, ...]:
    """The gates at which a ready task waits."""
    if not tables.keyed or task.needs is None or task.needs.demands is None:
        return NO_GATES
    return gates_of(tables, task.queue[0], task.needs.demands, task.labels, task.serial)


def key_for(tables: SchedulingTables, limit: Name, task: Task) -> KeyName | None:
    """The key of a limit that a task has, or None if it has the limit itself."""
    return key_of(tables, limit, task.labels, task.serial)


def reserved_limits(task: Task) -> tuple[tuple[str, int], ...]:
    """The limits that a task was submitted with, and its costs less what its present lease has
    charged against them."""
    if task.needs is None or task.needs.demands is None:
        return ()
    costs = task.needs.demands.limits
    record = None if task.spending is None else task.spending.leases.get(task.token)
    if record is None or not record.drawn:
        return costs
    return tuple([(name, cost - record.drawn.get(name, 0)) for name, cost in costs])


def held_limits(task: Task) -> list[tuple[Name, int]]:
    """What a running task has of limits: of those that it was submitted with, and of those that it
    has taken by itself."""
    namespace, lease = task.queue[0], task.lease
    held = [((namespace, name), cost) for name, cost in reserved_limits(task)]
    if lease is not None and lease.uses:
        held += [((namespace, name), use.cost) for (name, _), use in sorted(lease.uses.items())]
    return held
