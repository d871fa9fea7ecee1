"""The concurrency key and the fairness key of a workflow.

Workflows that share a definition name and a concurrency key form a line, and get their turns in the
order of their starts. A workflow that waits for its turn is RUNNING, but none of its nodes opens.
It keeps its turn until it ends. With ORDERED_BLOCKING, one that has failed or timed out stays in
the line.

A workflow that runs inside another one with the same key would wait for it forever. So it joins a
separate line, which belongs to the outer workflow.

Only the rows of workflows change here, as in `coord.core.workflows.lifecycle.transitions`."""

from __future__ import annotations

from typing import Final

from coord.common.advice import cited
from coord.common.records import NamedTuple
from coord.core.base.context import Context
from coord.core.base.lines import Line
from coord.core.base.refusal import Rejected
from coord.core.base.values import Value
from coord.core.scheduling.needs import Strategy
from coord.core.tasks.computed import CONCURRENCY, FAIRNESS
from coord.core.tasks.queues.turns import MAX_CALLERS, caller_of
from coord.core.workflows.data.computed import values_of_input
from coord.core.workflows.state.history import note
from coord.core.workflows.state.records import (
    TERMINAL,
    EventKind,
    Job,
    JobKind,
    Parts,
    Stored,
    Turn,
    Workflow,
    WorkflowState,
)
from coord.core.workflows.state.tables import FlowTables, LineName

_FAILURES: Final = frozenset({WorkflowState.FAILED, WorkflowState.TIMED_OUT})


class RunKeys(NamedTuple):
    """The keys of a workflow that is about to start."""

    turn: Turn | None = None
    fairness_key: str = ""


def keys_for(
    ctx: Context, tables: FlowTables, stored: Stored, given: Value | Parts, above: int
) -> RunKeys | Rejected:
    """Return the keys of a new workflow, or why its input does not have them. `above`: the serial
    of the workflow or task that waits for it; 0 if none does."""
    parent, keys = tables.workflows.get(above), stored.definition.keys
    inherited = "" if parent is None else parent.fairness_key
    if keys is None:
        return RunKeys(None, inherited)
    values = values_of_input(ctx, keys.computed, given)
    if isinstance(values, Rejected):
        return values
    turn, key = None, values.get(CONCURRENCY)
    if key:
        owner = _above_with_key(tables, stored.definition.name, key, above)
        turn = Turn(key, keys.limit or 1, keys.strategy, owner)
    return RunKeys(turn, values.get(FAIRNESS) or inherited)


def has_computed_keys(stored: Stored) -> bool:
    """Return whether `keys_for` looks inside the input."""
    keys = stored.definition.keys
    return keys is not None and bool(keys.computed)


def _above_with_key(tables: FlowTables, name: str, key: str, serial: int) -> int:
    """Return the nearest workflow, from `serial` upwards, that is in a line of this key; or 0."""
    for _ in range(MAX_CALLERS):
        workflow, task = tables.workflows.get(serial), tables.tasks.tasks.get(serial)
        if workflow is not None:
            has_key = workflow.turn is not None and workflow.turn.key == key
            if has_key and tables.stored(workflow).definition.name == name and is_in_line(workflow):
                return serial
            link = tables.tasks.family.links.get(serial)
            serial = link.parent if link is not None and link.called else workflow.parent[0]
        elif task is not None and task.flow is not None:
            serial = task.flow.workflow
        elif task is not None and (caller := caller_of(tables.tasks, task)) is not None:
            serial = caller.serial
        else:
            break
    return 0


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
    if workflow.turn is None or workflow.turn.is_away:
        return False
    return workflow.state not in TERMINAL or blocks_key(workflow)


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


def suspend_turn(ctx: Context, tables: FlowTables, workflow: Workflow) -> None:
    """Take an orphan at rest, which comes from `edit`, out of its line if a failure would."""
    turn = workflow.turn
    if turn is not None and not turn.is_away and turn.strategy != Strategy.ORDERED_BLOCKING:
        leave_line(ctx, tables, workflow)
        has_begun = turn.has_begun or not turn.waits
        workflow.turn = turn._replace(waits=True, is_away=True, has_begun=has_begun)


def resume_turn(ctx: Context, tables: FlowTables, workflow: Workflow) -> None:
    """Undo `suspend_turn`."""
    if workflow.turn is not None and workflow.turn.is_away:
        workflow.turn = workflow.turn._replace(is_away=False)
        join_line(ctx, tables, workflow)
        if not is_queued(workflow):
            begin_turn(ctx, tables, workflow)


def end_turn(ctx: Context, tables: FlowTables, workflow: Workflow) -> None:
    """Take a workflow that has just ended, and comes from `edit`, out of its line."""
    turn = workflow.turn
    assert turn is not None
    workflow.turn = turn._replace(is_away=False, has_begun=False)
    if not turn.is_away:
        leave_line(ctx, tables, workflow)


def begin_turn(ctx: Context, tables: FlowTables, workflow: Workflow) -> None:
    """Start or continue a workflow, which comes from `edit`, that has become a holder."""
    assert workflow.turn is not None
    has_begun = workflow.turn.has_begun
    workflow.turn = workflow.turn._replace(waits=False, has_begun=False)
    if workflow.state in TERMINAL:
        return
    if has_begun:
        tables.tasks.family.controls.review(workflow.serial)  # its tasks are still orphans
    note(ctx, tables, workflow, EventKind.ADMITTED, detail=workflow.turn.key)
    if workflow.resumes and not has_begun:
        tables.jobs.append(Job(JobKind.CONTINUE, workflow.serial))
    tables.jobs.append(Job(JobKind.START, workflow.serial))
    if workflow.ended or workflow.open:  # an operator has decided about nodes meanwhile
        tables.jobs.append(Job(JobKind.RESUME, workflow.serial))


def key_holder(tables: FlowTables, workflow: Workflow) -> str:
    """Return the ID of the workflow whose concurrency key a queued workflow waits for, or ""."""
    if not (is_queued(workflow) and is_in_line(workflow)):
        return ""
    return tables.workflows[line_of(tables, workflow).oldest_holder()].name[1]


def turn_text(tables: FlowTables, workflow: Workflow) -> str:
    """Return why a workflow waits for its key, or that it blocks the key; otherwise nothing."""
    if workflow.turn is None or not (key_holder(tables, workflow) or blocks_key(workflow)):
        return ""
    key, line = f"concurrency key {workflow.turn.key!r}", line_of(tables, workflow)
    if blocks_key(workflow):
        return f"it blocks {key}, with {len(line.waiting)} waiting: {_remedy(workflow)}"
    holder, ahead = tables.workflows[line.oldest_holder()], line.waiting.rank(workflow.serial)
    state = holder.state.name.lower().replace("_", " ")
    text = f"{key} is held by workflow {holder.name[1]!r} ({state})"
    text += f", and {ahead} more {'is' if ahead == 1 else 'are'} ahead" if ahead else ""
    return f"{text}: {_remedy(holder)}" if blocks_key(holder) else text


def _remedy(blocking: Workflow) -> str:
    name = blocking.name[1]
    return f"resume or fork that run, or skip it with {cited('coord workflow cancel', name)}"
