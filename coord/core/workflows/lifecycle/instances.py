"""The creation of workflows, by a request or by a parent, and their removal.

A workflow whose retention has expired becomes invisible immediately. Its rows and tasks are then
purged over several log entries, and so is a deleted definition that nothing else uses."""

from __future__ import annotations

from itertools import chain, islice
from typing import Final

from coord.core.base.context import Context
from coord.core.base.levels import EXACT_RESTORE_LEVEL, EXIT_HANDLERS_LEVEL
from coord.core.base.names import Name
from coord.core.base.refusal import Rejected, limit_exceeded
from coord.core.base.values import Value
from coord.core.scheduling.needs import Strategy
from coord.core.tasks.extensions import ID_REUSED, WORKFLOW_COUNT
from coord.core.tasks.lifecycle.ending import forget, forget_but_key
from coord.core.tasks.retention import has_lasting_key
from coord.core.workflows.data.reading import end_waits_of, is_awaited
from coord.core.workflows.definitions.model import digests_of
from coord.core.workflows.lifecycle.extending import DEFAULT_RETENTION_MS, has_lasting_id
from coord.core.workflows.lifecycle.guards import is_prepaid, nested_tasks
from coord.core.workflows.lifecycle.keys import RunKeys, is_queued, join_line, leave_line, line_of
from coord.core.workflows.lifecycle.purged_budgets import plan_sweep
from coord.core.workflows.lifecycle.transitions import DEFAULT_GRACE_MS, arm, stop
from coord.core.workflows.state.history import note
from coord.core.workflows.state.holding import (
    PartTable,
    drop_values,
    hold_input,
    holder,
    part_tables,
    values_in_workflow,
)
from coord.core.workflows.state.records import (
    GOES_ON,
    EventKind,
    Facts,
    Job,
    JobKind,
    Parts,
    Stored,
    Undo,
    Why,
    Workflow,
    WorkflowState,
)
from coord.core.workflows.state.tables import (
    FlowTables,
    event_size,
    set_version,
    stored_size,
    version_of,
    workflow_size,
)

_LOOKED_AT: Final = 64  # members of a line, when a strategy is applied
_ROWS_A_STEP: Final = 8


class Start:
    """What a new workflow is to be."""

    __slots__ = (
        "attributes",
        "by",
        "depth",
        "input",
        "keys",
        "limits",
        "lost_inputs",
        "name",
        "parent",
        "parts",
        "requesters",
        "retention_given",
        "retention_ms",
        "trace",
        "version",
    )

    def __init__(self, name: Name, given: Value, by: str) -> None:
        self.name = name
        self.input = given
        self.by = by
        self.requesters: tuple[str, ...] = ()
        self.attributes: Facts = ()
        self.retention_ms = DEFAULT_RETENTION_MS
        self.retention_given = False
        self.lost_inputs: tuple[str, ...] | None = None
        self.parent = (0, 0, 0)
        self.depth = 1
        self.keys = RunKeys()
        self.version = ""  # "": that of the workflow around it, if any
        self.trace = ""  # "": that of the workflow around it, if any
        self.parts: Parts = ()
        self.limits: tuple[tuple[str, int], ...] = ()


def free_name(tables: FlowTables, namespace: str, wanted: str) -> Name:
    """Return a name for a workflow that nobody has named. Users may have taken what looks like one
    of these, so a number is added where that is needed."""
    name, number = wanted, 1
    while (namespace, name) in tables.by_name:
        number += 1
        name = f"{wanted}-{number}"
    return (namespace, name)


def check_workflow_room(ctx: Context, tables: FlowTables) -> Rejected | None:
    """Return why there cannot be another workflow, or None."""
    limit, extensions = ctx.limits.max_workflows, tables.tasks.extensions
    if len(tables.workflows) < limit:
        return None
    count = len(tables.workflows) - len(extensions.pool(WORKFLOW_COUNT).serials)
    if count >= limit and not ctx.has_reserve("workflows"):
        return limit_exceeded("workflows", limit)
    extensions.press(WORKFLOW_COUNT)
    return None


def create_workflow(ctx: Context, tables: FlowTables, stored: Stored, start: Start) -> Workflow:
    """Create a workflow; its first nodes open after this."""
    if start.name in tables.by_name:
        _free_id(ctx, tables, tables.by_name[start.name])
    serial, definition = ctx.next_revision(), stored.definition
    workflow = Workflow(
        serial,
        start.name,
        stored.digest,
        WorkflowState.RUNNING,
        start.input,
        start.attributes,
        start.by,
        start.retention_ms,
        ctx.wall_ms,
        serial,
        ctx.now_ms + definition.deadline_ms if definition.deadline_ms else 0,
        start.parent,
        start.depth,
        parts=start.parts,
        limits=start.limits,
        requesters=start.requesters,
        retention_given=start.retention_given,
        lost_inputs=start.lost_inputs,
    )
    # A run from before the feature level was raised keeps its rules, also in new children.
    parent = tables.workflows.get(start.parent[0])
    workflow.began_at_level_8 = (
        parent.began_at_level_8 if parent else ctx.level >= EXIT_HANDLERS_LEVEL
    )
    workflow.turn, workflow.fairness_key = start.keys
    workflow.trace = parent.trace if parent else start.trace
    if is_prepaid(workflow):
        workflow.tasks = nested_tasks(tables, stored)
    hold_input(holder(ctx), workflow)
    tables.workflows.insert(serial, workflow)
    tables.size += workflow_size(workflow)
    tables.by_name.put(start.name, serial)
    tables.attributes.add(workflow, definition.name)
    stored.instances += 1
    if tables.tasks.scheduling.versions.exist:
        set_version(tables, workflow, start.version or version_of(tables, workflow))
    note(ctx, tables, workflow, EventKind.STARTED, actor=start.by, detail=definition.name)
    arm(ctx, workflow)
    if workflow.turn is not None:
        _enter_by_strategy(ctx, tables, workflow)
    if not is_queued(workflow):
        tables.jobs.append(Job(JobKind.START, serial))
    return workflow


def _enter_by_strategy(ctx: Context, tables: FlowTables, workflow: Workflow) -> None:
    """Put a new workflow in its line. Cancel those that make way for it, or the new one. The
    strategies are those of tasks."""
    turn, line = workflow.turn, line_of(tables, workflow)
    assert turn is not None
    strategy, leaving = turn.strategy, []
    is_in_use = len(line.holders) + len(line.waiting) >= turn.limit
    why = (int(Why.MADE_WAY), workflow.name[1])
    if strategy == Strategy.REPLACE:
        leaving = list(islice(line.waiting, _LOOKED_AT))
    elif strategy == Strategy.CANCEL_NEWEST and is_in_use:
        leaving = [workflow.serial]
        why = (int(Why.KEY_IN_USE), tables.workflows[line.oldest_holder()].name[1])
    elif strategy == Strategy.CANCEL_OLDEST and is_in_use:
        oldest = list(islice(chain(line.holders, line.waiting), _LOOKED_AT))
        live = [serial for serial in oldest if tables.workflows[serial].state in GOES_ON]
        stopping = len(oldest) - len(live)  # their turns are about to be free
        leaving = live[: len(line.holders) + len(line.waiting) - stopping >= turn.limit]
    join_line(ctx, tables, workflow)
    for serial in leaving:
        ctx.steps_left -= 1
        stop(
            ctx,
            tables,
            tables.workflows.edit(serial),
            WorkflowState.CANCELLED,
            why,
            DEFAULT_GRACE_MS,
        )


def release_key(ctx: Context, tables: FlowTables, workflow: Workflow) -> None:
    """Let the line continue that a failed workflow blocks. `workflow` comes from `edit`."""
    assert workflow.turn is not None
    workflow.turn = workflow.turn._replace(strategy=int(Strategy.ORDERED))
    leave_line(ctx, tables, workflow)
    workflow.ended_ms = ctx.now_ms  # its retention begins now
    workflow.mod_revision = ctx.next_revision()
    arm(ctx, workflow)


def evict(ctx: Context, tables: FlowTables, serial: int, reason: str) -> bool:
    """Purge an extended task or workflow early. Return False if that is already in progress."""
    if (task := tables.tasks.tasks.get(serial)) is not None:
        frees_key = has_lasting_key(ctx, tables.tasks, task)
        if forget_but_key(ctx, tables.tasks, task):
            frees_key = False
    elif tables.workflows[serial].retention_ms:
        workflow = tables.workflows.edit(serial)
        is_named = workflow.name[1] != f"w{serial}"
        frees_key = is_named and has_lasting_id(ctx, tables, workflow)
        workflow.kept = False
        begin_purge(ctx, tables, workflow)
        arm(ctx, workflow)
    else:
        return False
    tables.tasks.extensions.count_eviction(reason)
    if frees_key:
        tables.tasks.extensions.count_key_eviction(reason)
    return True


def _free_id(ctx: Context, tables: FlowTables, serial: int) -> None:
    """Evict the workflow whose id a new one takes. A failed run that keeps it goes too, because a
    retry would mistake the new workflow for its child."""
    evict(ctx, tables, tables.tasks.extensions.root_of(serial) or serial, ID_REUSED)
    evict(ctx, tables, serial, ID_REUSED)


def begin_purge(ctx: Context, tables: FlowTables, workflow: Workflow) -> None:
    """The retention of a workflow is over. Its id is free from now on. `workflow` comes from
    `edit`. Whoever waits for it takes its outcome before it goes."""
    workflow.retention_ms = 0
    parent, place, _ = workflow.parent
    if parent:
        tables.jobs.append(Job(JobKind.CHILD_ENDED, parent, place, workflow.serial))
    tables.tasks.family.remove(ctx, workflow.serial, workflow.mod_revision)
    tables.tasks.boards.workflow_purged(ctx, workflow.name[0], workflow.serial)
    tables.by_name.pop(workflow.name)
    tables.attributes.remove(workflow, tables.stored(workflow).definition.name)
    tables.jobs.append(Job(JobKind.FORGET, workflow.serial))


def purge_workflow(ctx: Context, tables: FlowTables, workflow: Workflow) -> int:
    """Remove the next rows of a workflow, and itself in the end. Return the steps that it took."""
    if is_awaited(tables, workflow):
        return 1  # the end of that wait queues this job again
    left = most = ctx.steps_left * _ROWS_A_STEP
    left -= end_waits_of(ctx, tables, workflow, left)
    left -= _release_children(ctx, tables, workflow, left)
    while workflow.made and left > 0:
        serial = workflow.made.pop()
        if serial in tables.tasks.tasks:  # unless its queue was deleted
            forget(ctx, tables.tasks, serial)
            left -= _ROWS_A_STEP // 2
    while workflow.log and left > 0:
        tables.size -= event_size(tables.events.remove(workflow.log.pop()))
        left -= 1
    for part in part_tables(tables):
        left -= _remove_rows(ctx, tables, workflow, part, left)
    if left <= 0:
        tables.jobs.append(Job(JobKind.FORGET, workflow.serial))
        return most // _ROWS_A_STEP
    tables.size -= workflow_size(workflow)
    drop_values(ctx, workflow, values_in_workflow(workflow))
    tables.workflows.remove(workflow.serial)
    tables.tasks.extensions.remove(workflow.serial)
    tables.tasks.releases.drop_workflow(workflow.serial)
    if tables.tasks.spared.size and workflow.serial in tables.tasks.spared:
        tables.tasks.spared.remove(workflow.serial)
    if workflow.serial in tables.tasks.blobs.owners:
        tables.tasks.blobs.left_owners.add(workflow.serial)
    release_definition(tables, workflow)
    if tables.tasks.scheduling.limit_keys.size:
        plan_sweep(ctx, tables)
    return max(1, (most - left) // _ROWS_A_STEP)


def _release_children(ctx: Context, tables: FlowTables, workflow: Workflow, at_most: int) -> int:
    """Leave up to so many children that a purged workflow has kept to their own retention. Return
    their number."""
    released, by_node = 0, workflow.undoable or {}
    for place in sorted(by_node) if ctx.level >= EXACT_RESTORE_LEVEL else by_node:
        serials = by_node[place]
        while serials and released < at_most:
            child = tables.workflows.edit(serials.pop())
            child.undo_state = int(Undo.NONE)
            arm(ctx, child)
            released += 1
    return released


def _remove_rows(
    ctx: Context, tables: FlowTables, workflow: Workflow, part: PartTable, at_most: int
) -> int:
    """Remove rows from the last one on, so that nodes name only those that are still there."""
    if at_most <= 0:
        return 0
    table, serial = part.table, workflow.serial
    keys = list(islice(table.keys_between((serial,), (serial + 1,), reverse=True), at_most))
    for key in keys:
        row = table.remove(key)
        tables.size -= part.size(row)
        if ctx.refs.count:
            drop_values(ctx, workflow, part.values(row))
    return len(keys)


def release_definition(tables: FlowTables, workflow: Workflow) -> None:
    """A workflow does not need its definition any more."""
    stored = tables.stored(workflow)
    stored.instances -= 1
    if stored.deleted:
        drop_if_unused(tables, stored)


def drop_if_unused(tables: FlowTables, stored: Stored) -> None:
    """Remove a deleted definition, unless a workflow has it, or another definition starts it. Those
    that it starts itself may go with it."""
    left = [stored]
    while left:
        one = left.pop()
        if not one.deleted or one.instances or one.needed:
            continue
        tables.size -= stored_size(one)
        tables.definitions.remove((one.namespace, one.digest))
        tables.tally.remove_definition((one.namespace, one.definition.name))
        left += need_children(tables, one, -1)


def need_children(tables: FlowTables, stored: Stored, count: int) -> list[Stored]:
    """Count a definition as one, or one less, that needs those that it starts. Return these."""
    digests = sorted(digests_of(stored.definition.nodes))
    found = [tables.definitions[stored.namespace, digest] for digest in digests]
    for child in found:
        child.needed += count
    return found
