"""What the end of a task means for its node.

Only the rows of workflows change here, because the task is in the middle of its own transition."""

from __future__ import annotations

from enum import IntEnum
from typing import Final

from coord.core.base.context import Context
from coord.core.base.legacy_messages import lost_input
from coord.core.base.levels import CANCELLED_ITEMS_LEVEL, READERS_FAIL_LEVEL
from coord.core.journal.state import EntryState
from coord.core.tasks.records import Task, is_cleanup_unit
from coord.core.tasks.spec import OnExhausted
from coord.core.tasks.states import COMPLETED, TaskState
from coord.core.workflows.data.conditions import check_loop, condition_holds, map_facts
from coord.core.workflows.data.lost_inputs import check_task_input
from coord.core.workflows.data.lost_results import lost_list
from coord.core.workflows.definitions.model import Loop
from coord.core.workflows.errors import reason_of
from coord.core.workflows.evaluation.map_lists import deletion_of
from coord.core.workflows.lifecycle.transitions import ITSELF, By, end_node
from coord.core.workflows.state.history import note, touch
from coord.core.workflows.state.records import (
    GOES_ON,
    EventKind,
    FlowNode,
    Job,
    JobKind,
    NodeState,
    Reason,
    Why,
    Workflow,
)
from coord.core.workflows.state.tables import FlowTables

_ASK: Final = int(OnExhausted.ASK)


class Trace(IntEnum):
    """What there is to undo of a task."""

    NOTHING = 0
    SOMETHING = 1
    UNKNOWN = 2  # an effect was begun, and nobody knows whether it has happened


def trace_of(tables: FlowTables, serial: int) -> Trace:
    """Return what a task has left that a compensation is to undo: its result, or effects."""
    journal, task = tables.journals.journals.get(serial), tables.tasks.tasks.get(serial)
    if task is None:
        return Trace.NOTHING
    if journal is not None and journal.open:
        return Trace.UNKNOWN
    if task.state is COMPLETED:
        return Trace.SOMETHING
    entries = tables.journals.entries
    for number in () if journal is None else journal.effects.values():
        if entries[serial, number].state == EntryState.DONE:
            return Trace.SOMETHING
    return Trace.NOTHING


def task_ended(ctx: Context, tables: FlowTables, task: Task, by: By) -> None:
    """Count the end of a task. `by`: who has committed its result."""
    assert task.flow is not None
    serial, place, unit = task.flow
    workflow, node = tables.workflows.edit(serial), tables.nodes.edit((serial, place))
    node.live -= 1
    if is_cleanup_unit(unit):
        _compensation_ended(ctx, tables, workflow, place, node, task)
        return
    spec = tables.graph(workflow).nodes[place]
    if task.state is not TaskState.COMPLETED:
        by = _holder_of(task) if by is ITSELF else by
        if spec.compensate is not None and trace_of(tables, task.serial) is not Trace.NOTHING:
            node.committed = ctx.revision
        _fail_if_input_was_deleted(ctx, tables, workflow, node, task)
    if _asks(workflow, node, task):
        node.asks += 1
        tables.index_question(workflow, place)
        node.task = task.serial
        note(ctx, tables, workflow, EventKind.ASKS, place, by.actor, by.token, task.task_id)
    elif spec.map is None:
        _single_ended(ctx, tables, workflow, place, node, task, by)
    else:
        _unit_ended(ctx, tables, workflow, place, node, task, by)


def _holder_of(task: Task) -> By:
    last = task.last_attempt
    return By("" if last is None else last.worker, task.token)


def _asks(workflow: Workflow, node: FlowNode, task: Task) -> bool:
    """Return whether an operator is to decide about a task that is dead."""
    is_dead = task.state is TaskState.DEAD and task.options.on_exhausted == _ASK
    return is_dead and not node.goal and workflow.state in GOES_ON


def _single_ended(
    ctx: Context,
    tables: FlowTables,
    workflow: Workflow,
    place: int,
    node: FlowNode,
    task: Task,
    by: By,
) -> None:
    if task.state is TaskState.COMPLETED:
        node.committed = ctx.revision
        if not node.children or workflow.state not in GOES_ON:
            settle_single(ctx, tables, workflow, place, node, by)
        return
    if node.goal:
        end_node(ctx, tables, workflow, place, NodeState(node.goal), node.why, by)
        return
    state = NodeState.CANCELLED if task.state is TaskState.CANCELLED else NodeState.FAILED
    end_node(ctx, tables, workflow, place, state, (int(Why.TASK), task.task_id), by)


def settle_single(
    ctx: Context,
    tables: FlowTables,
    workflow: Workflow,
    place: int,
    node: FlowNode,
    by: By = ITSELF,
) -> None:
    """End a node whose task has completed, and all nodes that this has added have ended; or go on
    with its loop."""
    loop = tables.graph(workflow).nodes[place].loop
    if loop is not None and (failure := check_loop(ctx, tables, workflow, place, node, loop)):
        end_node(ctx, tables, workflow, place, NodeState.FAILED, failure, by)
    elif loop is None or workflow.state not in GOES_ON or is_loop_done(tables, workflow, loop):
        end_node(ctx, tables, workflow, place, NodeState.DONE, by=by)
    elif node.iteration >= loop.max_iterations:
        why = (int(Why.LOOP), str(loop.max_iterations))
        end_node(ctx, tables, workflow, place, NodeState.FAILED, why, by)
    else:
        note(ctx, tables, workflow, EventKind.REPEATED, place, by.actor, by.token)
        tables.jobs.append(Job(JobKind.REPEAT, workflow.serial, place))


def is_loop_done(tables: FlowTables, workflow: Workflow, loop: Loop) -> bool:
    """Return whether the `until` condition of a loop holds."""
    return condition_holds(tables, workflow, loop.until)


def _unit_ended(
    ctx: Context,
    tables: FlowTables,
    workflow: Workflow,
    place: int,
    node: FlowNode,
    task: Task,
    by: By,
) -> None:
    """One task of a map has ended, with its batch of items."""
    assert task.flow is not None
    touch(ctx, workflow)
    if task.state is not TaskState.COMPLETED:
        node.task = node.task if node.goal else task.serial
        count_unit(ctx, tables, workflow, place, node, task.flow.unit, task.task_id, by)
    elif (place, task.flow.unit) in workflow.groups and workflow.state in GOES_ON:
        node.grown += 1
        node.committed = ctx.revision
    else:
        count_unit(ctx, tables, workflow, place, node, task.flow.unit)


def _fail_if_input_was_deleted(
    ctx: Context, tables: FlowTables, workflow: Workflow, node: FlowNode, task: Task
) -> None:
    """Neither a map's tolerance nor an operator's retry makes up for an input that is gone."""
    assert task.flow is not None
    _, place, unit = task.flow
    is_deleted, is_item = lost_input(task.last_error)  # only a hint: the state decides below
    if node.goal or not is_deleted:
        return
    if is_item and (source := lost_list(tables, workflow, place, unit)):
        decide(tables, workflow, place, node, NodeState.FAILED, deletion_of(source))
    elif ctx.level >= READERS_FAIL_LEVEL and (refused := check_task_input(tables, task)):
        decide(tables, workflow, place, node, NodeState.FAILED, reason_of(refused))


def count_unit(
    ctx: Context,
    tables: FlowTables,
    workflow: Workflow,
    place: int,
    node: FlowNode,
    unit: int,
    failed: str = "",
    by: By = ITSELF,
) -> None:
    """Count the items of one task of a map, or of one workflow. `failed`: its id, if it did not
    complete. With too many failures, the rest is cancelled unless the map finishes all items, and
    the node fails after that."""
    over = tables.graph(workflow).nodes[place].map
    assert over is not None
    batch = over.batch or 1
    size = min(batch, node.total - unit * batch)
    if not failed:
        node.done += size
    else:
        node.failed += size
        if not node.goal:
            note(ctx, tables, workflow, EventKind.ITEM_FAILED, place, by.actor, by.token, failed)
            if not over.finish_all:
                _fail_if_too_many(tables, workflow, place, node)
        elif ctx.level >= CANCELLED_ITEMS_LEVEL:
            node.cancelled += size
    settle_map(ctx, tables, workflow, place, node)


def _fail_if_too_many(tables: FlowTables, workflow: Workflow, place: int, node: FlowNode) -> None:
    """Let a map fail if more of its items have failed than it tolerates."""
    over = tables.graph(workflow).nodes[place].map
    assert over is not None
    if node.failed * 1_000 > over.tolerate_permille * node.total:
        decide(tables, workflow, place, node, NodeState.FAILED, (int(Why.ITEMS), str(node.failed)))


def decide(
    tables: FlowTables, workflow: Workflow, place: int, node: FlowNode, goal: NodeState, why: Reason
) -> None:
    """Settle how an open node ends as soon as its tasks have ended, and cancel these."""
    node.goal, node.why, node.asks = int(goal), why, 0
    tables.index_question(workflow, place)
    if node.live:
        tables.jobs.append(Job(JobKind.STOP_ITEMS, workflow.serial, place))


def sum_up_map(ctx: Context, node: FlowNode) -> None:
    """Note what the tasks of a map that ends have done: its facts, and what to compensate."""
    if node.results is None:  # otherwise an operator has given its result, and its facts
        node.facts = map_facts(node)
    if node.done:
        node.committed = ctx.revision


def settle_map(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, node: FlowNode
) -> None:
    """Go on with a map after one of its tasks has ended, or end it."""
    if (node.next < node.total or node.redo) and not node.goal:
        tables.jobs.append(Job(JobKind.FILL, workflow.serial, place))
        return
    if node.live or node.asks or (node.grown and not node.goal):
        return
    if not node.goal:  # a map that finishes all items has not asked yet
        _fail_if_too_many(tables, workflow, place, node)
    sum_up_map(ctx, node)
    if node.done == node.total or not node.goal:
        end_node(ctx, tables, workflow, place, NodeState.DONE)
    else:
        end_node(ctx, tables, workflow, place, NodeState(node.goal), node.why)


def _compensation_ended(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, node: FlowNode, task: Task
) -> None:
    """A task that compensates has ended. The others follow, also if it has failed."""
    if task.state is not TaskState.COMPLETED:
        node.why = (int(Why.TASK), task.task_id)
        node.goal = int(NodeState.COMPENSATION_FAILED)
    tables.jobs.append(Job(JobKind.UNDO, workflow.serial))
