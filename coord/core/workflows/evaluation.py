"""The evaluation of graphs, job by job: see `coord.core.workflows.jobs`."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

from coord.core.base.context import Context
from coord.core.tasks.attempts.suspension import halt, is_halted
from coord.core.workflows.compensation import undo_next
from coord.core.workflows.descending import offer_items, offer_nodes, redrive_items, redrive_nodes
from coord.core.workflows.exit_handlers import start_next_handler
from coord.core.workflows.forgetting import forget_workflow
from coord.core.workflows.gathering import gather
from coord.core.workflows.graph import DONE, FAILURE, NEEDED, SKIPPED, SUCCESS
from coord.core.workflows.jobs import JobKind
from coord.core.workflows.nested import child_ended, stop_child
from coord.core.workflows.opening import fill_map, look_again, open_node, repeat, resolve_edge
from coord.core.workflows.outcomes import count_unit, settle_single
from coord.core.workflows.pausing import pause_nodes, pause_tasks, resume_nodes, resume_tasks
from coord.core.workflows.records import Job, Workflow
from coord.core.workflows.reopening import continue_nodes, reopen_child
from coord.core.workflows.states import GOES_ON, TERMINAL, NodeState
from coord.core.workflows.stopping import drop_added, stop_nodes, stop_tasks
from coord.core.workflows.tables import FlowTables
from coord.core.workflows.transitions import FAILURES, complete

_IN_ORDER_LEVEL: Final = 7  # from which on all edges of a node come before what follows from them
_ENDS_A_STEP: Final = 5
"""What a request does by itself takes time, too: so many ends of nodes take as long as a step."""

HOLD: Final = {
    NodeState.DONE: frozenset({SUCCESS, DONE}),
    NodeState.FAILED: frozenset({FAILURE, DONE}),
    NodeState.CANCELLED: frozenset({FAILURE, DONE}),
    NodeState.SKIPPED: frozenset({SKIPPED}),
}
"""The kinds of edges that hold after each end of a node."""


def follow(ctx: Context, tables: FlowTables) -> None:
    """Do what has come of the last request, and store what is too much for this entry."""
    ctx.steps_left -= len(tables.jobs) // _ENDS_A_STEP
    _do_jobs(ctx, tables)


def _do_jobs(ctx: Context, tables: FlowTables) -> None:
    jobs = tables.jobs
    while jobs and ctx.steps_left > 0:
        steps = _do(ctx, tables, jobs.popleft())
        ctx.steps_left -= steps  # in two lines, since jobs may take off steps of their own
    if jobs:
        last = next(tables.left.keys_between(reverse=True), 0)
        tables.left.insert(last + 1, tuple(jobs))
        jobs.clear()


def has_left(tables: FlowTables) -> bool:
    """Return whether earlier entries have left something to do."""
    return len(tables.left) > 0


def go_on(ctx: Context, tables: FlowTables, max_steps: int) -> int:
    """Do the next part of what is left, the oldest first; return how many steps that were."""
    in_all = ctx.steps_left
    ctx.steps_left = allowed = min(in_all, max_steps)
    while len(tables.left) and ctx.steps_left > 0:
        tables.jobs.extend(tables.left.pop_first()[1])
        _do_jobs(ctx, tables)
    done = allowed - ctx.steps_left
    ctx.steps_left = in_all - done
    return done


def _do(ctx: Context, tables: FlowTables, job: Job) -> int:
    """Do one job; return the steps that it took, at least 1."""
    if job.workflow not in tables.workflows:
        return 1
    return _JOBS[JobKind(job.kind)](ctx, tables, tables.workflows.edit(job.workflow), job)


def _start(ctx: Context, tables: FlowTables, workflow: Workflow, job: Job) -> int:
    roots, at = tables.graph(workflow).roots, job.at
    if workflow.state not in GOES_ON:
        return 1
    while at < len(roots) and at - job.at < ctx.steps_left:
        open_node(ctx, tables, workflow, roots[at])
        at += 1
    if at < len(roots):
        tables.jobs.append(job._replace(at=at))
    return max(1, at - job.at)


def _open(ctx: Context, tables: FlowTables, workflow: Workflow, job: Job) -> int:
    open_node(ctx, tables, workflow, job.node)
    return 1


def _gather(ctx: Context, tables: FlowTables, workflow: Workflow, job: Job) -> int:
    if gather(ctx, tables, workflow, job):
        open_node(ctx, tables, workflow, job.node, gathered=True)
    return 1


def _resolve(ctx: Context, tables: FlowTables, workflow: Workflow, job: Job) -> int:
    """Decide the edges that begin at a node that has ended."""
    edges, at = tables.graph(workflow).successors[job.node], job.at
    state = tables.nodes[workflow.serial, job.node].state
    while at < len(edges) and at - job.at < ctx.steps_left:
        if workflow.state not in GOES_ON:
            return max(1, at - job.at)
        place, on = edges[at]
        if on == NEEDED:
            look_again(ctx, tables, workflow, place)
        else:
            hurt = on == SUCCESS and state in FAILURES
            resolve_edge(ctx, tables, workflow, place, held=on in HOLD[state], hurt=hurt)
        at += 1
    if at < len(edges) and ctx.level >= _IN_ORDER_LEVEL:
        # A join that heard of a skip before the failure that has caused it would not fail.
        tables.jobs.appendleft(job._replace(at=at))
    elif at < len(edges):
        tables.jobs.append(job._replace(at=at))
    return max(1, at - job.at)


def _fill(ctx: Context, tables: FlowTables, workflow: Workflow, job: Job) -> int:
    return fill_map(ctx, tables, workflow, job.node)


def _repeat(ctx: Context, tables: FlowTables, workflow: Workflow, job: Job) -> int:
    repeat(ctx, tables, workflow, job.node)
    return 1


def _close(ctx: Context, tables: FlowTables, workflow: Workflow, job: Job) -> int:
    """Go on with a node whose task has added others: all of these have ended."""
    node = tables.nodes.edit((workflow.serial, job.node))
    if node.state is not NodeState.OPEN:
        return 1
    if node.tasks is not None:
        node.grown -= 1
        count_unit(ctx, tables, workflow, job.node, node, job.at)
    elif not node.live and not node.children:
        settle_single(ctx, tables, workflow, job.node, node)
    return 1


def _drop(ctx: Context, tables: FlowTables, workflow: Workflow, job: Job) -> int:
    return drop_added(ctx, tables, workflow, job.node, job.at)


def _stop(ctx: Context, tables: FlowTables, workflow: Workflow, job: Job) -> int:
    return stop_nodes(ctx, tables, workflow, job.node)


def _stop_items(ctx: Context, tables: FlowTables, workflow: Workflow, job: Job) -> int:
    return stop_tasks(ctx, tables, workflow, job.node, job.at)


def _stop_child(ctx: Context, tables: FlowTables, workflow: Workflow, job: Job) -> int:
    child = tables.workflows.get(tables.nodes[workflow.serial, job.node].workflow)
    if child is not None and child.state in GOES_ON:
        stop_child(ctx, tables, workflow, job.node, child)
    elif child is not None and child.state in TERMINAL and workflow.resumes:
        # The parent was stopped again before it had resumed this child.
        tables.jobs.append(Job(JobKind.CHILD_ENDED, workflow.serial, job.node, child.serial))
    return 1


def _child_ended(ctx: Context, tables: FlowTables, workflow: Workflow, job: Job) -> int:
    node, child = tables.nodes.get((workflow.serial, job.node)), tables.workflows.get(job.at)
    if child is not None and node is not None and node.state is NodeState.OPEN:
        child_ended(ctx, tables, workflow, job.node, child)
    return 1


def _undo(ctx: Context, tables: FlowTables, workflow: Workflow, job: Job) -> int:
    return undo_next(ctx, tables, workflow)


def _pause(ctx: Context, tables: FlowTables, workflow: Workflow, job: Job) -> int:
    return pause_nodes(ctx, tables, workflow, job.node)


def _pause_items(ctx: Context, tables: FlowTables, workflow: Workflow, job: Job) -> int:
    return pause_tasks(ctx, tables, workflow, job.node, job.at)


def _resume(ctx: Context, tables: FlowTables, workflow: Workflow, job: Job) -> int:
    return resume_nodes(ctx, tables, workflow, job.node)


def _resume_items(ctx: Context, tables: FlowTables, workflow: Workflow, job: Job) -> int:
    return resume_tasks(ctx, tables, workflow, job.node, job.at)


def _set_aside(ctx: Context, tables: FlowTables, workflow: Workflow, job: Job) -> int:
    task = tables.tasks.tasks.get(job.at)
    if task is not None and not task.finished and is_halted(tables.tasks, task):
        halt(ctx, tables.tasks, task)
    return 1


def _complete(ctx: Context, tables: FlowTables, workflow: Workflow, job: Job) -> int:
    complete(ctx, tables, workflow)
    return 1


def _handlers(ctx: Context, tables: FlowTables, workflow: Workflow, job: Job) -> int:
    start_next_handler(ctx, tables, workflow)
    return 1


def _forget(ctx: Context, tables: FlowTables, workflow: Workflow, job: Job) -> int:
    return forget_workflow(ctx, tables, workflow)


_Do = Callable[[Context, FlowTables, Workflow, Job], int]

_JOBS: Final[Mapping[JobKind, _Do]] = {
    JobKind.START: _start,
    JobKind.OPEN: _open,
    JobKind.GATHER: _gather,
    JobKind.RESOLVE: _resolve,
    JobKind.FILL: _fill,
    JobKind.REPEAT: _repeat,
    JobKind.CLOSE: _close,
    JobKind.STOP: _stop,
    JobKind.STOP_ITEMS: _stop_items,
    JobKind.STOP_CHILD: _stop_child,
    JobKind.CHILD_ENDED: _child_ended,
    JobKind.UNDO: _undo,
    JobKind.PAUSE: _pause,
    JobKind.PAUSE_ITEMS: _pause_items,
    JobKind.RESUME: _resume,
    JobKind.RESUME_ITEMS: _resume_items,
    JobKind.SET_ASIDE: _set_aside,
    JobKind.FORGET: _forget,
    JobKind.DROP: _drop,
    JobKind.COMPLETE: _complete,
    JobKind.HANDLERS: _handlers,
    JobKind.REOPEN_CHILD: reopen_child,
    JobKind.CONTINUE: continue_nodes,
    JobKind.REDRIVE: redrive_nodes,
    JobKind.REDRIVE_ITEMS: redrive_items,
    JobKind.OFFER: offer_nodes,
    JobKind.OFFER_ITEMS: offer_items,
}
