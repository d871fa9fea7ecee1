"""What running workflows wait for that only a person can provide: decisions, budget or a fix."""

from __future__ import annotations

from collections.abc import Iterator
from heapq import merge
from itertools import islice
from typing import Final, NamedTuple

from coord.core.scheduling.blockers import BUDGET, held_by_limit, obstructions
from coord.core.scheduling.queries import moment
from coord.core.state import State
from coord.core.tasks.attempts.reservations import gates_for
from coord.core.tasks.records import Task, task_id_of
from coord.core.tasks.states import READY
from coord.core.workflows.definitions import Approval
from coord.core.workflows.reasons import whole_reason
from coord.core.workflows.records import FlowNode, Why, Workflow
from coord.core.workflows.states import GOES_ON, NodeState, WorkflowState
from coord.core.workflows.tables import FlowTables

_LIVE: Final = (WorkflowState.RUNNING, WorkflowState.PAUSED)
_LATEST: Final = 8  # tasks of one map
_LOOKED_AT: Final = 2_000  # nodes in one step of a listing
_LOOKED_AT_IF_STUCK: Final = 200  # nodes and tasks of one workflow with its children


class Pending(NamedTuple):
    """A node that waits for a person, as coord.v1.PendingDecision shows it."""

    workflow_id: str
    name: str
    node: str
    kind: str
    question: str
    since_unix_ms: int
    due_unix_ms: int = 0
    roles: tuple[str, ...] = ()
    quorum: int = 0
    approved_by: tuple[str, ...] = ()


class Cursor(NamedTuple):
    """Where a listing continues: at this place of the workflow with this serial, and then with
    older workflows. Serial 0 is the beginning."""

    serial: int = 0
    place: int = 0


def pending_step(
    state: State, namespace: str, name: str, start: Cursor
) -> tuple[list[tuple[Cursor, Pending]], Cursor | None]:
    """Examine a bounded number of nodes, newest workflow first. Return those that wait for a
    person, each with the cursor after it, and where to continue; None at the end."""
    tables: FlowTables = state.parts["workflows"]
    before = start.serial and start.serial + 1
    states = [tables.attributes.find(namespace, name, int(one), (), before) for one in _LIVE]
    found: list[tuple[Cursor, Pending]] = []
    looks = 0
    for serial in merge(*states, reverse=True):
        workflow, first = tables.workflows[serial], start.place if serial == start.serial else 0
        for key in tables.nodes.keys_between((serial, first), (serial + 1, 0)):
            if looks >= _LOOKED_AT:
                return found, Cursor(*key)
            looks += 1
            one = _pending(state, tables, workflow, key[1], tables.nodes[key])
            found += [] if one is None else [(Cursor(serial, key[1] + 1), one)]
    return found, None


def _pending(
    state: State, tables: FlowTables, workflow: Workflow, place: int, node: FlowNode
) -> Pending | None:
    if node.state is not NodeState.OPEN:
        return None
    spec, ahead_ms = tables.graph(workflow).nodes[place], state.wall_ms - state.now_ms
    names = (workflow.name[1], tables.stored(workflow).definition.name, spec.name)
    if node.asks:
        task = state.tasks.get(node.task)
        error = whole_reason(state, tables, workflow, (int(Why.TASK), task_id_of(node.task)))
        since_ms = node.since_ms + ahead_ms if task is None else task.finished_wall_ms
        return Pending(*names, "dead_task", error, since_ms)
    if not isinstance(spec.does, Approval):
        return None
    return Pending(
        *names,
        "approval",
        spec.does.question,
        node.since_ms + ahead_ms,
        node.due_ms and node.due_ms + ahead_ms,
        spec.does.roles,
        spec.does.quorum or 1,
        tuple([user for user, _ in node.decisions]),
    )


def stuck_reason(state: State, tables: FlowTables, workflow: Workflow) -> str:
    """Return what keeps a task of a workflow, or of one of its children, from starting, if that is
    an exhausted budget or a rejected payload."""
    if workflow.state is not WorkflowState.RUNNING:
        return ""
    for task in islice(_latest_tasks(tables, workflow), _LOOKED_AT_IF_STUCK):
        demands = None if task is None or task.needs is None else task.needs.demands
        if task is None or demands is None or task.state is not READY:
            continue
        if demands.rejections is not None:
            return f"task {task_id_of(task.serial)} is parked: a worker rejected its payload"
        scheduling, at = tables.tasks.scheduling, moment(state, state.now_ms)
        keys = [gate.key.name for gate in gates_for(scheduling, task)]
        for one in obstructions(scheduling, task.queue[0], demands, at, keys):
            if one.obstacle.kind == BUDGET:
                return f"waiting for budget: {held_by_limit(one, ()).why}"
    return ""


def _latest_tasks(tables: FlowTables, workflow: Workflow) -> Iterator[Task | None]:
    """Yield the latest tasks of the open nodes of a workflow and its children, and None for every
    other row that it reads."""
    bounds = ((workflow.serial, 0), (workflow.serial + 1, 0))
    for key in tables.nodes.keys_between(*bounds, reverse=True):
        node = tables.nodes[key]
        yield None
        if node.state is not NodeState.OPEN:
            continue
        for serial in (node.tasks or [node.workflow or node.task])[-_LATEST:]:
            child = tables.workflows.get(serial)
            if child is not None and child.state in GOES_ON:
                yield from _latest_tasks(tables, child)
            yield tables.tasks.tasks.get(serial)
