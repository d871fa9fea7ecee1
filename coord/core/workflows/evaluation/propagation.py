"""Jobs that carry a change from a workflow down to its nodes, tasks and children, a part at a time.

- A stop cancels everything that is open.
- A pause takes ready tasks out of their queues, and a resume returns them to their old places.
  Running tasks continue, and their results are accepted. Children are paused and resumed with
  their parent, unless they may be abandoned.
- A redrive retries the dead tasks that wait for a decision.
- A signal is offered to the waits in child workflows."""

from __future__ import annotations

from collections.abc import Callable
from itertools import islice
from typing import Final

from coord.core.base.context import Context
from coord.core.base.levels import SKIPPED_MAPS_LEVEL
from coord.core.tasks.attempts.suspension import halt, is_parked, stop_task, unpark
from coord.core.tasks.states import CLAIMED, DEAD, READY
from coord.core.workflows.definitions.graph import needed_of
from coord.core.workflows.definitions.model import Child
from coord.core.workflows.evaluation.activation import open_node, repeat
from coord.core.workflows.evaluation.children import stop_child
from coord.core.workflows.evaluation.outcomes import decide, settle_map, sum_up_map
from coord.core.workflows.evaluation.rerun import LOOKS_A_STEP, kept_task, put_back
from coord.core.workflows.evaluation.waits import has_signals_above, let_waits_take
from coord.core.workflows.lifecycle.transitions import ITSELF, By, arm, end_node
from coord.core.workflows.state.history import note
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
    WorkflowEvent,
    WorkflowState,
    has_ended,
)
from coord.core.workflows.state.tables import FlowTables

_STOPPED: Final[Reason] = (int(Why.STOPPED), "")
_Each = Callable[[Context, FlowTables, Workflow, int, FlowNode], None]


def stop_nodes(ctx: Context, tables: FlowTables, workflow: Workflow, job: Job) -> int:
    """Cancel the open nodes of a workflow from place `job.node` on. Return the steps taken."""
    looks, steps, place = 0, 0, job.node
    if workflow.state is not WorkflowState.CANCELLING:
        return 1
    while steps + looks // LOOKS_A_STEP < ctx.steps_left:
        key = next(
            tables.nodes.keys_between((workflow.serial, place), (workflow.serial + 1, 0)), None
        )
        if key is None:
            if not workflow.open:
                tables.jobs.append(Job(JobKind.UNDO, workflow.serial))
            return max(1, steps)
        if tables.nodes[key].state is NodeState.OPEN:
            _stop_node(ctx, tables, workflow, key[1], tables.nodes.edit(key))
            steps += 1
        looks, place = looks + 1, key[1] + 1
    tables.jobs.append(Job(JobKind.STOP, workflow.serial, place))
    return max(1, steps)


def _stop_node(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, node: FlowNode
) -> None:
    """Cancel an open node. It ends as soon as its tasks have ended, or the workflow that it waits
    for."""
    does = tables.graph(workflow).nodes[place].does
    if node.workflow:
        tables.jobs.append(Job(JobKind.STOP_CHILD, workflow.serial, place))
        if isinstance(does, Child) and not does.abandon:
            return
    if not node.goal:
        node.goal, node.why = int(NodeState.CANCELLED), _STOPPED
    node.asks = 0
    tables.index_question(workflow, place)
    if node.live:
        tables.jobs.append(Job(JobKind.STOP_ITEMS, workflow.serial, place))
    elif node.tasks is not None:
        settle_map(ctx, tables, workflow, place, node)
    else:
        end_node(ctx, tables, workflow, place, NodeState(node.goal), node.why)


def stop_tasks(ctx: Context, tables: FlowTables, workflow: Workflow, job: Job) -> int:
    """Cancel the tasks of a node from number `job.at` on, or the workflows of a map. Within the
    grace of its workflow, those that run may go on. Return the steps that it took."""
    place, at = job.node, job.at
    node, looks, steps = tables.nodes[workflow.serial, place], 0, 0
    serials = [node.task] if node.tasks is None else node.tasks
    while at < len(serials) and node.live:
        if steps + looks // LOOKS_A_STEP >= ctx.steps_left:
            tables.jobs.append(Job(JobKind.STOP_ITEMS, workflow.serial, place, at))
            break
        steps += _stop_one(ctx, tables, workflow, place, serials[at])
        looks, at = looks + 1, at + 1
    return max(1, steps)


def _stop_one(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, serial: int
) -> bool:
    """Cancel one task, or one workflow of a map. Return whether there was something to do."""
    task, child = tables.tasks.tasks.get(serial), tables.workflows.get(serial)
    if child is not None and child.state in GOES_ON and not child.abandoned:
        stop_child(ctx, tables, workflow, place, child)
        return True
    spares = workflow.state is WorkflowState.CANCELLING and workflow.revoked_ms > 0
    if task is None or task.finished:
        return False
    if spares and task.state is CLAIMED:
        ctx.emit(WorkflowEvent.TASK_ENDING, task.task_id)
        return False
    stop_task(ctx, tables.tasks, task)
    return True


def end_early(
    ctx: Context,
    tables: FlowTables,
    workflow: Workflow,
    place: int,
    goal: NodeState,
    why: Reason,
    by: By = ITSELF,
) -> None:
    """End a node that has not ended, and whatever it waits for. If tasks of it run, it ends as soon
    as these are cancelled."""
    node = tables.node_for_edit(workflow, place)
    if node.workflow:
        tables.jobs.append(Job(JobKind.STOP_CHILD, workflow.serial, place))
    is_open_map = node.tasks is not None and node.state is NodeState.OPEN
    if is_open_map and not node.live and ctx.level >= SKIPPED_MAPS_LEVEL:
        ctx.next_revision()  # its own place in the order of compensation
        sum_up_map(ctx, node)
    if node.live:
        note(ctx, tables, workflow, EventKind.CONTROLLED, place, by.actor, detail=goal.name)
        decide(tables, workflow, place, node, goal, why)
    else:
        end_node(ctx, tables, workflow, place, goal, why, by)


def drop_added(ctx: Context, tables: FlowTables, workflow: Workflow, job: Job) -> int:
    """Skip the nodes that a task has added, from number `job.at` on: the node of that task has
    ended without them. Return the steps that it took."""
    graph, place = tables.graph(workflow), job.node
    added, steps, at = graph.children.get(place, []), 0, job.at
    why = (int(Why.ADDER), graph.nodes[place].name)
    while at < len(added) and workflow.state in GOES_ON:
        if steps >= ctx.steps_left:
            tables.jobs.append(Job(JobKind.DROP, workflow.serial, place, at))
            break
        node = tables.nodes.get((workflow.serial, added[at]))
        if not has_ended(node) and not (node is not None and node.goal):
            end_early(ctx, tables, workflow, added[at], NodeState.SKIPPED, why)
        steps, at = steps + 1, at + 1
    return max(1, steps)


def pause(
    ctx: Context, tables: FlowTables, workflow: Workflow, by: By = ITSELF, reason: str = ""
) -> None:
    """Pause a running workflow, which comes from `edit`."""
    tables.enter_state(workflow, WorkflowState.PAUSED)
    tables.halted.add(workflow.serial)
    tables.tasks.live_waits.announce_pause(ctx)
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


def pause_nodes(ctx: Context, tables: FlowTables, workflow: Workflow, job: Job) -> int:
    """Take the ready tasks of open nodes out of their queues, from place `job.node` on."""
    if workflow.state is not WorkflowState.PAUSED:
        return 1
    return _walk(ctx, tables, workflow, job, _pause_node)


def resume_nodes(ctx: Context, tables: FlowTables, workflow: Workflow, job: Job) -> int:
    """Put tasks back, and open what could not open meanwhile, from place `job.node` on."""
    if workflow.state is not WorkflowState.RUNNING:
        return 1
    return _walk(ctx, tables, workflow, job, _resume_node)


def _walk(ctx: Context, tables: FlowTables, workflow: Workflow, job: Job, each: _Each) -> int:
    steps, place = 0, job.node
    while steps < ctx.steps_left:
        bounds = ((workflow.serial, place), (workflow.serial + 1, 0))
        key = next(tables.nodes.keys_between(*bounds), None)
        if key is None:
            return max(1, steps)
        each(ctx, tables, workflow, key[1], tables.nodes.edit(key))
        steps, place = steps + 1, key[1] + 1
    tables.jobs.append(job._replace(node=place))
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


def pause_tasks(ctx: Context, tables: FlowTables, workflow: Workflow, job: Job) -> int:
    """Take ready tasks of a node out of their queues, from number `job.at` on. The workflows of a
    map are paused."""
    if workflow.state is not WorkflowState.PAUSED:
        return 1

    def set_aside(serial: int) -> bool:
        task, child = tables.tasks.tasks.get(serial), _child_in(tables, workflow, job.node, serial)
        if child is not None and child.state is WorkflowState.RUNNING:
            pause(ctx, tables, child)
        elif task is not None and task.state is READY:
            halt(ctx, tables.tasks, task)
        else:
            return False
        return True

    return _walk_tasks(ctx, tables, job, set_aside)


def resume_tasks(ctx: Context, tables: FlowTables, workflow: Workflow, job: Job) -> int:
    """Put the tasks of a node back that were set aside, from number `job.at` on."""
    if workflow.state is not WorkflowState.RUNNING:
        return 1

    def restore(serial: int) -> bool:
        tasks, child = tables.tasks, _child_in(tables, workflow, job.node, serial)
        task = tasks.tasks.get(serial)
        if child is not None and child.state in GOES_ON:
            _resume_child(ctx, tables, child)
        elif task is not None and is_parked(ctx, task):
            unpark(ctx, tasks, tasks.queues.edit(task.queue), tasks.tasks.edit(serial))
        else:
            return False
        return True

    return _walk_tasks(ctx, tables, job, restore)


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
        if steps + looks // LOOKS_A_STEP >= ctx.steps_left:
            tables.jobs.append(job._replace(at=at))
            break
        steps += each(serials[at])
        looks, at = looks + 1, at + 1
    return max(1, steps)


def redrive_nodes(ctx: Context, tables: FlowTables, workflow: Workflow, job: Job) -> int:
    """Retry what waits for a decision in a workflow and its children, from place `job.node` on."""
    return _each_node(ctx, tables, workflow, job, JobKind.REDRIVE_ITEMS)


def redrive_items(ctx: Context, tables: FlowTables, workflow: Workflow, job: Job) -> int:
    """Do the same for the tasks or children of one node, from number `job.at` on."""

    def retry(node: FlowNode, unit: int, serial: int) -> bool:
        task = kept_task(tables, serial) if node.asks else None
        if task is None or not task.finished:
            return _descend(tables, serial, JobKind.REDRIVE)
        if node.tasks is not None and (task.state is not DEAD or node.is_to_redo(unit)):
            return False
        put_back(ctx, tables, task)
        return True

    return _each_unit(ctx, tables, workflow, job, retry)


def offer_nodes(ctx: Context, tables: FlowTables, workflow: Workflow, job: Job) -> int:
    """Let the waits of a workflow and its children take the signals of the workflows above."""
    if workflow.state not in GOES_ON or not has_signals_above(tables, workflow):
        return 1
    if not job.node:
        let_waits_take(ctx, tables, workflow)
    return _each_node(ctx, tables, workflow, job, JobKind.OFFER_ITEMS)


def offer_items(ctx: Context, tables: FlowTables, workflow: Workflow, job: Job) -> int:
    """Do the same for the children of one node, from number `job.at` on."""

    def offer(node: FlowNode, unit: int, serial: int) -> bool:
        return _descend(tables, serial, JobKind.OFFER)

    return _each_unit(ctx, tables, workflow, job, offer)


def _descend(tables: FlowTables, serial: int, kind: JobKind) -> bool:
    child = tables.workflows.get(serial)
    if child is None or child.state not in GOES_ON:
        return False
    tables.jobs.append(Job(kind, serial))
    return True


def _each_node(
    ctx: Context, tables: FlowTables, workflow: Workflow, job: Job, kind: JobKind
) -> int:
    """Queue a job of this kind for each open node that has children or dead tasks."""
    serial, most = workflow.serial, max(1, ctx.steps_left) * LOOKS_A_STEP
    graph = tables.graph(workflow)
    keys = list(islice(tables.nodes.keys_between((serial, job.node), (serial + 1, 0)), most))
    for key in keys if workflow.state in GOES_ON else ():
        node = tables.nodes[key]
        if node.state is NodeState.OPEN and (node.asks or graph.starts_workflows(key[1])):
            tables.jobs.append(Job(kind, *key))
    if len(keys) == most:
        tables.jobs.append(job._replace(node=keys[-1][1] + 1))
    return max(1, len(keys) // LOOKS_A_STEP)


def _each_unit(
    ctx: Context,
    tables: FlowTables,
    workflow: Workflow,
    job: Job,
    each: Callable[[FlowNode, int, int], bool],
) -> int:
    node, looks = tables.nodes.edit((workflow.serial, job.node)), 0
    if workflow.state not in GOES_ON or node.state is not NodeState.OPEN:
        return 1
    serials = [node.workflow or node.task] if node.tasks is None else node.tasks
    for unit in range(job.at, len(serials)):
        if looks // LOOKS_A_STEP >= ctx.steps_left:
            tables.jobs.append(job._replace(at=unit))
            break
        looks += LOOKS_A_STEP if each(node, unit, serials[unit]) else 1
    return max(1, looks // LOOKS_A_STEP)
