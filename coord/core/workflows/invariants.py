"""Invariants of workflows, recomputed from their rows."""

from __future__ import annotations

from coord.common.records import NamedTuple
from coord.core.base.invariants import invariant
from coord.core.base.lines import Lines
from coord.core.state import State
from coord.core.tasks.records import Task, is_cleanup_unit
from coord.core.workflows.definitions.graph import NEEDED, needed_of
from coord.core.workflows.definitions.model import Child, Wait, digests_of
from coord.core.workflows.evaluation.activation import DEFAULT_WINDOW
from coord.core.workflows.evaluation.engine import HOLD
from coord.core.workflows.lifecycle.keys import is_in_line, is_queued, line_name
from coord.core.workflows.lifecycle.transitions import due_of, has_pending_handlers
from coord.core.workflows.state.budget_sweep import BUDGET_SWEEP_TIMER
from coord.core.workflows.state.records import (
    GOES_ON,
    HANDLER_NODE,
    NODE_TIMER,
    NOT_ENDED,
    TERMINAL,
    UNDONE,
    WORKFLOW_TIMER,
    FlowNode,
    JobKind,
    NodeState,
    Undo,
    Workflow,
    WorkflowState,
    has_ended,
)
from coord.core.workflows.state.search_index import AttributeIndex
from coord.core.workflows.state.tables import (
    FlowTables,
    LineName,
    counted_size,
    flow_tables,
    rows_of,
    unended_needs,
)


def check(state: State) -> None:
    """Check the invariants. Raises InvariantViolation."""
    tables = flow_tables(state)
    invariant(not tables.jobs, "nothing is left between requests", list(tables.jobs))
    tasks: dict[tuple[int, int], list[Task]] = {}
    for task in state.tasks.values():
        if task.flow is not None:
            tasks.setdefault((task.flow.workflow, task.flow.node), []).append(task)
    for workflow in tables.workflows.values():
        _check_workflow(state, tables, workflow, tasks)
    for workflow_serial, place in tasks:
        known = workflow_serial in tables.workflows
        invariant(known, "the workflow of a task is known", (workflow_serial, place))
    _check_derived(tables)
    _check_lines(tables)
    _check_budget_sweep(state, tables)


def _check_budget_sweep(state: State, tables: FlowTables) -> None:
    sweep, due_ms = tables.budget_sweep.get(), state.ctx.timers.deadline_of(BUDGET_SWEEP_TIMER, 0)
    invariant(due_ms == (sweep and sweep.due_ms), "timer of the sweep of budgets", (due_ms, sweep))
    is_running = sweep is not None and sweep.key is not None
    has_candidates = tables.budget_sweep.candidates.size > 0
    invariant(is_running or not has_candidates, "only a running sweep has candidates", sweep)


def _check_lines(tables: FlowTables) -> None:
    counted: Lines[LineName] = Lines()
    for serial, workflow in tables.workflows.items():
        if workflow.turn is not None and is_in_line(workflow):
            counted.add(line_name(tables, workflow), serial, waits=workflow.turn.waits)
    lines = tables.lines.entries()
    invariant(counted.entries() == lines, "lines of workflows", lines)
    invariant(all(holders for holders, _ in lines.values()), "every line has a holder", lines)


def _check_workflow(
    state: State, tables: FlowTables, workflow: Workflow, tasks: dict[tuple[int, int], list[Task]]
) -> None:
    serial, where = workflow.serial, (workflow.name, workflow.state.name)
    armed = state.ctx.timers.deadline_of(WORKFLOW_TIMER, serial)
    invariant((armed or 0) == due_of(workflow), "timer of a workflow", (where, armed))
    if not workflow.retention_ms:
        return  # it is being removed
    nodes = rows_of(tables, workflow)
    ended = sum([node.state not in NOT_ENDED for node in nodes.values()])
    opened = sum([node.state is NodeState.OPEN for node in nodes.values()])
    invariant(workflow.ended == ended, "count of ended nodes", (where, ended, workflow.ended))
    invariant(workflow.open == opened, "count of open nodes", (where, opened, workflow.open))
    made = sorted([task.serial for _, of in tasks.items() if _[0] == serial for task in of])
    known = [one for one in workflow.made if one in state.tasks]
    invariant(known == made, "tasks of a workflow", (where, made, workflow.made))
    if workflow.state in TERMINAL:
        live = [task for place in nodes for task in tasks.get((serial, place), ())]
        is_idle = all(task.finished for task in live) and not opened
        is_idle = is_idle or workflow.undo_state == Undo.RUNNING
        invariant(is_idle, "nothing of a workflow that has ended is live", where)
        timed = [place for place, node in nodes.items() if node.due_ms]
        invariant(not timed, "no node of a workflow that has ended waits", (where, timed))
    if workflow.state is WorkflowState.COMPLETED:
        invariant(ended == tables.graph(workflow).count, "all nodes have ended", where)
    for place, node in nodes.items():
        _check_node(state, tables, workflow, place, node, tasks.get((serial, place), []))
    _check_edges(tables, workflow, nodes)
    _check_cleanup(tables, workflow, tasks.get((serial, HANDLER_NODE), []))


def _check_cleanup(tables: FlowTables, workflow: Workflow, tasks: list[Task]) -> None:
    where = (workflow.name, workflow.handlers)
    live = {task.serial for task in tasks if not task.finished}
    running = {run.task for run in workflow.handlers if run.state == NodeState.OPEN}
    invariant(live == running, "tasks of handlers", (where, live))
    if has_pending_handlers(workflow):
        invariant(workflow.state in TERMINAL, "handlers run after the end", where)
        invariant(bool(live) or _has_more(tables, workflow), "no handler starts late", where)
    if workflow.undo_state in {Undo.POSSIBLE, Undo.RUNNING}:
        parent = tables.workflows.get(workflow.parent[0])
        known = (parent and parent.undoable and parent.undoable.get(workflow.parent[1])) or ()
        invariant(workflow.serial in known, "the parent knows a child to undo", where)
        invariant(workflow.state is WorkflowState.COMPLETED, "such a child is completed", where)


def _check_node(
    state: State,
    tables: FlowTables,
    workflow: Workflow,
    place: int,
    node: FlowNode,
    tasks: list[Task],
) -> None:
    spec = tables.graph(workflow).nodes[place]
    where = (workflow.name[1], spec.name, node)
    live = sum([not task.finished for task in tasks])
    if spec.map is not None and isinstance(spec.does, Child) and node.tasks is not None:
        # A purged child has an outcome, and after a snapshot no serial.
        units = [unit for unit, serial in enumerate(node.tasks) if serial]
        live += sum([(workflow.serial, place, unit) not in tables.outcomes for unit in units])
    invariant(node.live == live, "count of live tasks", (where, live))
    armed = state.ctx.timers.deadline_of(NODE_TIMER, (workflow.serial, place))
    invariant((armed or 0) == node.due_ms, "timer of a node", (where, armed))
    invariant(node.state is NodeState.OPEN or not node.due_ms, "only open nodes wait", where)
    if spec.map is not None and node.tasks is not None:
        units = sorted(
            [task.serial for task in tasks if task.flow and not is_cleanup_unit(task.flow.unit)]
        )
        made = [serial for serial in node.tasks if serial in state.tasks]
        invariant(made == units, "tasks of a map", (where, units))
        counted = node.done + node.failed <= node.next <= node.total
        invariant(counted and node.cancelled <= node.failed, "items of a map", where)
        window = spec.map.window or DEFAULT_WINDOW
        in_room = node.live + node.grown <= window or workflow.state not in GOES_ON
        invariant(in_room, "window of a map", where)
    children, nodes = tables.graph(workflow).children.get(place, []), tables.nodes
    left = [one for one in children if not has_ended(nodes.get((workflow.serial, one)))]
    invariant(node.children == len(left), "nodes that a task has added", (where, left))
    is_alone = not node.children or node.state in NOT_ENDED or _has_more(tables, workflow)
    invariant(is_alone or workflow.state not in GOES_ON, "none goes on without its adder", where)


def _has_more(tables: FlowTables, workflow: Workflow) -> bool:
    """Return whether later entries go on with a workflow."""
    return any(job.workflow == workflow.serial for job in tables.left_jobs())


def _check_edges(tables: FlowTables, workflow: Workflow, nodes: dict[int, FlowNode]) -> None:
    """A node opens exactly when its join holds. Edges that are still to be decided are left out."""
    graph, serial = tables.graph(workflow), workflow.serial
    if workflow.state not in GOES_ON or workflow.ended == graph.count:
        return
    pending = {
        (job.node): job.at
        for job in tables.left_jobs()
        if job.workflow == serial and job.kind == JobKind.RESOLVE
    }
    is_settled = not _has_more(tables, workflow)
    is_paused = workflow.state is WorkflowState.PAUSED or is_queued(workflow)
    held, missed = [0] * len(graph.nodes), [0] * len(graph.nodes)
    for place, node in nodes.items():
        if node.state in NOT_ENDED:
            continue
        for at, (after, on) in enumerate(graph.successors[place]):
            if on != NEEDED and at < pending.get(place, len(graph.successors[place])):
                if on in HOLD[node.state]:
                    held[after] += 1
                else:
                    missed[after] += 1
    for place, spec in enumerate(graph.nodes):
        found = nodes.get(place) or FlowNode()
        where = (workflow.name[1], spec.name, found)
        counted = (found.held, found.missed) == (held[place], missed[place])
        invariant(counted, "edges of a node", (where, held[place], missed[place]))
        holds = found.held >= needed_of(spec) and not unended_needs(tables, workflow, place)
        has_opened = found.state in {NodeState.OPEN, NodeState.DONE} and not found.goal
        if has_opened and is_settled:  # after an upgrade, its edges are decided anew
            holds = holds or workflow.resumes > 0  # a failure that opened it may have been retried
            invariant(holds or _by_operator(found), "a node opens when its join holds", where)
        elif spec.name and found.state is NodeState.BLOCKED and is_settled:
            invariant(not holds or is_paused, "a node does not open late", where)
            missable = len(spec.after) - needed_of(spec)
            invariant(found.missed <= missable, "a node is not skipped late", where)


def _by_operator(node: FlowNode) -> bool:
    """Return whether somebody has completed a node before its turn."""
    return node.results is not None and not node.task


def _check_derived(tables: FlowTables) -> None:
    size = counted_size(tables)
    invariant(tables.size == size, "bytes of workflows", (tables.size, size))
    names = {one.name: one.serial for one in tables.workflows.values() if one.retention_ms}
    known = dict(tables.by_name.items())
    invariant(known == names, "names of workflows", known)
    index = AttributeIndex()
    for serial in names.values():
        workflow = tables.workflows[serial]
        index.add(workflow, tables.stored(workflow).definition.name)
    invariant(tables.attributes.entries() == index.entries(), "index of workflows", len(names))
    asking = {
        (serial, place)
        for serial, place in tables.nodes
        if (one := tables.workflows[serial]).state in GOES_ON and tables.is_asking(one, place)
    }
    counted = tables.questions.pending(0)
    invariant(counted == asking, "index of pending decisions", (counted, asking))
    halted = {
        one.serial
        for one in tables.workflows.values()
        if one.state not in TERMINAL and one.state is not WorkflowState.RUNNING
    }
    invariant(tables.halted == halted, "halted workflows", (tables.halted, halted))
    for workflow in tables.workflows.values():
        if workflow.mailbox is None:
            continue
        waits = set()
        for place, node in rows_of(tables, workflow).items():
            does = tables.graph(workflow).nodes[place].does
            if isinstance(does, Wait) and does.signals and node.state is NodeState.OPEN:
                waits.add(place)
        invariant(workflow.mailbox.waits == waits, "nodes that wait for signals", waits)
    for stored in tables.definitions.values():
        users = [
            one
            for one in tables.workflows.values()
            if (one.name[0], one.digest) == (stored.namespace, stored.digest)
        ]
        invariant(stored.instances == len(users), "workflows of a definition", stored.digest)
        needed = [
            one
            for one in tables.definitions.values()
            if one.namespace == stored.namespace
            and stored.digest in digests_of(one.definition.nodes)
        ]
        invariant(stored.needed == len(needed), "definitions that start this one", stored.digest)
        is_used = not stored.deleted or stored.instances + stored.needed > 0
        invariant(is_used, "a deleted definition goes with its last user", stored.digest)
    live = sum([not one.deleted for one in tables.definitions.values()])
    invariant(tables.live_definitions == live, "count of definitions", live)


class Marks(NamedTuple):
    """What `check_step` needs to remember of an earlier state."""

    workflows: dict[int, WorkflowState]
    nodes: dict[tuple[int, int], NodeState]
    signals: dict[tuple[int, int], bool]  # whether each was taken
    resumes: dict[int, int]


def mark(state: State) -> Marks:
    """Return the marks of a state."""
    tables = flow_tables(state)
    return Marks(
        {serial: one.state for serial, one in tables.workflows.items()},
        {key: one.state for key, one in tables.nodes.items()},
        {key: one.taken for key, one in tables.signals.items()},
        {serial: one.resumes for serial, one in tables.workflows.items()},
    )


def check_step(before: Marks, after: Marks) -> None:
    """Raise InvariantViolation for a step that cannot be."""
    resumed = {one for one, count in before.resumes.items() if after.resumes.get(one, 0) > count}
    for serial, was in before.workflows.items():
        now_is = after.workflows.get(serial, was)
        may_resume = serial in resumed and was is not WorkflowState.COMPLETED
        invariant(
            was not in TERMINAL or now_is is was or may_resume,
            "an end is final",
            (serial, was, now_is),
        )
    for key, state in before.nodes.items():
        now = after.nodes.get(key, state)
        may = now is state or state in NOT_ENDED or now in UNDONE
        may = may or (key[0] in resumed and state not in UNDONE)
        invariant(may, "a node ends once", (key, state, now))
    for key, taken in before.signals.items():
        stays = not taken or after.signals.get(key, True)
        invariant(stays, "a signal that was taken stays so", key)
