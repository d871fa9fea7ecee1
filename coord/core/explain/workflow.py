"""What workflows wait for: the explanation of each node that is not running, and the list of
approvals, dead tasks and exhausted budgets that need an operator."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from itertools import islice
from typing import Final

from coord.common.advice import cited, command_line
from coord.common.causes import NO_LEAD, NOT_CAUSED_BY_CODE, Lead
from coord.common.findings import unread_text
from coord.common.records import NamedTuple
from coord.core.auth.grants import Grants
from coord.core.base.levels import PARKING_MOVE_LEVEL, RESUME_LEVEL
from coord.core.base.names import DEFAULT_NAMESPACE
from coord.core.base.refusal import Rejected
from coord.core.base.sentences import counted
from coord.core.explain.blockers import ON_HOLD
from coord.core.explain.controls import orphan_text
from coord.core.explain.limit_waits import OpenTakes, limit_waits
from coord.core.explain.task import RETRY_LATEST, explain_task
from coord.core.scheduling.blockers import BUDGET, held_by_limit, obstructions
from coord.core.scheduling.queries import moment
from coord.core.state import State
from coord.core.tasks.attempts.reservations import gates_for
from coord.core.tasks.parking import has_changed, is_foreign, return_cause
from coord.core.tasks.records import Task, task_id_of
from coord.core.tasks.releases import ANY_RELEASE
from coord.core.tasks.spec import TaskSpec
from coord.core.tasks.states import READY, TaskState
from coord.core.workflows.data.conditions import doubts_about
from coord.core.workflows.data.reading import waits_for_values
from coord.core.workflows.definitions.graph import GONE, Graph, needed_of
from coord.core.workflows.definitions.model import Approval, Child, Wait
from coord.core.workflows.errors import not_resumable_text, workflow_not_found
from coord.core.workflows.evaluation.cleanup import handler_spec
from coord.core.workflows.lifecycle.keys import is_queued, key_holder, turn_text
from coord.core.workflows.operations.redrive import has_failed, plan_resume
from coord.core.workflows.queries.reasons import no_result_reason, whole_reason
from coord.core.workflows.queries.views import state_of
from coord.core.workflows.state.records import (
    GOES_ON,
    NOT_ENDED,
    TERMINAL,
    FlowNode,
    NodeState,
    Undo,
    Why,
    Workflow,
    WorkflowState,
    has_ended,
)
from coord.core.workflows.state.tables import FlowTables, find_workflow, flow_tables, unended_needs

_MAX_EXPLAINED: Final = 100
"""Nodes that are explained; a workflow with more says so in its summary."""

_MAX_QUESTION: Final = 200  # characters that are shown
_PAUSED: Final = "its workflow is paused"
_STATUS: Final = {
    "completed": "has completed",
    "failed": "has failed",
    "cancelled": "was cancelled",
    "timed_out": "has timed out",
}
_UNDONE_BY_PARENT: Final[dict[int, str]] = {
    Undo.RUNNING: "its parent is compensating it",
    Undo.DONE: "its parent has compensated it",
}


class NodeReason(NamedTuple):
    """As coord.v1.NodeReason shows it. `waits_for`: names of nodes."""

    node: str
    state: NodeState
    reason: str
    waits_for: tuple[str, ...] = ()
    lead: Lead = NO_LEAD


class Explanation(NamedTuple):
    """As coord.v1.ExplainWorkflowResponse shows it."""

    summary: str
    nodes: tuple[NodeReason, ...]
    lead: Lead = NO_LEAD


def explain_workflow(
    state: State,
    workflow_id: str,
    now_ms: int = 0,
    namespace: str = DEFAULT_NAMESPACE,
    caller: Grants | None = None,
    takes: OpenTakes | None = None,
) -> Explanation | Rejected:
    """Say of each node that has not ended, and is not running, what it waits for. The open ones
    come first. Tasks of others are named only if the `caller` may see them."""
    tables = flow_tables(state)
    workflow = find_workflow(tables, namespace, workflow_id)
    if workflow is None:
        return workflow_not_found(workflow_id)
    found: list[NodeReason] = []
    waiting, why_task = 0, partial(_why_task, state, workflow, now_ms, caller, takes)
    for wanted in (NodeState.OPEN, NodeState.COMPENSATING, NodeState.BLOCKED):
        for place, spec in enumerate(tables.graph(workflow).nodes):
            node = tables.nodes.get((workflow.serial, place))
            if spec is GONE or state_of(workflow, node) is not wanted:
                continue
            waiting += 1
            if len(found) < _MAX_EXPLAINED:
                said = _why(state, workflow, place, node or FlowNode(), why_task)
                if said is not None:
                    found.append(NodeReason(spec.name, wanted, *said))
    found += islice(_doubts(state, workflow), _MAX_EXPLAINED - len(found))
    found += _why_handlers(state, workflow, why_task)
    in_all = tables.graph(workflow).count
    summary, lead = _summary(state, workflow, in_all, waiting)
    return Explanation(summary, tuple(found), lead)


def _doubts(state: State, workflow: Workflow) -> Iterator[NodeReason]:
    """Yield the nodes whose conditions lacked a fact, and the maps that found no items at all."""
    tables = flow_tables(state)
    for place, spec in enumerate(tables.graph(workflow).nodes):
        if (spec.when or spec.loop or spec.map) and (text := doubts_about(tables, workflow, place)):
            yield NodeReason(spec.name, tables.nodes[workflow.serial, place].state, text)


def _summary(state: State, workflow: Workflow, in_all: int, waiting: int) -> tuple[str, Lead]:
    name, shown = repr(workflow.name[1]), workflow.state.name.lower()
    status = _STATUS.get(shown, f"is {shown}")
    text = f"Workflow {name} {status}: {workflow.ended} of {in_all} nodes have finished"
    why = whole_reason(state, flow_tables(state), workflow, workflow.why)
    why = why or no_result_reason(state, flow_tables(state), workflow)
    if why:
        text += f"; {why}"
    if workflow.undo_state in _UNDONE_BY_PARENT:
        text += f"; {_UNDONE_BY_PARENT[workflow.undo_state]}"
    if pause := orphan_text(state.task_tables, workflow.serial):
        text += f"; {pause}"
    if turn := turn_text(flow_tables(state), workflow):
        text += f"; {turn}"
    if state.ctx.on_hold and workflow.state not in TERMINAL:
        text += f"; {ON_HOLD[1]}"
    if workflow.state not in TERMINAL and waits_for_values(flow_tables(state), workflow):
        text += "; it is waiting for the leader to read values on disk"
    unread = workflow.mailbox.unread if workflow.mailbox and workflow.state in TERMINAL else {}
    if said := unread_text({one: len(numbers) for one, numbers in unread.items()}):
        text += f"; {said}"
    if waiting > _MAX_EXPLAINED:
        text += f"; showing {_MAX_EXPLAINED} of the {waiting} unfinished nodes"
    move, pin = "", state.task_tables.releases.workflows.get(workflow.serial)
    if pin and pin.types and pin.target != ANY_RELEASE and has_failed(flow_tables(state), workflow):
        move = cited(
            "coord deployment move", pin.target or pin.release, "NEW", ("--workflow", "ID")
        )
        retry = f"{RETRY_LATEST} for a dead node's task, or " * (state.level >= PARKING_MOVE_LEVEL)
        text += f"; it is pinned to its release, so a fix in newer code needs {retry}{move}"
    advice, remedy = _advice(state, workflow)
    lead = Lead(workflow_id=key_holder(flow_tables(state), workflow), remedy=remedy, move=move)
    return f"{text}. {advice}." if advice else f"{text}.", lead


def _advice(state: State, workflow: Workflow) -> tuple[str, str]:
    """Return how to continue a workflow that has failed, and the code of that remedy. It runs the
    checks of a resume, so it never advises one that would be refused."""
    tables = flow_tables(state)
    if workflow.state not in TERMINAL or not has_failed(tables, workflow):
        return "", ""
    if state.level < RESUME_LEVEL:
        return f"Resuming it needs feature level {RESUME_LEVEL}", ""
    plan = plan_resume(tables, workflow, state.level)
    if not isinstance(plan, Rejected):
        return f"Resume it with {cited('coord workflow redrive', plan[0].name[1])}", "REDRIVE"
    values = dict(plan.metadata)
    if "run_id" in values:
        return f"It can be resumed once run {values['run_id']} of its schedule has finished", ""
    return not_resumable_text(values).replace("w", "W", 1) if "obstacle" in values else "", ""


_Said = tuple[str, tuple[str, ...]] | tuple[str, tuple[str, ...], Lead]
_WhyTask = Callable[[list[int], TaskSpec], _Said | None]


def _why(
    state: State, workflow: Workflow, place: int, node: FlowNode, why_task: _WhyTask
) -> _Said | None:
    """Return why a node does not get on, and the nodes that it waits for; None if it runs."""
    if workflow.state in TERMINAL and node.state is not NodeState.COMPENSATING:
        return None
    if node.state is NodeState.BLOCKED:
        return _why_blocked(state, workflow, place, node)
    graph = flow_tables(state).graph(workflow)
    if node.state is NodeState.COMPENSATING:
        undo = graph.nodes[place].compensate
        if undo is None:
            return _why_child_undone(state, workflow, place)
        return why_task(_latest_of(state, workflow, place), undo)
    if node.asks:
        return _why_asking(state, workflow, graph.nodes[place].name, node), ()
    does = graph.nodes[place].does
    if node.children:
        added = [
            graph.nodes[child].name
            for child in graph.children.get(place, ())
            if not has_ended(flow_tables(state).nodes.get((workflow.serial, child)))
        ]
        return ("it is waiting for the nodes that its task added", tuple(added))
    if isinstance(does, Approval):
        run_id, name = workflow.name[1], graph.nodes[place].name
        options = ("--request", node.request_id or None), ("--approve", True)
        how = command_line("coord workflow decide", run_id, name, *options)
        return f"{_why_undecided(does, node)}; decide with {how} or --reject", ()
    if isinstance(does, Wait):
        names = " or ".join([repr(name) for name in does.signals])
        return (
            f"it is waiting for the signal {names}" if names else "it is waiting for its timer",
            (),
            Lead(signal="".join(does.signals[:1])),
        )
    if isinstance(does, Child):
        return _why_child(state, workflow, node)
    serials = [node.task] if node.tasks is None else node.tasks[-_MAX_EXPLAINED:]
    return why_task(serials, does)


def _latest_of(state: State, workflow: Workflow, place: int) -> list[int]:
    """Return the task that compensates a node. Only the two handlers can be newer."""
    tasks = [state.tasks.get(serial) for serial in workflow.made[-3:]]
    return [task.serial for task in tasks if task and task.flow and task.flow.node == place]


def _why_child_undone(state: State, workflow: Workflow, place: int) -> _Said:
    serials = (workflow.undoable or {}).get(place)
    if not serials:
        return "its compensation is about to finish", ()
    child = flow_tables(state).workflows[serials[-1]]
    return (
        f"it is waiting for workflow {child.name[1]!r} to be compensated",
        (),
        Lead(workflow_id=child.name[1]),
    )


def _why_handlers(state: State, workflow: Workflow, why_task: _WhyTask) -> list[NodeReason]:
    """Explain the handlers that wait or have failed."""
    tables, found = flow_tables(state), []
    for at, run in enumerate(workflow.handlers):
        said: _Said | None = None
        if run.state == NodeState.BLOCKED:
            earlier = tuple([one.name for one in workflow.handlers[:at] if one.state in NOT_ENDED])
            said = (
                "it is waiting for upstream nodes" if earlier else "it is about to start",
                earlier,
            )
        elif run.state == NodeState.OPEN:
            spec = handler_spec(tables, workflow, run)
            said = why_task([run.task], spec)
        elif run.state != NodeState.DONE:
            why = whole_reason(state, tables, workflow, run.why)
            how = f"; retry it with {command_line('coord task retry', task_id_of(run.task))}"
            said = (why + how if run.task in state.tasks else why, ())
        if said is not None:
            found.append(NodeReason(run.name, NodeState(run.state), *said))
    return found


def _why_asking(state: State, workflow: Workflow, node_name: str, node: FlowNode) -> str:
    dead, name = (int(Why.TASK), task_id_of(node.task)), workflow.name[1]
    why = whole_reason(state, flow_tables(state), workflow, dead)
    if node.task not in state.tasks:
        skip = cited("coord workflow skip", name, node_name)
        return f"{why}, and was deleted with its queue; run {skip}, or complete the node"
    retry = cited("coord workflow retry", name, node_name)
    return f"{why}; run {retry}, or skip or complete the node"


def _why_blocked(state: State, workflow: Workflow, place: int, node: FlowNode) -> _Said:
    if workflow.state not in GOES_ON:
        return ("its workflow is stopping, so it will not start", ())
    graph = flow_tables(state).graph(workflow)
    spec = graph.nodes[place]
    if node.held >= needed_of(spec):
        if workflow.state is WorkflowState.PAUSED or is_queued(workflow):
            return (_why_not_yet(workflow, "its workflow is waiting for its concurrency key"), ())
        needs = unended_needs(flow_tables(state), workflow, place)
        if needs:
            return ("it needs the output of nodes that have not finished", _names(graph, needs))
        return ("it is about to start", ())
    names = dict.fromkeys([edge.node for edge in spec.after])
    rows, serial = flow_tables(state).nodes, workflow.serial
    left = [name for name in names if not has_ended(rows.get((serial, graph.places[name])))]
    if needed_of(spec) == len(spec.after):
        return ("it is waiting for upstream nodes", tuple(left))
    missing = needed_of(spec) - node.held
    return (f"it is waiting for {missing} more of its upstream nodes", tuple(left))


def _names(graph: Graph, places: Iterable[int]) -> tuple[str, ...]:
    return tuple([graph.nodes[place].name for place in places])


def _why_undecided(does: Approval, node: FlowNode) -> str:
    missing = (does.quorum or 1) - len(node.decisions)
    who = f" from role {' or '.join(does.roles)}" if does.roles else ""
    asked = does.question.partition("\n")[0][:_MAX_QUESTION]
    text = f"it needs {counted(missing, 'more approval')}{who}"
    return f'"{asked}": {text}' if asked else text


def _why_child(state: State, workflow: Workflow, node: FlowNode) -> _Said:
    units = [
        child
        for serial in node.tasks or [node.workflow]
        if (child := flow_tables(state).workflows.get(serial)) and child.state not in TERMINAL
    ]
    if not units:
        return _why_not_yet(workflow, "its workflow is about to start"), ()
    child, lead = units[0], Lead(workflow_id=units[0].name[1])
    if len(units) > 1:
        return f"it is waiting for {len(units)} workflows, including {child.name[1]!r}", (), lead
    shown = "queued for its concurrency key" if is_queued(child) else child.state.name.lower()
    return f"it is waiting for workflow {child.name[1]!r}, which is {shown}", (), lead


def _why_not_yet(workflow: Workflow, otherwise: str) -> str:
    return _PAUSED if workflow.state is WorkflowState.PAUSED else otherwise


def _why_task(
    state: State,
    workflow: Workflow,
    now_ms: int,
    caller: Grants | None,
    takes: OpenTakes | None,
    serials: list[int],
    does: TaskSpec,
) -> _Said | None:
    """Explain one of the tasks of a node, if none of them runs without waiting for a limit."""
    tasks = [task for serial in serials if (task := state.tasks.get(serial)) is not None]
    waiting = [task for task in tasks if not task.finished]
    if not waiting:
        said = f"its next task for queue {does.queue!r} is about to be created"
        return (_why_not_yet(workflow, said), ())
    running = [task for task in waiting if task.state is TaskState.CLAIMED]
    if not all(limit_waits(state, task, now_ms, takes) for task in running):
        return None
    task_id, namespace = (running or waiting)[0].task_id, workflow.name[0]
    found = explain_task(
        state, task_id, now_ms, namespace, caller, takes=takes, reads_journal=False
    )
    return None if isinstance(found, Rejected) else (found.summary, (), Lead(task_id))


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
    request_id: int = 0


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
    tables = flow_tables(state)
    before = start.serial and start.serial + 1
    found: list[tuple[Cursor, Pending]] = []
    looks = 0
    for serial in tables.questions.runs((namespace, name), before):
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
        node.request_id,
    )


def stuck_reason(state: State, tables: FlowTables, workflow: Workflow) -> str:
    """Return what keeps a task of a workflow, or of one of its children, from starting, if that is
    an exhausted budget or a parked task."""
    if workflow.state is not WorkflowState.RUNNING:
        return ""
    for task in islice(_latest_tasks(tables, workflow), _LOOKED_AT_IF_STUCK):
        demands = None if task is None or task.needs is None else task.needs.demands
        if task is None or demands is None or task.state is not READY:
            continue
        if return_cause(task) in NOT_CAUSED_BY_CODE:
            return f"task {task.task_id} is parked: it needs an operator's decision"
        if has_changed(task):
            return f"task {task.task_id} is parked: its replay differs from its journal"
        if is_foreign(task):
            return f"task {task.task_id} is parked: a worker cannot read its journal"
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
