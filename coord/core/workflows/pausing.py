"""Pauses: nothing opens, and nobody gets a task.

Whoever runs a task goes on, and its result is taken. Ready tasks leave the backlogs of their queues
a part at a time, and come back to their old places. Workflows that a paused one waits for are
paused and resumed with it, unless they may be abandoned."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from coord.core.base.context import Context
from coord.core.tasks.attempts.suspension import halt, unpark
from coord.core.tasks.states import READY
from coord.core.workflows.definitions import Child
from coord.core.workflows.graph import needed_of
from coord.core.workflows.history import note
from coord.core.workflows.jobs import JobKind
from coord.core.workflows.opening import open_node, repeat
from coord.core.workflows.records import EventKind, FlowNode, Job, Workflow
from coord.core.workflows.states import GOES_ON, NodeState, WorkflowState
from coord.core.workflows.tables import FlowTables
from coord.core.workflows.transitions import ITSELF, By, arm

_LOOKS_A_STEP: Final = 16
_Each = Callable[[Context, FlowTables, Workflow, int, FlowNode], None]


def pause(
    ctx: Context, tables: FlowTables, workflow: Workflow, by: By = ITSELF, reason: str = ""
) -> None:
    """Pause a running workflow, which comes from `edit`."""
    tables.enter_state(workflow, WorkflowState.PAUSED)
    tables.halted.add(workflow.serial)
    note(ctx, tables, workflow, EventKind.PAUSED, actor=by.actor, detail=reason)
    arm(ctx, workflow)
    tables.jobs.append(Job(JobKind.PAUSE, workflow.serial))


def resume(
    ctx: Context, tables: FlowTables, workflow: Workflow, by: By = ITSELF, reason: str = ""
) -> None:
    """Let a paused workflow go on. `workflow` comes from `edit`."""
    tables.enter_state(workflow, WorkflowState.RUNNING)
    tables.halted.discard(workflow.serial)
    note(ctx, tables, workflow, EventKind.RESUMED, actor=by.actor, detail=reason)
    arm(ctx, workflow)
    tables.jobs.append(Job(JobKind.RESUME, workflow.serial))


def pause_nodes(ctx: Context, tables: FlowTables, workflow: Workflow, first: int) -> int:
    """Take the ready tasks of open nodes out of their queues, from place `first` on."""
    if workflow.state is not WorkflowState.PAUSED:
        return 1
    return _walk(ctx, tables, workflow, first, JobKind.PAUSE, _pause_node)


def resume_nodes(ctx: Context, tables: FlowTables, workflow: Workflow, first: int) -> int:
    """Put tasks back, and open what could not open meanwhile, from place `first` on."""
    if workflow.state is not WorkflowState.RUNNING:
        return 1
    return _walk(ctx, tables, workflow, first, JobKind.RESUME, _resume_node)


def _walk(
    ctx: Context, tables: FlowTables, workflow: Workflow, first: int, kind: JobKind, each: _Each
) -> int:
    steps, place = 0, first
    while steps < ctx.steps_left:
        bounds = ((workflow.serial, place), (workflow.serial + 1, 0))
        key = next(tables.nodes.keys_between(*bounds), None)
        if key is None:
            return max(1, steps)
        each(ctx, tables, workflow, key[1], tables.nodes.edit(key))
        steps, place = steps + 1, key[1] + 1
    tables.jobs.append(Job(kind, workflow.serial, place))
    return steps


def _pause_node(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, node: FlowNode
) -> None:
    if node.state is not NodeState.OPEN:
        return
    if node.live:
        tables.jobs.append(Job(JobKind.PAUSE_ITEMS, workflow.serial, place))
    child = _child_in(tables, workflow, place, node.workflow)
    if child is not None and child.state is WorkflowState.RUNNING:
        pause(ctx, tables, child)


def _resume_node(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, node: FlowNode
) -> None:
    spec = tables.graph(workflow).nodes[place]
    if node.state is NodeState.BLOCKED:
        if node.held >= needed_of(spec):
            open_node(ctx, tables, workflow, place)
        return
    if node.state is not NodeState.OPEN:
        return
    if node.live:
        tables.jobs.append(Job(JobKind.RESUME_ITEMS, workflow.serial, place))
    if spec.map is not None:
        tables.jobs.append(Job(JobKind.FILL, workflow.serial, place))
    elif spec.loop is not None:
        repeat(ctx, tables, workflow, place)
    child = _child_in(tables, workflow, place, node.workflow)
    if child is not None:
        _resume_child(ctx, tables, child)


def _resume_child(ctx: Context, tables: FlowTables, child: Workflow) -> None:
    if child.state is WorkflowState.PAUSED:
        resume(ctx, tables, child)
    else:  # its tasks may have been set aside before its turn to pause came
        tables.jobs.append(Job(JobKind.RESUME, child.serial))


def pause_tasks(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, first: int
) -> int:
    """Take ready tasks of a node out of their queues, from number `first` on. The workflows of a
    map are paused."""
    if workflow.state is not WorkflowState.PAUSED:
        return 1

    def set_aside(serial: int) -> bool:
        task, child = tables.tasks.tasks.get(serial), _child_in(tables, workflow, place, serial)
        if child is not None and child.state is WorkflowState.RUNNING:
            pause(ctx, tables, child)
        elif task is not None and task.state is READY:
            halt(ctx, tables.tasks, task)
        else:
            return False
        return True

    return _walk_tasks(
        ctx, tables, Job(JobKind.PAUSE_ITEMS, workflow.serial, place, first), set_aside
    )


def resume_tasks(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, first: int
) -> int:
    """Put the tasks of a node back that were set aside, from number `first` on."""
    if workflow.state is not WorkflowState.RUNNING:
        return 1

    def put_back(serial: int) -> bool:
        tasks, child = tables.tasks, _child_in(tables, workflow, place, serial)
        task = tasks.tasks.get(serial)
        if child is not None and child.state in GOES_ON:
            _resume_child(ctx, tables, child)
        elif task is not None and task.parked:
            unpark(ctx, tasks, tasks.queues.edit(task.queue), tasks.tasks.edit(serial))
        else:
            return False
        return True

    return _walk_tasks(
        ctx, tables, Job(JobKind.RESUME_ITEMS, workflow.serial, place, first), put_back
    )


def _child_in(tables: FlowTables, workflow: Workflow, place: int, serial: int) -> Workflow | None:
    """Return a workflow that a node waits for, for edit, if it halts with that."""
    does = tables.graph(workflow).nodes[place].does
    if not isinstance(does, Child) or does.abandon or serial not in tables.workflows:
        return None
    return tables.workflows.edit(serial)


def _walk_tasks(ctx: Context, tables: FlowTables, job: Job, each: Callable[[int], bool]) -> int:
    node, looks, steps, at = tables.nodes[job.workflow, job.node], 0, 0, job.at
    serials = [node.task] if node.tasks is None else node.tasks
    while at < len(serials):
        if steps + looks // _LOOKS_A_STEP >= ctx.steps_left:
            tables.jobs.append(job._replace(at=at))
            break
        steps += each(serials[at])
        looks, at = looks + 1, at + 1
    return max(1, steps)
