"""Jobs that descend through the open nodes of a running workflow into its running children: to
retry the dead tasks that wait for a decision, and to offer a signal."""

from __future__ import annotations

from collections.abc import Callable
from itertools import islice

from coord.core.base.context import Context
from coord.core.tasks.states import DEAD
from coord.core.workflows.jobs import JobKind
from coord.core.workflows.records import FlowNode, Job, Workflow
from coord.core.workflows.reopening import LOOKS_A_STEP, kept_task, put_back
from coord.core.workflows.signals import has_signals_above, let_waits_take
from coord.core.workflows.states import GOES_ON, NodeState
from coord.core.workflows.tables import FlowTables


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
