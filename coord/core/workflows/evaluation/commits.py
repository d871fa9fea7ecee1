"""Atomic commits: the facts, items, nodes, signals and lock releases that come with a result.

Everything is checked before anything changes, so a refused commit leaves the token valid. If the
workflow is stopping, the result, the facts and the items are still recorded, but nothing opens."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from coord.core.base.access import Thing, Verb, verb_at
from coord.core.base.context import Context
from coord.core.base.levels import (
    ADDED_NODES_LEVEL,
    EXIT_HANDLERS_LEVEL,
    RESUME_LEVEL,
    SHARED_BUDGETS_LEVEL,
)
from coord.core.base.refusal import Rejected, denied, limit_exceeded
from coord.core.locks.transitions import check_held, held, release
from coord.core.scheduling.admission import unknown_limit
from coord.core.scheduling.needs import Demands, Needs
from coord.core.tasks.commands.shared import limits_in
from coord.core.tasks.flows import Commit, CommittedItem
from coord.core.tasks.records import FlowPlace, Task, is_cleanup_unit
from coord.core.tasks.sparing import is_spared
from coord.core.tasks.spec import TaskSpec
from coord.core.workflows import legacy
from coord.core.workflows.data.declared import (
    limits_declared_for,
)
from coord.core.workflows.data.results import items_wanted, maps_returned_lists
from coord.core.workflows.definitions.decisions import check_added_approvals, check_decisions
from coord.core.workflows.definitions.graph import NO_NODE
from coord.core.workflows.definitions.model import (
    NODE_ARGUMENTS,
    Argument,
    Child,
    Condition,
    Edge,
    MapOver,
    Node,
    digests_of,
    queues_of,
)
from coord.core.workflows.errors import bad_commit, definition_not_found
from coord.core.workflows.evaluation.node_tasks import with_limits
from coord.core.workflows.evaluation.waits import deliver
from coord.core.workflows.lifecycle.guards import (
    promise_tasks,
    refuse_repeats,
    refuse_tasks,
    tasks_of_commit,
    tasks_over_items,
)
from coord.core.workflows.lifecycle.transitions import By
from coord.core.workflows.state.history import note
from coord.core.workflows.state.holding import changed_node, holder, set_items, set_lists
from coord.core.workflows.state.records import (
    GOES_ON,
    Added,
    EventKind,
    FlowNode,
    Job,
    JobKind,
    Lists,
    Signal,
    Workflow,
    is_handler,
)
from coord.core.workflows.state.tables import (
    FlowTables,
    added_size,
    find_definition,
    graphs_in,
)

_ITEMS_A_STEP: Final = 100  # of `Context.steps_left`: to take so many takes as long


def refuse_commit(ctx: Context, tables: FlowTables, task: Task, commit: Commit) -> Rejected | None:
    """Return why nothing of a commit can be accepted, or None."""
    assert task.flow is not None
    if is_handler(task):  # it can only release locks
        for field in ("facts", "items", "children", "signals"):
            if getattr(commit, field):
                return bad_commit(field, "handler")
        return _check_releases(ctx, tables, commit)
    workflow = tables.workflows[task.flow.workflow]
    return (
        _check_kind(tables, workflow, task.flow, commit)
        or _check_guards(tables, workflow, task.flow.node, commit)
        or _check_children(ctx, tables, workflow, task, commit)
        or _check_decisions(ctx, tables, task, commit.children)
        or _check_use(ctx, tables, task, commit)
        or _check_others(ctx, tables, workflow, commit)
    )


def _check_kind(
    tables: FlowTables, workflow: Workflow, flow: FlowPlace, commit: Commit
) -> Rejected | None:
    """Tasks of maps, and those that compensate, stand for a part of a node only."""
    is_of_map = tables.graph(workflow).nodes[flow.node].map is not None
    is_cleanup = is_cleanup_unit(flow.unit)
    if not is_cleanup and not is_of_map:
        return None
    refused = ["facts", "items", "children"] if is_cleanup else ["facts", "items"]
    if not is_cleanup and items_wanted(tables, workflow, flow.node):
        refused.remove("items")
    for field in refused:
        if getattr(commit, field):
            return bad_commit(field, "part")
    return None


def _check_guards(
    tables: FlowTables, workflow: Workflow, place: int, commit: Commit
) -> Rejected | None:
    return refuse_tasks(
        tables, workflow, _tasks_of(tables, workflow, place, commit)
    ) or refuse_repeats(tables, workflow, commit.children)


def _tasks_of(tables: FlowTables, workflow: Workflow, place: int, commit: Commit) -> int:
    """Return how many tasks the commit of a task leads to. Items that are to be flattened count
    when their map opens."""
    if commit.items and tables.graph(workflow).nodes[place].map is not None:
        commit = replace(commit, items=())
    return tasks_of_commit(tables, workflow, place, commit)


def _check_children(
    ctx: Context, tables: FlowTables, workflow: Workflow, task: Task, commit: Commit
) -> Rejected | None:
    """Their names are short enough, and the caller may start their workflows and submit to their
    queues. Whoever works on a task may add to its queue. Any other queue may be one that the
    definition guards with an approval, though below ADDED_NODES_LEVEL those were allowed too."""
    flow = task.flow
    if flow is None or not commit.children:
        return None
    own = tables.stored(workflow).definition.nodes
    refused = _check_workflows(ctx, tables, digests_of(own), digests_of(commit.children))
    if refused is not None:
        return refused
    caller, prefix = ctx.caller, _prefix_of(tables, workflow, flow)
    allowed = {task.queue[1]} if ctx.level >= ADDED_NODES_LEVEL else queues_of(own)
    budgets = _budgets_of(ctx, tables, tables.graph(workflow).nodes[flow.node])
    for node in commit.children:
        if ctx.level < EXIT_HANDLERS_LEVEL and legacy.without_cleanup(node) != node:
            return bad_commit("children", "cleanup")
        if len(f"{prefix}/{node.name}".encode()) > ctx.limits.max_name_bytes:
            return bad_commit("children", "name")
        if len(_limits_of(_sharing(ctx.level, budgets, node))) > ctx.limits.max_limits_per_task:
            return bad_commit("children", "limits")
        for queue in sorted(queues_of((node,)) - allowed) if caller is not None else ():
            assert caller is not None
            if not caller.may(Verb.SUBMIT, Thing.QUEUE, (ctx.namespace, queue)):
                return denied(caller.user, Verb.SUBMIT, Thing.QUEUE, ctx.namespace)
    return None


def _check_decisions(
    ctx: Context, tables: FlowTables, task: Task, nodes: tuple[Node, ...]
) -> Rejected | None:
    """No node would run regardless of an approval among the added nodes."""
    if not nodes or task.flow is None or is_spared(ctx, tables.tasks, task.serial):
        return None
    graph, graphs = (
        tables.graph(tables.workflows[task.flow.workflow]),
        graphs_in(tables, ctx.namespace),
    )
    return check_decisions("commit.children", nodes, graphs) or check_added_approvals(
        graph, task.flow.node, nodes, graphs
    )


def _check_workflows(
    ctx: Context, tables: FlowTables, own: set[str], added: set[str]
) -> Rejected | None:
    """The definitions that are `added` exist, and the caller may start them. Those that the
    workflow has as its `own` stay with it, even if they are deleted."""
    caller, namespace = ctx.caller, ctx.namespace
    for digest in sorted(added if ctx.level >= ADDED_NODES_LEVEL else added - own):
        kept = tables.definitions.get((namespace, digest)) if digest in own else None
        stored = kept or find_definition(tables, namespace, digest)
        if stored is None:
            return definition_not_found(digest)
        name = (namespace, stored.definition.name)
        if caller is not None and not caller.may(Verb.START, Thing.WORKFLOW, name):
            return denied(caller.user, verb_at(ctx.level, Verb.START), Thing.WORKFLOW, namespace)
    return None


def _prefix_of(tables: FlowTables, workflow: Workflow, flow: FlowPlace) -> str:
    """Return what the names of the nodes begin with that a task adds: the name of its node and, in
    a map or a loop, the number of its first item, or of its time."""
    _, place, unit = flow
    spec = tables.graph(workflow).nodes[place]
    if spec.map is not None:
        return f"{spec.name}/{unit * (spec.map.batch or 1)}"
    if spec.loop is not None:
        return f"{spec.name}/{tables.nodes[workflow.serial, place].iteration}"
    return spec.name


def limits_used_by(nodes: tuple[Node, ...]) -> set[str]:
    """Return the limits that nodes use."""
    found: set[str] = set()
    for spec in [one for node in nodes for one in (node.does, node.compensate)]:
        if isinstance(spec, TaskSpec):
            found.update(limits_in(spec.needs))
        elif isinstance(spec, Child):
            found.update([name for name, _ in spec.limits])
    return found


def _check_use(ctx: Context, tables: FlowTables, task: Task, commit: Commit) -> Rejected | None:
    """The caller may use the limits of what it adds. Those of its own task are always allowed."""
    caller = ctx.caller
    if caller is None:
        return None
    of_items = {name for item in commit.items for name, _ in item.limits}
    declared = limits_declared_for(tables.tasks, ctx.namespace, commit.children)
    for name in (limits_used_by(commit.children) | of_items | declared).difference(
        limits_in(task.needs)
    ):
        if not caller.may(Verb.USE, Thing.LIMIT, ctx.name(name)):
            return denied(caller.user, Verb.USE, Thing.LIMIT, ctx.namespace)
    return None


def _check_others(
    ctx: Context, tables: FlowTables, workflow: Workflow, commit: Commit
) -> Rejected | None:
    limit = ctx.limits.max_workflow_signals
    if workflow.signals + len(commit.signals) > limit:
        return limit_exceeded("signals_of_one_workflow", limit)
    return _check_releases(ctx, tables, commit) or _check_limits(ctx, tables, commit.items)


def _check_releases(ctx: Context, tables: FlowTables, commit: Commit) -> Rejected | None:
    for name, token in commit.releases:
        refused = check_held(ctx, tables.locks, ctx.name(name), token)
        if refused is not None:
            return refused
    return None


def _check_limits(
    ctx: Context, tables: FlowTables, items: tuple[CommittedItem, ...]
) -> Rejected | None:
    """All limits that the items name exist."""
    limits = {limit for item in items for limit in item.limits}
    needs = Needs(Demands(limits=tuple(sorted(limits))))
    return unknown_limit(tables.tasks.scheduling, ctx.namespace, needs) if limits else None


def give_items(
    ctx: Context,
    tables: FlowTables,
    workflow: Workflow,
    place: int,
    items: tuple[CommittedItem, ...],
) -> Rejected | None:
    """Give a node items for maps in the place of its task, unless that would refuse them, too."""
    tasks = tasks_of_commit(tables, workflow, place, Commit(items=items))
    refused = refuse_tasks(tables, workflow, tasks) or _check_limits(ctx, tables, items)
    if refused is not None:
        return refused
    promise_tasks(tables, workflow, tasks)
    _put_items(ctx, tables, workflow, place, items)
    return None


def carry_out(ctx: Context, tables: FlowTables, task: Task, commit: Commit, by: By) -> None:
    """Record what was checked. The task ends right after that."""
    if not is_handler(task):
        _record(ctx, tables, task, commit, by)
    for name, token in commit.releases:
        release(ctx, tables.locks, held(tables.locks, ctx.name(name), token))


def _record(ctx: Context, tables: FlowTables, task: Task, commit: Commit, by: By) -> None:
    assert task.flow is not None
    serial, place, _ = task.flow
    workflow, node = tables.workflows.edit(serial), tables.nodes.edit((serial, place))
    if commit.facts:
        node.facts = commit.facts
    if workflow.state in GOES_ON:
        promise_tasks(tables, workflow, _tasks_of(tables, workflow, place, commit))
        if commit.children:
            _add_nodes(ctx, tables, workflow, task.flow, node, commit.children, by)
    elif commit.children and ctx.level >= RESUME_LEVEL:
        node.cut = True
    if commit.items or not (commit.items_in_result or commit.children):
        _keep_items(ctx, tables, workflow, task.flow, commit.items)
    for name, value, signal_id in commit.signals:
        deliver(ctx, tables, workflow, Signal(name, signal_id, value, ctx.wall_ms), by.actor)


def _keep_items(
    ctx: Context,
    tables: FlowTables,
    workflow: Workflow,
    flow: FlowPlace,
    items: tuple[CommittedItem, ...],
) -> None:
    """Keep the items of a task. An empty list is kept too, so that maps do not take its result."""
    if is_cleanup_unit(flow.unit):
        return
    if tables.graph(workflow).nodes[flow.node].map is None:
        if items or maps_returned_lists(workflow):
            _put_items(ctx, tables, workflow, flow.node, items)
    elif items_wanted(tables, workflow, flow.node):
        set_lists(ctx, tables, workflow, flow.node, flow.unit, Lists(0, (items,)))
        ctx.steps_left -= len(items) // _ITEMS_A_STEP


def drop_items(ctx: Context, tables: FlowTables, workflow: Workflow, place: int) -> None:
    """Drop the items of a loop that begins another round: maps work on those of the last one."""
    key = (workflow.serial, place)
    if maps_returned_lists(workflow) and key in tables.items:
        promise_tasks(tables, workflow, -tasks_over_items(tables, workflow, place))
        set_items(ctx, tables, workflow, place, None)


def _put_items(
    ctx: Context,
    tables: FlowTables,
    workflow: Workflow,
    place: int,
    items: tuple[CommittedItem, ...],
) -> None:
    """Keep the items of a node; those of the last time, if it is a loop, go."""
    set_items(ctx, tables, workflow, place, items)
    ctx.steps_left -= len(items) // _ITEMS_A_STEP


def _add_nodes(
    ctx: Context,
    tables: FlowTables,
    workflow: Workflow,
    flow: FlowPlace,
    node: FlowNode,
    children: tuple[Node, ...],
    by: By,
) -> None:
    """Add nodes to a workflow, below the one whose task has committed them."""
    graph, place, count = tables.graph(workflow), flow.node, len(children)
    if not workflow.added:
        graph = workflow.graph = graph.copy()
    prefix, first = _prefix_of(tables, workflow, flow), len(graph.nodes)
    unit = flow.unit if graph.nodes[place].map is not None else NO_NODE
    budgets = _budgets_of(ctx, tables, graph.nodes[place])
    sharing = [_sharing(ctx.level, budgets, below(prefix, child)) for child in children]
    held = [changed_node(holder(ctx), workflow.name[0], child) for child in sharing]
    added = list(enumerate(held, first))
    graph.grow(place, unit, added)
    workflow.added += count
    node.children += count
    if unit == NO_NODE:
        node.tail = graph.tail(place, first)
    else:
        workflow.groups[place, unit] = count
    for at, child in added:
        row = Added(place, child, unit)
        tables.added.insert((workflow.serial, at), row)
        tables.size += added_size(row)
        if not child.after:
            tables.jobs.append(Job(JobKind.OPEN, workflow.serial, at))
    note(ctx, tables, workflow, EventKind.ADDED, place, by.actor, by.token, str(count))


def _limits_of(node: Node) -> tuple[tuple[str, int], ...]:
    """Return the limits of a node's task, with what it takes of them."""
    needs = node.does.needs if isinstance(node.does, TaskSpec) else None
    return () if needs is None or needs.demands is None else needs.demands.limits


def _budgets_of(ctx: Context, tables: FlowTables, node: Node) -> tuple[tuple[str, int], ...]:
    """Return those limits of a node's task that are budgets."""
    limits = tables.tasks.scheduling.limits
    return tuple(
        [
            (name, cost)
            for name, cost in _limits_of(node)
            if ctx.name(name) in limits and limits[ctx.name(name)].budget is not None
        ]
    )


def _sharing(level: int, budgets: tuple[tuple[str, int], ...], node: Node) -> Node:
    """Return a node whose task, or whose workflow from SHARED_BUDGETS_LEVEL on, shares these
    budgets, so that a planner cannot leave its own."""
    does = node.does
    if not budgets:
        return node
    if isinstance(does, TaskSpec):
        return node._replace(does=replace(does, needs=with_limits(does.needs, budgets)))
    if isinstance(does, Child) and level >= SHARED_BUDGETS_LEVEL:
        limits = tuple(sorted({**dict(budgets), **dict(does.limits)}.items()))
        return node._replace(does=does._replace(limits=limits))
    return node


def below(prefix: str, node: Node) -> Node:
    """Return a node with its full name, and with those of the nodes that it names."""
    after = tuple([Edge(f"{prefix}/{edge.node}", edge.on) for edge in node.after])
    over = node.map and _map_below(prefix, node.map)
    loop = node.loop and node.loop._replace(until=_condition_below(prefix, node.loop.until))
    return node._replace(
        name=f"{prefix}/{node.name}",
        after=after,
        when=node.when and _condition_below(prefix, node.when),
        map=over,
        loop=loop,
        input=tuple([_argument_below(prefix, one) for one in node.input]),
        computed=tuple([_argument_below(prefix, one) for one in node.computed]),
    )


def _map_below(prefix: str, over: MapOver) -> MapOver:
    lists = [one._replace(of=f"{prefix}/{one.of}") if one.of else one for one in over.lists]
    return over._replace(over=over.over and f"{prefix}/{over.over}", lists=tuple(lists))


def _argument_below(prefix: str, one: Argument) -> Argument:
    return one._replace(of=f"{prefix}/{one.of}") if one.kind in NODE_ARGUMENTS else one


def _condition_below(prefix: str, one: Condition) -> Condition:
    of = tuple([_condition_below(prefix, each) for each in one.of])
    return one._replace(of=of, node=f"{prefix}/{one.node}" if one.node else "")
