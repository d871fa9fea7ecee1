"""Redrive: resuming a workflow that has failed or timed out, or retrying the dead tasks that wait
for a decision in a running one. Both reach into child workflows, and the retry of a single node
uses them too.

A read-only survey of the whole tree comes first, so a resume is refused or accepted as a whole."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import field
from itertools import islice
from typing import Any, Final

from coord.common.records import NamedTuple, dataclass
from coord.core.base.access import Access, Need, Span, Thing, Verb, only
from coord.core.base.bounds import check_utf8_size, validate_name
from coord.core.base.context import Context
from coord.core.base.levels import RESUME_LEVEL
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected
from coord.core.domain import CommandSpec
from coord.core.state import State
from coord.core.tasks.holding import is_cleaned_up
from coord.core.tasks.states import COMPLETED
from coord.core.workflows.data.conditions import UNUSABLE_FACT
from coord.core.workflows.definitions.graph import NO_NODE
from coord.core.workflows.errors import Obstacle, node_not_open, not_resumable, workflow_busy
from coord.core.workflows.evaluation.engine import follow
from coord.core.workflows.evaluation.rerun import (
    has_begun,
    has_succeeded,
    kept_child,
    kept_task,
    places_to_reopen,
    reopen,
)
from coord.core.workflows.lifecycle.origins import check_overlap
from coord.core.workflows.lifecycle.transitions import By, has_pending_handlers
from coord.core.workflows.operations.common import (
    JOBS_LOOKED_AT,
    NODE_US,
    SERVICE,
    STEP_US,
    USUAL_STEPS,
    NodeChanged,
    id_subject,
    settle_workflow,
    span_of_workflow,
    workflow_here,
)
from coord.core.workflows.state.history import user_of
from coord.core.workflows.state.records import (
    GOES_ON,
    TERMINAL,
    UNDONE,
    FlowNode,
    Job,
    JobKind,
    NodeState,
    Why,
    Workflow,
    WorkflowState,
)
from coord.core.workflows.state.tables import FlowTables, Rows, find_workflow, flow_tables, rows_of

_MAX_SURVEYED: Final = 100_000
"""Nodes and items of maps that one resume examines, in a workflow and all its children."""
_RESUMABLE: Final = frozenset({WorkflowState.FAILED, WorkflowState.TIMED_OUT})
_FINAL: Final[dict[int, Obstacle]] = {
    Why.LOOP: Obstacle.LOOP,
    Why.GUARD: Obstacle.GUARD,
    Why.NO_VALUE: Obstacle.OPTION,
    Why.BAD_KEY: Obstacle.OPTION,
    Why.BAD_DELAY: Obstacle.OPTION,
    Why.LARGE_OPTION: Obstacle.OPTION,
    Why.COMPUTED_OPTION: Obstacle.OPTION,
    Why.LARGE_LIST: Obstacle.LISTS,
    Why.NOT_A_LIST: Obstacle.LISTS,
    Why.UNEQUAL_LISTS: Obstacle.LISTS,
    Why.TOO_MANY_ITEMS: Obstacle.LISTS,
    Why.INPUT_DELETED: Obstacle.LISTS,
    Why.MISSING_FACT: Obstacle.FACT,
    Why.MISTYPED_FACT: Obstacle.FACT,
    Why.RESULT_DELETED: Obstacle.DELETED,
    Why.INPUT_INCOMPLETE: Obstacle.DELETED,
}

_Found = tuple[Obstacle, str]
"""What prevents a resume, and the node, task or workflow that it concerns."""


@dataclass(slots=True)
class RedriveWorkflow:
    """Resume a failed workflow, or retry the dead tasks of a running one."""

    id: str
    reason: str = ""
    expected: int = field(default=0, hash=False)  # see `coord.core.preconditions`


class WorkflowRedriven(NamedTuple):
    """`redriven`: the tasks, waits and approvals that run again."""

    redriven: int
    revision: int


def resumed_workflows(state: State, namespace: str, command: Any) -> Iterable[Span]:
    """Resuming a child also resumes the workflows around it that have failed with it."""
    tables, spans = flow_tables(state), [span_of_workflow(state, namespace, command.id)]
    found = find_workflow(tables, namespace, command.id)
    if found is not None and found.goal and state.level >= RESUME_LEVEL:
        spans.append(only(tables.stored(_outermost_stopped(tables, found)).definition.name))
    return spans


def _validate(command: RedriveWorkflow, level: int) -> Rejected | None:
    limit = LIMITS.max_error_bytes
    return validate_name("id", command.id) or check_utf8_size("reason", command.reason, limit)


def whole_graph_cost(state: State, namespace: str, command: Any) -> int:
    """A resume and a fork read every node, and the results of all tasks."""
    tables = flow_tables(state)
    found = find_workflow(tables, namespace, command.id)
    rows = 0 if found is None else tables.graph(found).count + found.tasks
    return USUAL_STEPS * STEP_US + min(rows, _MAX_SURVEYED) * NODE_US


def _redrive(
    ctx: Context, tables: FlowTables, command: RedriveWorkflow
) -> Rejected | WorkflowRedriven:
    """Resume a workflow, or retry all its dead tasks that wait for a decision. One that has
    completed or was cancelled on request has nothing to redrive."""
    found = workflow_here(ctx, tables, command.id)
    if isinstance(found, Rejected):
        return found
    if found.state in GOES_ON:
        survey = Survey(tables)
        survey.run(found)  # beyond its bound, only the count is too low
        tables.jobs.append(Job(JobKind.REDRIVE, found.serial))
        follow(ctx, tables)
        return WorkflowRedriven(survey.count, ctx.revision)
    if not has_failed(tables, found):
        return WorkflowRedriven(0, ctx.revision)
    plan = plan_resume(tables, found, ctx.level)
    if isinstance(plan, Rejected):
        return plan
    _resume(ctx, tables, plan[0], command.reason)
    return WorkflowRedriven(max(1, plan[1].count), ctx.revision)


REDRIVE: Final = CommandSpec(
    RedriveWorkflow,
    _redrive,
    access=Access(
        f"{SERVICE}/Redrive", (Need(Verb.MANAGE, Thing.WORKFLOW, resumed_workflows),), id_subject
    ),
    validate=_validate,
    settle=settle_workflow,
    cost=whole_graph_cost,
)


class Survey:
    """What a redrive would do. `count`: the tasks that it puts back, plus the nodes without a task
    that start again. `reopened`: the places that run again, by the serial of their workflow."""

    __slots__ = ("_cleaning", "_left", "_looks", "_tables", "count", "reopened")

    def __init__(self, tables: FlowTables) -> None:
        self._tables = tables
        self._left: list[Workflow] = []
        self._looks = 0
        self._cleaning = ""  # a workflow whose handlers have not finished
        self.count = 0
        self.reopened: dict[int, list[int]] = {}

    def run(self, workflow: Workflow) -> _Found | None:
        """Examine a workflow and its children. Return the first obstacle, or None."""
        self._left.append(workflow)
        while self._left:
            one = self._left.pop()
            self._looks += self._tables.graph(one).count
            if self._looks > _MAX_SURVEYED:
                return Obstacle.TOO_LARGE, str(_MAX_SURVEYED)
            rows = rows_of(self._tables, one)
            found = self._ended(one, rows) if one.state in TERMINAL else self._running(one, rows)
            if found is not None:
                return found
        return (Obstacle.HANDLERS, self._cleaning) if self._cleaning else None

    def _running(self, workflow: Workflow, rows: Rows) -> _Found | None:
        graph = self._tables.graph(workflow)
        for place, node in rows.items() if workflow.state in GOES_ON else ():
            self.count += node.asks
            if node.state is NodeState.OPEN and graph.starts_workflows(place):
                self._looks += len(node.tasks or ())
                if self._looks > _MAX_SURVEYED:
                    return Obstacle.TOO_LARGE, str(_MAX_SURVEYED)
                children = map(self._tables.workflows.get, node.tasks or [node.workflow])
                self._left += [one for one in children if one and one.state in GOES_ON]
        return None

    def _ended(self, workflow: Workflow, rows: Rows) -> _Found | None:
        graph = self._tables.graph(workflow)
        for place, node in rows.items():
            if node.state in UNDONE:
                return Obstacle.COMPENSATED, workflow.name[1]
            if node.cut:
                return Obstacle.CUT, graph.nodes[place].name
        places = self.reopened[workflow.serial] = places_to_reopen(self._tables, workflow, rows)
        for place in places:
            node = rows[place]
            if node.why[0] in _FINAL and not graph.handles[place]:
                return _FINAL[node.why[0]], graph.nodes[place].name
            found = self._node(workflow, place, node)
            if found is not None:
                return found
        if has_pending_handlers(workflow):  # a cleanup must not overlap with the resumed work
            self._cleaning = workflow.name[1]
        return None

    def _node(self, workflow: Workflow, place: int, node: FlowNode) -> _Found | None:
        tables, spec = self._tables, self._tables.graph(workflow).nodes[place]
        if not has_begun(node):
            self.count += node.state is not NodeState.SKIPPED and node.why[0] != Why.JOIN
            return None
        serials = [one for one in (node.workflow, node.task) if one]
        if node.tasks is not None:
            self._looks += len(node.tasks)
            if self._looks > _MAX_SURVEYED:
                return Obstacle.TOO_LARGE, str(_MAX_SURVEYED)
            units = enumerate(node.tasks)
            serials = [one for at, one in units if not has_succeeded(tables, workflow, place, at)]
        for serial in serials:
            task, child = kept_task(tables, serial), kept_child(tables, serial)
            if task is not None:
                if task.state is not COMPLETED and is_cleaned_up(tables.tasks, serial):
                    return Obstacle.CLEANED_UP, spec.name
                self.count += task.state is not COMPLETED
            elif child is None:
                return Obstacle.PURGED, spec.name
            elif child.state is not WorkflowState.COMPLETED:
                self._left.append(child)
        return None


def retry_ended(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, reason: str
) -> Rejected | NodeChanged:
    """Resume a workflow that is not running, if that runs this node again."""
    plan = plan_resume(tables, workflow, ctx.level, place)
    if isinstance(plan, Rejected):
        return plan
    node = tables.nodes.get((workflow.serial, place)) or FlowNode()
    if node.state is not NodeState.BLOCKED and place not in plan[1].reopened[workflow.serial]:
        name = tables.graph(workflow).nodes[place].name
        return not_resumable(workflow, Obstacle.KEPT, name, declared_name(tables, workflow, place))
    _resume(ctx, tables, plan[0], reason)
    node = tables.nodes.get((workflow.serial, place)) or FlowNode()
    return NodeChanged(int(node.state), ctx.revision)


def retry_in_children(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int
) -> Rejected | NodeChanged:
    """Retry the dead tasks that wait for a decision in the child workflows of an open node."""
    node = tables.nodes.get((workflow.serial, place)) or FlowNode()
    survey = Survey(tables)
    if node.state is NodeState.OPEN:
        children = map(tables.workflows.get, node.tasks or [node.workflow])
        for child in [one for one in children if one is not None and one.state in GOES_ON]:
            if survey.run(child) is not None or survey.count:
                tables.jobs.append(Job(JobKind.REDRIVE_ITEMS, workflow.serial, place))
                return NodeChanged(int(node.state), ctx.revision)
    name = tables.graph(workflow).nodes[place].name
    return node_not_open(workflow, name, node.state.name, "asks")


def _resume(ctx: Context, tables: FlowTables, workflow: Workflow, reason: str) -> None:
    reopen(ctx, tables, tables.workflows.edit(workflow.serial), By(user_of(ctx)), reason)
    follow(ctx, tables)


def has_failed(tables: FlowTables, workflow: Workflow) -> bool:
    """Return whether a workflow, or the one whose stop has cancelled it, failed or timed out."""
    return workflow.goal in _RESUMABLE or _outermost_stopped(tables, workflow).goal in _RESUMABLE


def _outermost_stopped(tables: FlowTables, workflow: Workflow) -> Workflow:
    """Return the workflow that has to be resumed for this one to run again: itself, or the
    outermost one around it that has stopped too."""
    while not workflow.abandoned:
        parent = kept_child(tables, workflow.parent[0])
        if parent is None or not parent.goal:
            break
        workflow = parent
    return workflow


def plan_resume(
    tables: FlowTables,
    workflow: Workflow,
    level: int,
    place: int = NO_NODE,
    *,
    cancelled: bool = False,
) -> Rejected | tuple[Workflow, Survey]:
    """Return the workflow to resume so that this one runs again, and what that would do. `place`
    is the node that the caller wants to run again, if there is one. With `cancelled`, a cancelled
    workflow can be resumed too."""
    root, survey = _outermost_stopped(tables, workflow), Survey(tables)
    found = _check_state(tables, root, cancelled) or survey.run(root)
    if found is None and workflow.serial not in survey.reopened:
        root, found = workflow, (Obstacle.HANDLED, root.name[1])
    if found is not None:
        if found[0] is Obstacle.FINAL and place != NO_NODE and root.serial == workflow.serial:
            return not_resumable(root, *found, declared_name(tables, root, place))
        return not_resumable(root, *found, _fork_point(tables, root))
    # Jobs that are left from before the stop would act on the reopened nodes.
    left = list(islice(tables.left_jobs(), JOBS_LOOKED_AT))
    if len(left) == JOBS_LOOKED_AT or any(job.workflow in survey.reopened for job in left):
        return workflow_busy(root, "")
    return check_overlap(tables, root, level) or (root, survey)


def _check_state(tables: FlowTables, workflow: Workflow, cancelled: bool) -> _Found | None:
    if workflow.state is WorkflowState.COMPENSATING:
        return Obstacle.COMPENSATING, ""
    if workflow.goal not in _RESUMABLE and not (cancelled and workflow.goal):
        return Obstacle.FINAL, ""
    if workflow.state not in TERMINAL:
        return Obstacle.STOPPING, workflow.name[1]
    parent = None if workflow.abandoned else kept_child(tables, workflow.parent[0])
    return None if parent is None else (Obstacle.HANDLED, parent.name[1])


def _fork_point(tables: FlowTables, workflow: Workflow) -> str:
    """Return the node from which to fork a workflow that cannot be resumed: the first one that was
    compensated, or else the one that failed, or else the first one without a result. If a fact was
    unusable, its node has to run again."""
    graph, rows = tables.graph(workflow), rows_of(tables, workflow)
    places = [place for place, node in rows.items() if node.state in UNDONE or node.cut]
    if workflow.why[0] == Why.NODE:
        failed = graph.places[workflow.why[1]]
        why, fact = rows[failed].why
        source = fact.rpartition(".")[0] if why in UNUSABLE_FACT else ""
        places.append(graph.places.get(source, failed))
    declared = graph.children[NO_NODE]
    settled = {NodeState.DONE, NodeState.SKIPPED}
    places += [one for one in declared if one not in rows or rows[one].state not in settled]
    return declared_name(tables, workflow, places[0] if places else declared[0])


def declared_name(tables: FlowTables, workflow: Workflow, place: int) -> str:
    """Return the name of a node of the definition: this one, or the one whose task led to it."""
    graph = tables.graph(workflow)
    while graph.parents[place] != NO_NODE:
        place = graph.parents[place]
    return graph.nodes[place].name


COMMANDS: Final[tuple[CommandSpec, ...]] = (REDRIVE,)
