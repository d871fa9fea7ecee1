"""Named limits that a running task takes by itself, for a part of its work.

What it takes is a part of its lease: it counts as in use, and goes back with the lease if the task
does not give it back before. A limit that the task was submitted with is its own all the time, so
it takes nothing more of that one: it could wait for itself otherwise."""

from __future__ import annotations

from coord.core.base.context import Context
from coord.core.base.names import Name
from coord.core.base.refusal import Rejected, limit_exceeded
from coord.core.base.request import Done
from coord.core.scheduling import admission
from coord.core.scheduling.admission import Ending
from coord.core.scheduling.errors import limit_not_found
from coord.core.scheduling.limits import limits
from coord.core.scheduling.limits.breakers import Result
from coord.core.scheduling.limits.keys import obstacles_of, subject_of
from coord.core.scheduling.limits.limits import Moment
from coord.core.scheduling.queries import moment
from coord.core.scheduling.state import SchedulingTables
from coord.core.state import State
from coord.core.tasks.attempts import held_task
from coord.core.tasks.commands import ItemOutcome, LimitTaken, ReturnLimit, TakeLimit
from coord.core.tasks.keys import key_for
from coord.core.tasks.records import LimitUse, Task, serial_of
from coord.core.tasks.refusals import beyond_limit
from coord.core.tasks.tables import TaskTables


def take_limit(ctx: Context, tables: TaskTables, command: TakeLimit) -> Rejected | LimitTaken:
    """Take a limit if it has room."""
    held = held_task(ctx, tables, command)
    if isinstance(held, ItemOutcome):
        return held.rejected or LimitTaken(False, held.revision)
    task, lease = held
    name, cost, uses = ctx.name(command.name), command.cost, lease.uses or {}
    if _has_it(task, command):
        return LimitTaken(True, ctx.revision)
    limit = tables.scheduling.limits.get(name)
    if limit is None:
        return limit_not_found(command.name)
    if limits.never_fits(limit, cost):
        return beyond_limit(command.name, cost)
    if len(uses) >= ctx.limits.max_limit_uses:
        return limit_exceeded("limits_taken_by_one_task", ctx.limits.max_limit_uses)
    key = key_for(tables.scheduling, name, task)
    at = Moment(ctx.now_ms, ctx.wall_ms)
    if obstacles_of(tables.scheduling, limit, at, cost, key):
        return LimitTaken(False, ctx.revision)
    task.mod_revision = since = ctx.next_revision()
    lease.uses = {**uses, (command.name, command.use): LimitUse(cost, since)}
    admission.start_use(ctx, tables.scheduling, name, key, cost, since)
    return LimitTaken(True, since)


def return_limit(ctx: Context, tables: TaskTables, command: ReturnLimit) -> Rejected | Done:
    """Give a limit back; what is not there is given back already."""
    held = held_task(ctx, tables, command)
    if isinstance(held, ItemOutcome):
        return held.rejected or Done(held.revision)
    task, lease = held
    use = None if lease.uses is None else lease.uses.pop((command.name, command.use), None)
    if use is None:
        return Done(ctx.revision)
    task.mod_revision = ctx.next_revision()
    charges = None if command.charge is None else {command.name: command.charge}
    ending, name = Ending(Result(command.result), charges), ctx.name(command.name)
    key = key_for(tables.scheduling, name, task)
    admission.end_use(ctx, tables.scheduling, name, key, use.cost, use.since, ending)
    return Done(ctx.revision)


def _has_it(task: Task, command: TakeLimit) -> bool:
    if task.lease is not None and (command.name, command.use) in (task.lease.uses or {}):
        return True
    demands = None if task.needs is None else task.needs.demands
    return demands is not None and command.name in dict(demands.limits)


def awaited(state: State, command: TakeLimit, limit: Name) -> Name:
    """Return what a task waits for that wants to take a limit: the limit, or the subject of its key
    of it."""
    tables: SchedulingTables = state.parts["scheduling"]
    task = state.tasks.get(serial_of(command.task_id))
    key = None if task is None else key_for(tables, limit, task)
    return limit if key is None else subject_of(key)


def opens_in_ms(
    state: State, command: TakeLimit, name: Name, now_ms: int, under_way: int
) -> int | None:
    """Return how long a task has to wait until it may try to take a limit; None if that does not
    depend on time. 0 also stands for what is refused, or taken already. `under_way`: so much is
    about to be taken."""
    tables: SchedulingTables = state.parts["scheduling"]
    task, limit = state.tasks.get(serial_of(command.task_id)), tables.limits.get(name)
    if task is None or task.token != command.fencing_token or _has_it(task, command):
        return 0
    if limit is None or limits.never_fits(limit, command.cost):
        return 0
    if under_way and limits.keeps_account(limit):
        return None
    key = key_for(tables, name, task)
    found = obstacles_of(tables, limit, moment(state, now_ms), command.cost, key, under_way)
    waits = [one.opens_in_ms for one in found]
    known = [one for one in waits if one is not None]
    return None if len(known) < len(waits) else max(known, default=0)
