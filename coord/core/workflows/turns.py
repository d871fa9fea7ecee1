"""The lines of workflows that share a definition name and a concurrency key.

A workflow that waits for its turn is RUNNING, but none of its nodes opens. A workflow keeps its
turn until it ends. With ORDERED_BLOCKING, one that has failed or timed out stays in the line.

Only rows of workflows change here, as in `coord.core.workflows.transitions`."""

from __future__ import annotations

from typing import Final

from coord.core.base.context import Context
from coord.core.base.lines import Line
from coord.core.scheduling.needs import Strategy
from coord.core.workflows.history import note
from coord.core.workflows.jobs import JobKind
from coord.core.workflows.records import EventKind, Job, Workflow
from coord.core.workflows.states import TERMINAL, WorkflowState
from coord.core.workflows.tables import FlowTables, LineName

_FAILURES: Final = frozenset({WorkflowState.FAILED, WorkflowState.TIMED_OUT})


def is_queued(workflow: Workflow) -> bool:
    """Return whether a workflow waits for its turn."""
    return workflow.turn is not None and workflow.turn.waits and workflow.state not in TERMINAL


def blocks_key(workflow: Workflow) -> bool:
    """Return whether a workflow has ended and is still in the line of its key."""
    turn = workflow.turn
    is_blocking = turn is not None and turn.strategy == Strategy.ORDERED_BLOCKING
    return is_blocking and workflow.state in _FAILURES


def is_in_line(workflow: Workflow) -> bool:
    """Return whether a workflow has a turn or waits for one."""
    return workflow.turn is not None and (workflow.state not in TERMINAL or blocks_key(workflow))


def line_name(tables: FlowTables, workflow: Workflow) -> LineName:
    """Return the name of the line of a workflow that has a concurrency key."""
    assert workflow.turn is not None
    name = tables.stored(workflow).definition.name
    return (workflow.name[0], name, workflow.turn.key, workflow.turn.owner)


def line_of(tables: FlowTables, workflow: Workflow) -> Line:
    """Return that line, for reading."""
    return tables.lines.get(line_name(tables, workflow))


def join_line(ctx: Context, tables: FlowTables, workflow: Workflow) -> None:
    """Add a workflow, which comes from `edit`, to its line."""
    turn = workflow.turn
    assert turn is not None
    waits = not line_of(tables, workflow).has_room(turn.limit)
    workflow.turn = turn._replace(waits=waits)
    tables.lines.add(line_name(tables, workflow), workflow.serial, waits=waits)
    if waits:
        note(ctx, tables, workflow, EventKind.QUEUED, detail=turn.key)


def leave_line(ctx: Context, tables: FlowTables, workflow: Workflow) -> None:
    """Remove a workflow from its line, and pass its turn on."""

    def limit_of(serial: int) -> int:
        turn = tables.workflows[serial].turn
        assert turn is not None
        return turn.limit

    name = line_name(tables, workflow)
    tables.lines.remove(name, workflow.serial)
    for serial in tables.lines.admit(name, limit_of):
        begin_turn(ctx, tables, tables.workflows.edit(serial))


def begin_turn(ctx: Context, tables: FlowTables, workflow: Workflow) -> None:
    """Start or continue a workflow, which comes from `edit`, that has become a holder."""
    assert workflow.turn is not None
    workflow.turn = workflow.turn._replace(waits=False)
    if workflow.state in TERMINAL:
        return
    note(ctx, tables, workflow, EventKind.ADMITTED, detail=workflow.turn.key)
    if workflow.resumes:
        tables.jobs.append(Job(JobKind.CONTINUE, workflow.serial))
    tables.jobs.append(Job(JobKind.START, workflow.serial))
    if workflow.ended or workflow.open:  # an operator has decided about nodes meanwhile
        tables.jobs.append(Job(JobKind.RESUME, workflow.serial))


def turn_text(tables: FlowTables, workflow: Workflow) -> str:
    """Return why a workflow waits for its key, or that it blocks the key; otherwise nothing."""
    if workflow.turn is None or not (is_queued(workflow) or blocks_key(workflow)):
        return ""
    key, line = f"concurrency key {workflow.turn.key!a}", line_of(tables, workflow)
    if blocks_key(workflow):
        return f"it blocks {key}, with {len(line.waiting)} waiting: {_remedy(workflow)}"
    holder, ahead = tables.workflows[line.holders.first()], line.waiting.rank(workflow.serial)
    state = holder.state.name.lower().replace("_", " ")
    text = f"{key} is held by workflow {holder.name[1]!a} ({state})"
    text += f", and {ahead} more {'is' if ahead == 1 else 'are'} ahead" if ahead else ""
    return f"{text}: {_remedy(holder)}" if blocks_key(holder) else text


def _remedy(blocking: Workflow) -> str:
    name = blocking.name[1]
    return f"resume or fork that run, or skip it with `coord workflow cancel {name}`"
