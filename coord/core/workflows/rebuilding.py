"""What is derived from the rows of workflows."""

from __future__ import annotations

from itertools import groupby

from coord.core.base.context import Context
from coord.core.workflows.cleanup import index_undoable
from coord.core.workflows.definitions import Wait
from coord.core.workflows.forgetting import need_children
from coord.core.workflows.graph import NO_NODE
from coord.core.workflows.kinds import NODE_TIMER
from coord.core.workflows.records import Undo, Workflow
from coord.core.workflows.signals import index_signal, mailbox_of
from coord.core.workflows.sizes import (
    NODE_BYTES,
    event_size,
    items_size,
    lists_size,
    outcome_size,
    results_size,
    signal_size,
    stored_size,
    workflow_size,
)
from coord.core.workflows.states import TERMINAL, NodeState, WorkflowState
from coord.core.workflows.tables import FlowTables, graph_of
from coord.core.workflows.transitions import arm, has_ended
from coord.core.workflows.turns import is_in_line, line_name


def rebuild(ctx: Context, tables: FlowTables) -> None:
    """Derive everything of a restored state."""
    by_version = sorted(tables.definitions.values(), key=lambda one: one.version)
    for stored in by_version:
        if not stored.deleted:
            name = (stored.namespace, stored.definition.name)
            tables.versions.setdefault(name, []).append(stored.digest)
    for stored in by_version:
        need_children(tables, stored, 1)
    for serial, workflow in tables.workflows.items():
        tables.stored(workflow).instances += 1
        if workflow.retention_ms:
            tables.by_name.put(workflow.name, serial)
            tables.attributes.add(workflow, tables.stored(workflow).definition.name)
        if workflow.state not in TERMINAL and workflow.state is not WorkflowState.RUNNING:
            tables.halted.add(serial)
        if workflow.turn is not None and is_in_line(workflow):
            tables.lines.add(line_name(tables, workflow), serial, waits=workflow.turn.waits)
        link = tables.tasks.family.links.get(serial)
        if workflow.undo_state in {Undo.POSSIBLE, Undo.RUNNING}:
            index_undoable(tables.workflows[workflow.parent[0]], workflow)
        workflow.kept = link is not None and link.kept
        arm(ctx, workflow)
    for serial in dict.fromkeys([serial for serial, _ in tables.added.keys_between()]):
        grow_graph(tables, tables.workflows[serial])
    _enter_nodes(ctx, tables)
    for (serial, number), signal in tables.signals.items():
        index_signal(mailbox_of(tables.workflows[serial]), number, signal)
    for revision, event in tables.events.items():
        tables.workflows[event.workflow].log.append(revision)
    tables.size = counted_size(tables)


def grow_graph(tables: FlowTables, workflow: Workflow) -> None:
    """Add the nodes to the graph of a workflow that its tasks have committed. What comes from one
    task has one parent and one number, and stands together."""
    keys = list(tables.added.keys_between((workflow.serial, 0), (workflow.serial + 1, 0)))
    if keys and tables.graph(workflow) is graph_of(tables.stored(workflow)):
        workflow.graph = tables.graph(workflow).copy()
    graph = tables.graph(workflow)
    for (parent, unit), rows in groupby(keys, lambda key: tables.added[key][::2]):
        added = [(key[1], tables.added[key].node) for key in rows]
        graph.grow(parent, unit, added)
        left = [not has_ended(tables.nodes.get((workflow.serial, place))) for place, _ in added]
        if unit != NO_NODE and any(left):
            workflow.groups[parent, unit] = sum(left)


def _enter_nodes(ctx: Context, tables: FlowTables) -> None:
    for (serial, place), node in tables.nodes.items():
        workflow = tables.workflows[serial]
        spec = tables.graph(workflow).nodes[place]
        if spec.map is not None and node.state is not NodeState.BLOCKED:
            node.tasks = [0] * -(-node.next // (spec.map.batch or 1))
        if node.due_ms:
            ctx.timers.arm(NODE_TIMER, (serial, place), node.due_ms)
        if isinstance(spec.does, Wait) and spec.does.signals and node.state is NodeState.OPEN:
            mailbox_of(workflow).waits.add(place)
    for child in tables.workflows.values():
        serial, place, unit = child.parent
        found = tables.nodes.get((serial, place))
        if found is not None and found.tasks is not None:
            found.tasks[unit] = child.serial
    for task in tables.tasks.tasks.values():
        if task.flow is not None:
            tables.workflows[task.flow.workflow].made.append(task.serial)
            found = tables.nodes.get((task.flow.workflow, task.flow.node))
            if found is not None and found.tasks is not None and task.flow.unit >= 0:
                found.tasks[task.flow.unit] = task.serial


def counted_size(tables: FlowTables) -> int:
    """Return the bytes that all rows take, counted anew."""
    size = sum([stored_size(one) for one in tables.definitions.values()])
    size += sum([workflow_size(one) for one in tables.workflows.values()])
    size += sum([NODE_BYTES + results_size(one.results) for one in tables.nodes.values()])
    size += sum([items_size(one) for one in tables.items.values()])
    size += sum([lists_size(one) for one in tables.lists.values()])
    size += sum([outcome_size(one) for one in tables.outcomes.values()])
    size += sum([signal_size(one) for one in tables.signals.values()])
    size += sum([event_size(one) for one in tables.events.values()])
    return size + len(tables.added) * NODE_BYTES
