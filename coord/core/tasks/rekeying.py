"""A change of a limit with keys, carried out for the tasks that there are.

Which key of a limit a task has depends on its labels, and on the label that the limit goes by. If
that changes, the following entries give all ready and running tasks their new keys, the oldest
first. Until all have theirs, the limit lets nothing through. Then the keys of the old label go.

A change of a rate, or of anything else, reaches the keys in the same way, one task after the other,
and the limit goes on meanwhile. A key that is used knows of it at once."""

from __future__ import annotations

from itertools import islice
from typing import Final

from coord.core.base.context import Context
from coord.core.scheduling.limits import keys
from coord.core.scheduling.limits.limits import Rekeying
from coord.core.tasks import ranks
from coord.core.tasks.keys import gates_for, held_limits, key_for
from coord.core.tasks.records import Task
from coord.core.tasks.states import CLAIMED, READY
from coord.core.tasks.tables import TaskTables

_ROWS_FOR_A_STEP: Final = 64  # of other tasks, that are looked at


def go_on_with_rekeyings(ctx: Context, tables: TaskTables, max_steps: int) -> int:
    """Do so many steps for all limits at most; return how many. A step gives a task its keys, or
    drops a key."""
    done = 0
    for limit in list(islice(tables.scheduling.rekeyings, max_steps)):
        while done < max_steps and limit in tables.scheduling.rekeyings:
            rest = tables.scheduling.rekeyings.edit(limit)
            if rest.first <= rest.last:
                done += _rekey_tasks(ctx, tables, rest, max_steps - done)
            else:
                done += keys.go_on_with_keys(ctx, tables.scheduling, rest, max_steps - done)
    return done


def _rekey_tasks(ctx: Context, tables: TaskTables, rest: Rekeying, max_steps: int) -> int:
    """Give the next tasks their keys; return how many steps that were."""
    moved, looked, max_rows = 0, 0, max_steps * _ROWS_FOR_A_STEP
    span = tables.tasks.keys_between(rest.first, rest.last, inclusive=(True, True))
    for serial in islice(span, max_rows):
        looked += 1
        moved += _rekey(ctx, tables, rest, tables.tasks[serial])
        rest.first = serial + 1
        if moved == max_steps:
            break
    if moved < max_steps and looked < max_rows:
        rest.first = rest.last + 1
    return min(max_steps, max(1, moved + looked // _ROWS_FOR_A_STEP))


def _rekey(ctx: Context, tables: TaskTables, rest: Rekeying, task: Task) -> bool:
    """Give a task its keys of a limit; return whether it names that."""
    if task.queue[0] != rest.limit[0]:
        return False
    if task.state is READY:
        return _rekey_ready(ctx, tables, rest, task)
    return task.state is CLAIMED and _rekey_running(ctx, tables, rest, task)


def _rekey_ready(ctx: Context, tables: TaskTables, rest: Rekeying, task: Task) -> bool:
    demands = None if task.needs is None else task.needs.demands
    if demands is None or rest.limit[1] not in dict(demands.limits):
        return False
    scheduling = tables.scheduling
    before = gates_for(scheduling, task)
    rest.first = task.serial + 1
    after = gates_for(scheduling, task)
    if before != after:
        ranks.rekey(tables.queues[task.queue], task, before, after)
    for gate in after:
        if gate.key.name[0] == rest.limit:
            keys.refresh(ctx, scheduling, gate.key.name)
    return True


def _rekey_running(ctx: Context, tables: TaskTables, rest: Rekeying, task: Task) -> bool:
    scheduling = tables.scheduling
    costs = [cost for limit, cost in held_limits(task) if limit == rest.limit]
    before = key_for(scheduling, rest.limit, task)
    rest.first = task.serial + 1
    after = key_for(scheduling, rest.limit, task)
    if costs and before != after:
        keys.move_use(ctx, scheduling, before, after, sum(costs))
    elif costs and after is not None:
        keys.refresh(ctx, scheduling, after)
    return len(costs) > 0
