"""Gives early tasks (`coord.core.tasks.declared.early`) their options, once a worker declares them.

A background job visits the tasks in submission order, and each enters its queue again as a new task
would. Meanwhile the queue assigns nothing, so no task overtakes an older one with the same key. A
task that cannot get its options is dead, as its submit would have been rejected.

The state machine cannot read arguments that are on disk. At such a task the job waits, until the
leader has read them and logged them again (`coord.core.workflows.operations.supply`)."""

from __future__ import annotations

from itertools import filterfalse, islice
from typing import Final

from coord.common.pointers import is_pointer
from coord.core.base.context import Context
from coord.core.base.levels import SUPPLY_LEVEL
from coord.core.base.names import Name
from coord.core.base.refusal import Rejected
from coord.core.base.request import labels_of
from coord.core.base.values import MAX_READ_BYTES, Ref
from coord.core.tasks.attempts.leases import time_out_waiting
from coord.core.tasks.causes import Cause, note_cause
from coord.core.tasks.computed import LABEL
from coord.core.tasks.conflicts import check_conflicts
from coord.core.tasks.declared.arguments import parse_payload, read_payload
from coord.core.tasks.declared.early import (
    MAY_DEBOUNCE,
    WITHOUT_ARGUMENTS,
    as_requested,
    missed_declaration,
)
from coord.core.tasks.declared.options import merged, missing_option, open_options
from coord.core.tasks.declared.records import TaskType
from coord.core.tasks.lifecycle.creation import enter_queue, options_of
from coord.core.tasks.lifecycle.debouncing import join_burst
from coord.core.tasks.lifecycle.ending import end
from coord.core.tasks.lifecycle.gangs import validate_gang
from coord.core.tasks.lifecycle.inheriting import note_inherited, with_tenant
from coord.core.tasks.queues.quota import check_bounds
from coord.core.tasks.records import NO_HINTS, Hints, Task
from coord.core.tasks.spec import TaskSpec
from coord.core.tasks.states import DEAD, READY, SCHEDULED
from coord.core.tasks.tables import TaskTables
from coord.core.tasks.transitions import announce_ready, leave

_ROWS_PER_STEP: Final = 64  # skipping this many other tasks counts as one step
_STEPS_PER_TASK: Final = 3
_BYTES_PER_ROW: Final = 16  # of arguments on disk, which have to be parsed
SUPPLY_STEPS: Final = 512
"""The steps that a queue takes when it gets values. The leader reads ahead for as many."""


def catch_up(ctx: Context, tables: TaskTables, max_steps: int) -> int:
    """Do about `max_steps` steps for all queues, and return their number."""
    declared, done = tables.declared, 0
    for name in list(islice(filterfalse(declared.is_waiting, declared.catching_up), max_steps)):
        if done < max_steps:
            done += _catch_up_queue(ctx, tables, name, max_steps - done)
    return min(done, max_steps)


def own_values(tables: TaskTables, level: int, serial: int) -> list[Ref]:
    """Return the values that a queue needs for the task at which it waits; [] if it does not."""
    name = tables.declared.waiting.get(serial)
    declared = None if name is None else _missed_in(tables, name, serial)
    return [] if declared is None else _on_disk(tables, level, serial, declared)


def wanted_values(tables: TaskTables, level: int, serial: int) -> list[Ref]:
    """Return those values, and the ones for as many later tasks as fit into `SUPPLY_STEPS`."""
    name, found = tables.declared.waiting[serial], own_values(tables, level, serial)
    rows = _rows_for(found)
    for later in tables.tasks.keys_between(serial, inclusive=(False, False)):
        declared = _missed_in(tables, name, later)
        refs = [] if declared is None else _on_disk(tables, level, later, declared)
        rows += 1 if declared is None else 1 + _rows_for(refs)
        if rows > SUPPLY_STEPS * _ROWS_PER_STEP:
            break
        found += refs
    return list(dict.fromkeys(found))


def continue_with_values(ctx: Context, tables: TaskTables, serial: int, *, is_lost: bool) -> None:
    """Continue the queue that waits at a task. If its arguments are lost, the task is dead."""
    name = tables.declared.waiting.remove(serial)
    declared = _missed_in(tables, name, serial)
    if is_lost and declared is not None:
        _give_options(ctx, tables, tables.tasks.edit(serial), declared)
    _catch_up_queue(ctx, tables, name, SUPPLY_STEPS)


def _catch_up_queue(ctx: Context, tables: TaskTables, name: Name, max_steps: int) -> int:
    first, max_rows = tables.declared.catching_up.remove(name), max_steps * _ROWS_PER_STEP
    serials = list(islice(tables.tasks.keys_between(first, inclusive=(True, True)), max_rows))
    rows = 0
    for serial in serials:
        declared, rows = _missed_in(tables, name, serial), rows + 1
        if declared is not None:
            refs = _on_disk(tables, ctx.level, serial, declared)
            if any(ctx.refs.at_hand(one) is None for one in refs):
                tables.declared.catch_up(name, serial)
                tables.declared.waiting.insert(serial, name)
                return 1 + rows // _ROWS_PER_STEP
            _give_options(ctx, tables, tables.tasks.edit(serial), declared)
            rows += _rows_for(refs)
        if rows >= max_rows:
            tables.declared.catch_up(name, serial + 1)
            return max_steps
    if name in tables.queues:
        announce_ready(ctx, tables.queues[name])
    return 1 + rows // _ROWS_PER_STEP


def _missed_in(tables: TaskTables, name: Name, serial: int) -> TaskType | None:
    """Return the declaration that a task has missed, if it is waiting in this queue."""
    task = tables.tasks.get(serial)
    if task is None or task.queue != name or task.state not in (READY, SCHEDULED):
        return None
    return missed_declaration(tables, task)


def _on_disk(tables: TaskTables, level: int, serial: int, declared: TaskType) -> list[Ref]:
    """Return the values on disk that a task's options come from, if one request can carry them."""
    task = tables.tasks[serial]
    if level < SUPPLY_LEVEL or task.options.early & WITHOUT_ARGUMENTS:
        return []
    if task.flow is not None:
        values = tables.flows.read_by_declaration(level, task, as_requested(tables, task))
    elif isinstance(task.payload, Ref) and open_options(declared, as_requested(tables, task)):
        values = [task.payload]
    else:
        return []
    refs = [one for one in dict.fromkeys(values) if isinstance(one, Ref)]
    return refs if sum([one.size for one in refs]) <= MAX_READ_BYTES else []


def _rows_for(refs: list[Ref]) -> int:
    """Return the cost of giving a task its options, in rows."""
    return _STEPS_PER_TASK * _ROWS_PER_STEP + sum([one.size for one in refs]) // _BYTES_PER_ROW


def _give_options(ctx: Context, tables: TaskTables, task: Task, declared: TaskType) -> None:
    mark = task.options.early
    spec = _completed(ctx, tables, task, declared, reads=not mark & WITHOUT_ARGUMENTS)
    if spec is not None:
        _enter_again(ctx, tables, task, spec)
        return
    if _completed(ctx, tables, task, declared, reads=False) is None:
        note_cause(ctx, task, Cause.OPTIONS_REFUSED)
    else:
        note_cause(ctx, task, Cause.ARGUMENTS_UNREAD)
        task.options = tables.share(task.options._replace(early=mark | WITHOUT_ARGUMENTS))
    end(ctx, tables, tables.queues.edit(task.queue), task, DEAD)


def _completed(
    ctx: Context, tables: TaskTables, task: Task, declared: TaskType, *, reads: bool
) -> TaskSpec | None:
    """Return a task with its declared options, or None if it cannot have them. Unless it `reads`
    its arguments, the options that come from them stay unset."""
    own = as_requested(tables, task)
    if reads and missing_option(ctx, tables, declared, own, task.serial):
        return None
    if task.flow is None:
        texts = _texts(ctx, declared, own) if reads else _no_texts(declared, own)
        spec = merged(tables, task.queue, own, declared, texts)
    else:
        spec = tables.flows.with_declared(ctx, task, own, reads)
    if isinstance(spec, Rejected):
        return None
    if not task.options.early & MAY_DEBOUNCE:
        spec.debounce_ms = spec.debounce_max_wait_ms = 0
    if spec.debounce_ms and not own.debounce_ms and check_conflicts(spec):
        return None
    demands = spec.needs and spec.needs.demands
    if demands is not None and demands.gang:
        spec.cache_ms = 0
        keys = [one for one in open_options(declared, own) if not one.option.startswith(LABEL)]
        # Keys from arguments could differ between tasks that must start together.
        if (reads and keys) or validate_gang([spec] * demands.gang_size):
            return None
    spec.needs = with_tenant(spec.needs, "" if task.needs is None else task.needs.fairness_key)
    return None if check_bounds(ctx, tables, task.queue, task.type, spec.needs) else spec


def _texts(ctx: Context, declared: TaskType, spec: TaskSpec) -> dict[str, str]:
    """The state machine cannot read a payload that is uploaded, or that no node could supply."""
    payload = ctx.refs.at_hand(spec.payload) if ctx.level >= SUPPLY_LEVEL else spec.payload
    if not declared.binding.options or not isinstance(payload, bytes) or is_pointer(payload):
        return {}
    return read_payload(declared.binding, parse_payload(payload))


def _no_texts(declared: TaskType, spec: TaskSpec) -> dict[str, str]:
    return {one.option: "" for one in open_options(declared, spec)}


def _enter_again(ctx: Context, tables: TaskTables, task: Task, spec: TaskSpec) -> None:
    """Its delay and timeouts include the time that the task has already waited."""
    queue, before, since_ms = tables.queues.edit(task.queue), task.options, task.since_ms
    leave(ctx, tables, queue, task)
    options = options_of(ctx, tables, spec)
    if options.debounce_ms:
        options = options._replace(debounce_user=before.debounce_user)
    task.options, task.priority = options, spec.priority
    task.needs = spec.needs and tables.share_needs(spec.needs)
    hints = Hints(spec.deadline_ms, spec.weight, spec.size)
    task.hints = None if hints == NO_HINTS else tables.share(hints)
    task.labels = tables.share(labels_of(dict(task.labels) | spec.labels))
    if inherited := tables.family.inherited_by(task.serial):
        if task.serial in tables.family.unlinked:
            tables.family.unlinked.remove(task.serial)
        note_inherited(ctx, tables, task.serial, [n for n in inherited if n not in spec.labels])
    if options.total_timeout_ms and not task.dies_at_ms:
        task.dies_at_ms = since_ms + options.total_timeout_ms
    is_new_burst = options.debounce_ms and not before.debounce_ms
    older = join_burst(ctx, tables, queue, task, 1) if is_new_burst else None
    if tables.family.controls.awaits_turn(task.serial):
        task.ready_at_ms = 0  # it was the deadline of a timeout, not the end of a delay
    ready_at_ms = task.ready_at_ms if before.delay_ms else since_ms + task.options.delay_ms
    enter_queue(ctx, tables, queue, task, ready_at_ms, older, 1, None)
    waited_ms = ctx.now_ms - max(since_ms, ready_at_ms)
    if task.state is READY and 0 < options.schedule_to_start_timeout_ms <= waited_ms:
        time_out_waiting(ctx, tables, task)
