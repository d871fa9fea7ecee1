"""Child workflows: one for a node, one for each item of a map, or one for each round of a loop."""

from __future__ import annotations

from functools import partial
from typing import Final

from coord.core.base.context import Context
from coord.core.base.levels import READERS_FAIL_LEVEL, RESUME_LEVEL
from coord.core.base.names import Name
from coord.core.base.refusal import Rejected, limit_exceeded
from coord.core.base.values import Value, inline_only
from coord.core.blobs.attaching import INPUT, RESULT, pass_on
from coord.core.tasks.orphans import inherit
from coord.core.tasks.sparing import spare_like
from coord.core.workflows.data import legacy
from coord.core.workflows.data.conditions import check_loop
from coord.core.workflows.data.inputs import (
    MAX_INPUT_BYTES,
    Input,
    input_of,
    input_of_unit,
)
from coord.core.workflows.data.lost_inputs import refuse_lost_input
from coord.core.workflows.data.lost_results import loss_of
from coord.core.workflows.data.reading import are_at_hand, plain, too_much_to_read, wait_for_values
from coord.core.workflows.data.results import (
    as_list,
    has_list,
    result_count,
    result_size,
    results_of,
    single_result,
    workflow_result,
    workflow_results,
)
from coord.core.workflows.definitions.model import Argument, ArgumentKind, Child
from coord.core.workflows.errors import definition_not_found, reason_of
from coord.core.workflows.evaluation.outcomes import count_unit, is_loop_done
from coord.core.workflows.lifecycle.extending import holder_of_id
from coord.core.workflows.lifecycle.guards import refuse_depth, refuse_nested
from coord.core.workflows.lifecycle.instances import (
    Start,
    check_workflow_room,
    create_workflow,
    free_name,
)
from coord.core.workflows.lifecycle.keys import has_computed_keys, keys_for
from coord.core.workflows.lifecycle.origins import copy_pin
from coord.core.workflows.lifecycle.transitions import end_node, stop
from coord.core.workflows.state.history import note
from coord.core.workflows.state.holding import keep_outcome, remove_outcome, set_results, values_in
from coord.core.workflows.state.records import (
    GOES_ON,
    EventKind,
    FlowNode,
    Job,
    JobKind,
    Loss,
    NodeState,
    Part,
    Parts,
    Reason,
    Why,
    Workflow,
    WorkflowState,
)
from coord.core.workflows.state.tables import FlowTables

_NO_UNIT: Final = -1
_RESULTS_A_STEP: Final = 10  # of `Context.steps_left`: to read so many takes as long


def start_child(
    ctx: Context,
    tables: FlowTables,
    workflow: Workflow,
    place: int,
    node: FlowNode,
    unit: int = _NO_UNIT,
) -> Rejected | Workflow:
    """Start the workflow that a node waits for, or that of one item of a map; or say why that
    cannot be. Its id is that of this one, a slash, and the name of the node; in a map or a loop,
    the number of the item or of the round follows."""
    does = tables.graph(workflow).nodes[place].does
    assert isinstance(does, Child)
    stored = tables.definitions.get((workflow.name[0], does.digest))
    if stored is None:
        return definition_not_found(does.digest)
    refused = (
        refuse_depth(tables, workflow)
        or refuse_nested(tables, workflow, stored)
        or check_workflow_room(ctx, tables)
        or refuse_lost_input(ctx, tables, workflow, place, node)
    )
    if refused is not None:
        return refused
    found = _input(ctx, tables, workflow, place, node, unit)
    if isinstance(found, Rejected):
        return found
    if not are_at_hand(ctx, _joined_in(tables, workflow, found)):
        return too_much_to_read()
    given, parts = _put_together(ctx, tables, workflow, found)
    ctx.steps_left -= sum([one.in_all for one in found.before]) // _RESULTS_A_STEP
    keys = keys_for(ctx, tables, stored, parts or given, workflow.serial)
    if isinstance(keys, Rejected):
        return keys
    start = Start(_name_of(ctx, tables, workflow, place, unit), given, workflow.started_by)
    start.keys, start.requesters = keys, workflow.requesters
    start.parts, start.retention_ms = parts, workflow.retention_ms
    start.retention_given = workflow.retention_given
    if ctx.level < READERS_FAIL_LEVEL:
        start.lost_inputs = legacy.lost_paths(ctx, tables, workflow, place, node, found)
    start.parent, start.depth = (workflow.serial, place, max(0, unit)), workflow.depth + 1
    start.limits = tuple(sorted({**dict(workflow.limits), **dict(does.limits)}.items()))
    child = create_workflow(ctx, tables, stored, start)
    spare_like(ctx, tables.tasks, child.serial, workflow.serial)
    if not does.abandon:
        inherit(tables.tasks, child.serial, workflow.serial)
    pass_on(tables.tasks.blobs, workflow.serial, child.serial, (given, parts), INPUT)
    return child


def _input(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, node: FlowNode, unit: int
) -> Input | Rejected:
    if unit == _NO_UNIT:
        found = input_of(tables, workflow, place, node, ctx.level)
        limit = ctx.limits.max_payload_bytes
    else:  # many workflows of a map may be started with the same results, and each keeps them
        found, limit = input_of_unit(tables, workflow, place, unit, inline_only), MAX_INPUT_BYTES
    if sum([result_size(tables, workflow, one.place) for one in found.before]) > limit:
        return limit_exceeded("bytes_of_the_input_of_a_workflow", limit)
    return found


def read_by_start(
    ctx: Context,
    tables: FlowTables,
    workflow: Workflow,
    place: int,
    node: FlowNode,
    unit: int = _NO_UNIT,
) -> list[Value]:
    """Return the values that `start_child` looks inside: the lists of results that it joins, and
    the whole input if the child takes its keys from that."""
    does = tables.graph(workflow).nodes[place].does
    assert isinstance(does, Child)
    stored = tables.definitions.get((workflow.name[0], does.digest))
    found = _input(ctx, tables, workflow, place, node, unit)
    if stored is None or isinstance(found, Rejected):
        return []
    if not has_computed_keys(stored):
        return _joined_in(tables, workflow, found)
    values = [found.payload, found.of_workflow, *values_in(found.parts)]
    values += [one.value for one in found.arguments]
    for one in found.before:
        values += _results(tables, workflow, one.place, one.in_all)
    return values


def _joined_in(tables: FlowTables, workflow: Workflow, found: Input) -> list[Value]:
    lists = [one for one in found.before if one.is_list]
    return [value for one in lists for value in _results(tables, workflow, one.place, one.in_all)]


def _results(tables: FlowTables, workflow: Workflow, place: int, count: int) -> list[Value]:
    return [one for _, one in results_of(tables, workflow, place, 0, count) if one is not None]


def _name_of(ctx: Context, tables: FlowTables, workflow: Workflow, place: int, unit: int) -> Name:
    """Return a name that is free, also if somebody has used the one that is expected."""
    namespace, parent = workflow.name
    name = f"{parent}/{tables.graph(workflow).nodes[place].name}"
    if unit != _NO_UNIT:
        name = f"{name}/{unit}"
    elif iteration := tables.nodes[workflow.serial, place].iteration:
        name = f"{name}/{iteration}"
    is_too_long = len(name.encode()) > ctx.limits.max_name_bytes
    if is_too_long or holder_of_id(ctx, tables, namespace, name):
        return free_name(tables, namespace, f"w{workflow.serial}/{place}/{ctx.revision}")
    return (namespace, name)


def _put_together(
    ctx: Context, tables: FlowTables, workflow: Workflow, found: Input
) -> tuple[Value, Parts]:
    """Return what a workflow is started with: as it is, or in parts."""
    if found.arguments:
        return b"", tuple([_part(ctx, tables, workflow, found, one) for one in found.arguments])
    results = [_whole(ctx, tables, workflow, one.place, one.in_all) for one in found.before]
    if len(results) == 1:
        return results[0], ()
    return found.payload, tuple([Part("", one) for one in results]) or found.parts


def _part(
    ctx: Context, tables: FlowTables, workflow: Workflow, found: Input, one: Argument
) -> Part:
    if one.kind == ArgumentKind.INPUT:
        return Part(one.name, workflow.parts or workflow.input, one.of, one.in_list)
    value = one.value
    if one.kind == ArgumentKind.ITEM:
        value = found.payload
    elif one.kind == ArgumentKind.NODE:
        place = tables.graph(workflow).places[one.of]
        count = next(each.in_all for each in found.before if each.place == place)
        value = _whole(ctx, tables, workflow, place, count)
    return Part(one.name, value, one.field, one.in_list)


def _whole(ctx: Context, tables: FlowTables, workflow: Workflow, place: int, count: int) -> Value:
    """Return what came of a node as JSON. A list of results must be at hand."""
    if has_list(tables, workflow, place):
        return as_list(results_of(tables, workflow, place, 0, count), partial(plain, ctx))
    return (single_result(tables, workflow, place) if count else None) or b"null"


def child_ended(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, child: Workflow
) -> None:
    """Take the outcome of a workflow for which an open node waits."""
    node, is_done = (
        tables.nodes.edit((workflow.serial, place)),
        child.state is WorkflowState.COMPLETED,
    )
    if is_done and ctx.refs.count and _takes_outcome(tables, workflow, place, node, child):
        job = Job(JobKind.CHILD_ENDED, workflow.serial, place, child.serial)
        if wait_for_values(ctx, tables, job, _read_by_outcome(ctx, tables, child)):
            return
    if is_done and child.serial in tables.tasks.blobs.owners:
        results = workflow_results(tables, child)
        pass_on(tables.tasks.blobs, child.serial, workflow.serial, results, RESULT)
    if node.tasks is not None:
        unit = child.parent[2]
        if (workflow.serial, place, unit) not in tables.outcomes:
            result = _outcome_of(ctx, tables, child) if is_done else None
            keep_outcome(ctx, tables, workflow, place, unit, result)
            _, is_lost = _lost_output(ctx, tables, child)
            if result is not None and is_lost:
                node.mark_result_lost(unit)
                node.lost_data = True
            node.live -= 1
            if workflow.undoable:
                ctx.next_revision()  # its own place in the order of compensation
            failed = "" if result is not None else child.name[1]
            if failed and not node.goal and ctx.level >= RESUME_LEVEL:
                node.task = child.serial
            count_unit(ctx, tables, workflow, place, node, unit, failed)
    elif node.workflow == child.serial and is_done:
        _child_completed(ctx, tables, workflow, place, node, child)
    elif node.workflow == child.serial:
        is_cancelled = child.state is WorkflowState.CANCELLED
        state = NodeState.CANCELLED if is_cancelled else NodeState.FAILED
        end_node(ctx, tables, workflow, place, state, (int(Why.CHILD), child.name[1]))


def _takes_outcome(
    tables: FlowTables, workflow: Workflow, place: int, node: FlowNode, child: Workflow
) -> bool:
    """Return whether a map or a loop has yet to take the one result of a child."""
    if node.tasks is not None:
        return (workflow.serial, place, child.parent[2]) not in tables.outcomes
    return node.workflow == child.serial and tables.graph(workflow).nodes[place].loop is not None


def _child_completed(
    ctx: Context,
    tables: FlowTables,
    workflow: Workflow,
    place: int,
    node: FlowNode,
    child: Workflow,
) -> None:
    """Give a node the result and the facts of its workflow, or continue its loop."""
    loop = tables.graph(workflow).nodes[place].loop
    if workflow.began_at_level_8 or loop is not None:
        output = tables.nodes.get((child.serial, tables.graph(child).output))
        node.facts = () if output is None else output.facts
    if loop is not None:
        node.committed = ctx.next_revision()
        failure = check_loop(ctx, tables, workflow, place, node, loop)
        if failure or (workflow.state in GOES_ON and not is_loop_done(tables, workflow, loop)):
            if failure is None and node.iteration >= loop.max_iterations:
                failure = (int(Why.LOOP), str(loop.max_iterations))
            _round_ended(ctx, tables, workflow, place, node, child, failure)
            return
    results, loss = workflow_results(tables, child), _lost_output(ctx, tables, child)
    set_results(ctx, tables, workflow, node, results, loss)
    node.is_list = workflow_result(tables, child) is None
    end_node(ctx, tables, workflow, place, NodeState.DONE)


def _lost_output(ctx: Context, tables: FlowTables, child: Workflow) -> Loss:
    """Return which of a workflow's results were deleted with their queue."""
    output = tables.graph(child).output
    if ctx.level < READERS_FAIL_LEVEL:
        return legacy.loss_of(ctx, tables, child, output)
    return loss_of(tables, child, output)


def _round_ended(
    ctx: Context,
    tables: FlowTables,
    workflow: Workflow,
    place: int,
    node: FlowNode,
    child: Workflow,
    failure: Reason | None,
) -> None:
    """Keep the result of a round after which its loop continues, or ends with `failure`. The next
    round gets it, and so does a compensation."""
    result, key = _outcome_of(ctx, tables, child), (workflow.serial, place, 0)
    if result is None:
        refused = limit_exceeded("bytes_of_the_input_of_a_workflow", ctx.limits.max_payload_bytes)
        end_node(ctx, tables, workflow, place, NodeState.FAILED, reason_of(refused))
        return
    if key in tables.outcomes:
        remove_outcome(ctx, tables, workflow, place, 0)
    keep_outcome(ctx, tables, workflow, place, 0, result)
    _, node.lost_data = _lost_output(ctx, tables, child)
    if failure is not None:
        end_node(ctx, tables, workflow, place, NodeState.FAILED, failure)
        return
    node.workflow = 0
    note(ctx, tables, workflow, EventKind.REPEATED, place)
    tables.jobs.append(Job(JobKind.REPEAT, workflow.serial, place))


def _read_by_outcome(ctx: Context, tables: FlowTables, child: Workflow) -> list[Value]:
    """Return the results that `_outcome_of` joins."""
    output = tables.graph(child).output
    if workflow_result(tables, child) is not None:
        return []
    if result_size(tables, child, output) > ctx.limits.max_payload_bytes:
        return []
    return _results(tables, child, output, result_count(tables, child, output))


def _outcome_of(ctx: Context, tables: FlowTables, child: Workflow) -> Value | None:
    """Return the one result that a workflow gives to a map. A list of results becomes JSON; None if
    that is too large."""
    result = workflow_result(tables, child)
    if result is not None:
        return result
    output = tables.graph(child).output
    if result_size(tables, child, output) > ctx.limits.max_payload_bytes:
        return None
    return _whole(ctx, tables, child, output, result_count(tables, child, output))


def stop_child(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, child: Workflow
) -> None:
    """Cancel a workflow that a node waits for, with what is left of the grace. If the node says so,
    it goes on alone when the whole of `workflow` is stopped."""
    does = tables.graph(workflow).nodes[place].does
    assert isinstance(does, Child)
    child = tables.workflows.edit(child.serial)
    if not does.abandon or workflow.state in GOES_ON:
        grace_ms = max(0, workflow.revoked_ms - ctx.now_ms) if workflow.revoked_ms else 0
        why = (int(Why.PARENT), workflow.name[1])
        stop(ctx, tables, child, WorkflowState.CANCELLED, why, grace_ms)
        return
    child.abandoned = True
    copy_pin(tables, workflow, child)
    node = tables.nodes.edit((workflow.serial, place))
    if node.tasks is not None:
        unit = child.parent[2]
        keep_outcome(ctx, tables, workflow, place, unit, None)
        node.live -= 1
        count_unit(ctx, tables, workflow, place, node, unit, child.name[1])
