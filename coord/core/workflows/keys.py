"""The concurrency key and the fairness key of a whole workflow, from its start on.

The strategies are those of tasks (`coord.core.tasks.creation`), and workflows always get their
turns in the order of their starts. A workflow that runs inside another one with the same key would
wait for it forever. So it joins a separate line, which belongs to that workflow."""

from __future__ import annotations

from itertools import chain, islice
from typing import Final, NamedTuple

from coord.core.base.context import Context
from coord.core.base.refusal import Rejected
from coord.core.scheduling.needs import Strategy
from coord.core.tasks.queues.turns import MAX_CALLERS, caller_of
from coord.core.workflows.computed import CONCURRENCY, FAIRNESS, values_of_input
from coord.core.workflows.records import Parts, Stored, Turn, Why, Workflow
from coord.core.workflows.states import GOES_ON, WorkflowState
from coord.core.workflows.tables import FlowTables
from coord.core.workflows.transitions import arm, stop
from coord.core.workflows.turns import (
    begin_turn,
    blocks_key,
    is_in_line,
    is_queued,
    join_line,
    leave_line,
    line_name,
    line_of,
)

_GRACE_MS: Final = 10_000  # of a workflow that makes way, as for any cancel
_LOOKED_AT: Final = 64  # members of a line, when a strategy is applied


class RunKeys(NamedTuple):
    """The keys of a workflow that is about to start."""

    turn: Turn | None = None
    fairness_key: str = ""


def keys_for(
    ctx: Context, tables: FlowTables, stored: Stored, given: bytes | Parts, above: int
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


def enter_by_strategy(ctx: Context, tables: FlowTables, workflow: Workflow) -> None:
    """Put a new workflow in its line. Cancel those that make way for it, or the new one."""
    turn, line = workflow.turn, line_of(tables, workflow)
    assert turn is not None
    strategy, leaving = turn.strategy, []
    is_in_use = len(line.holders) + len(line.waiting) >= turn.limit
    why = (int(Why.MADE_WAY), workflow.name[1])
    if strategy == Strategy.REPLACE:
        leaving = list(islice(line.waiting, _LOOKED_AT))
    elif strategy == Strategy.CANCEL_NEWEST and is_in_use:
        leaving = [workflow.serial]
        why = (int(Why.KEY_IN_USE), tables.workflows[line.holders.first()].name[1])
    elif strategy == Strategy.CANCEL_OLDEST and is_in_use:
        oldest = list(islice(chain(line.holders, line.waiting), _LOOKED_AT))
        live = [serial for serial in oldest if tables.workflows[serial].state in GOES_ON]
        stopping = len(oldest) - len(live)  # their turns are about to be free
        leaving = live[: len(line.holders) + len(line.waiting) - stopping >= turn.limit]
    join_line(ctx, tables, workflow)
    for serial in leaving:
        ctx.steps_left -= 1
        stop(ctx, tables, tables.workflows.edit(serial), WorkflowState.CANCELLED, why, _GRACE_MS)


def release_key(ctx: Context, tables: FlowTables, workflow: Workflow) -> None:
    """Let the line continue that a failed workflow blocks. `workflow` comes from `edit`."""
    assert workflow.turn is not None
    workflow.turn = workflow.turn._replace(strategy=int(Strategy.ORDERED))
    leave_line(ctx, tables, workflow)
    workflow.ended_ms = ctx.now_ms  # its retention begins now
    workflow.mod_revision = ctx.next_revision()
    arm(ctx, workflow)


def take_over_key(ctx: Context, tables: FlowTables, source: Workflow, fork: Workflow) -> None:
    """Give a new fork the turn of a source that blocks its key, so that it runs before the newer
    workflows that the source has kept waiting. `fork` comes from `edit`."""
    if not blocks_key(source) or fork.turn is None or fork.state not in GOES_ON:
        return
    name = line_name(tables, source)
    if name != line_name(tables, fork) or source.serial not in tables.lines.get(name).holders:
        return
    if is_queued(fork):
        tables.lines.remove(name, fork.serial)
        tables.lines.add(name, fork.serial, waits=False)
        begin_turn(ctx, tables, fork)
    release_key(ctx, tables, tables.workflows.edit(source.serial))
