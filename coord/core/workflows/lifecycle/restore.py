"""Rebuilding the indexes, graphs and timers of workflows from the rows of a snapshot."""

from __future__ import annotations

from coord.core.base.context import Context
from coord.core.tasks.records import is_cleanup_unit
from coord.core.workflows.definitions.model import Wait
from coord.core.workflows.lifecycle.instances import need_children
from coord.core.workflows.lifecycle.keys import is_in_line, line_name
from coord.core.workflows.lifecycle.transitions import arm, index_undoable
from coord.core.workflows.state.holding import count_references
from coord.core.workflows.state.records import (
    NODE_TIMER,
    TERMINAL,
    NodeState,
    Undo,
    WorkflowState,
    index_signal,
    mailbox_of,
)
from coord.core.workflows.state.tables import FlowTables, counted_size, grow_graph


def rebuild(ctx: Context, tables: FlowTables) -> None:
    """Derive everything of a restored state."""
    by_version = sorted(tables.definitions.values(), key=lambda one: one.version)
    for stored in by_version:
        if not stored.deleted:
            name = (stored.namespace, stored.definition.name)
            tables.versions.setdefault(name, []).append(stored.digest)
            tables.live_definitions += 1
    for stored in by_version:
        need_children(tables, stored, 1)
        tables.tally.add_definition((stored.namespace, stored.definition.name))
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
    count_references(ctx, tables)
    tables.budget_sweep.put(ctx, tables.budget_sweep.get())


def _enter_nodes(ctx: Context, tables: FlowTables) -> None:
    for (serial, place), node in tables.nodes.items():
        workflow = tables.workflows[serial]
        spec = tables.graph(workflow).nodes[place]
        if spec.map is not None and node.state is not NodeState.BLOCKED:
            node.tasks = [0] * -(-node.next // (spec.map.batch or 1))
        if node.state is NodeState.OPEN:
            tables.index_question(workflow, place)
        if node.due_ms:
            ctx.timers.arm(NODE_TIMER, (serial, place), node.due_ms)
        if isinstance(spec.does, Wait) and spec.does.signals and node.state is NodeState.OPEN:
            mailbox_of(workflow).waits.add(place)
    for child in tables.workflows.values():
        serial, place, unit = child.parent
        found = tables.nodes.get((serial, place))
        if found is not None and found.tasks is not None:
            found.tasks[unit] = child.serial
    for task in tables.tasks.tasks.values() if tables.workflows.size else ():
        if task.flow is not None:
            tables.workflows[task.flow.workflow].made.append(task.serial)
            found = tables.nodes.get((task.flow.workflow, task.flow.node))
            if (
                found is not None
                and found.tasks is not None
                and not is_cleanup_unit(task.flow.unit)
            ):
                found.tasks[task.flow.unit] = task.serial
