"""What the tasks of a workflow work on, as a worker receives it and as a user inspects it.

The state machine stores only the parts of an input. It neither reads nor writes JSON, and it stores
no error messages. So inputs, and the payloads of the handlers `on_failure` and `on_exit`, are
composed here whenever a task is claimed or shown."""

from __future__ import annotations

import json
from typing import Final

from coord.common.pointers import MARK, TOO_LARGE_TO_SHOW, pick_of
from coord.common.released_messages import ITEM_DELETED
from coord.core.base.limits import LIMITS
from coord.core.base.values import Read
from coord.core.state import State
from coord.core.tasks.flows import TaskPlace
from coord.core.tasks.records import Task, is_cleanup_unit
from coord.core.tasks.spec import PayloadForm
from coord.core.workflows.data.inputs import as_first_handed_out, input_of_task, results_handed_out
from coord.core.workflows.data.lost_inputs import check_task_input
from coord.core.workflows.data.lost_results import FORK_REPEATS, is_lost, lost_list
from coord.core.workflows.data.results import items_wanted, without_result
from coord.core.workflows.definitions.model import ArgumentKind
from coord.core.workflows.errors import reason_of
from coord.core.workflows.queries.reasons import reason_text
from coord.core.workflows.queries.views import workflow_info
from coord.core.workflows.state.records import (
    FlowNode,
    NodeState,
    Part,
    Parts,
    Why,
    Workflow,
    is_handler,
)
from coord.core.workflows.state.tables import FlowTables, find_workflow, flow_tables
from coord.node.codec.errors import UnreadableValueError
from coord.node.codec.workflows.definitions import put_argument
from coord.pb import workflow_pb2 as pb
from coord.workflow.arguments import field_of, grouped, input_members, joined, json_list

_RESULTS_A_NODE: Final = 8  # to look at a node takes as long as to read so many results
_JSON_BYTES_A_RESULT: Final = 100  # to parse so many bytes takes as long as to read a result


def composed(parts: Parts, read: Read, missing: list[str] | None = None) -> bytes:
    """Return parts as one JSON text. Fields that do not exist are added to `missing`."""
    found = grouped([(part.name, part.in_list, _value(part, read, missing)) for part in parts])
    return joined(
        [(name, one if isinstance(one, bytes) else json_list(one)) for name, one in found]
    )


def _value(part: Part, read: Read, missing: list[str] | None) -> bytes:
    value = part.value
    data = composed(value, read, missing) if isinstance(value, tuple) else read(value)
    if part.field and MARK in data:
        return pick_of(part.field, data)
    found = field_of(data, part.field) if part.field else data
    if found is None and missing is not None and data not in (b"", b"null"):
        missing.append(part.field)
    return found or b"null"


def input_of_workflow(workflow: Workflow, read: Read) -> bytes:
    """Return what a workflow was started with."""
    return composed(workflow.parts, read) if workflow.parts else read(workflow.input)


def _handler_payload(state: State, workflow: Workflow, read: Read) -> bytes:
    """Return how a workflow has ended, as a JSON object."""
    info = workflow_info(state, workflow, bare=True)
    texts = {
        "id": info.id,
        "name": info.name,
        "state": info.state.name.lower(),
        "error": info.error,
    }
    data = input_of_workflow(workflow, read)
    fields = joined([(name, json.dumps(text).encode()) for name, text in texts.items()])
    return b"%b,%b}" % (fields[:-1], pick_of("", data) if MARK in data else input_members(data))


def show_place(place: TaskPlace, message: pb.WorkflowPart) -> None:
    """Say where a task stands in its workflow."""
    message.workflow_id, message.node = place.workflow_id, place.node
    message.iteration, message.compensates = place.iteration, place.compensates
    if place.is_handler:
        message.is_handler = True
    if place.first is not None:
        message.index = place.first


def lost_input_error(state: State, task: Task | None) -> str:
    """Return the error of a task that needs a result that was deleted with its queue, or ""."""
    if task is None or task.flow is None:
        return ""
    tables, (serial, place, unit) = flow_tables(state), task.flow
    if source := lost_list(tables, tables.workflows[serial], place, unit):
        remedy = f"To compute it again, fork the workflow at node {source.of!r}. {FORK_REPEATS}"
        return f"{ITEM_DELETED}. {remedy}"
    refused = check_task_input(tables, task, is_lost)
    return "" if refused is None else reason_text(reason_of(refused))


def check_results(state: State, namespace: str, workflow_id: str, node: str) -> None:
    """Raise `UnreadableValueError` if a result of a node was deleted with its queue."""
    tables = flow_tables(state)
    workflow = find_workflow(tables, namespace, workflow_id)
    place = None if workflow is None else tables.graph(workflow).places.get(node)
    if workflow is not None and place is not None and is_lost(tables, workflow, place):
        raise UnreadableValueError(reason_text((Why.RESULT_DELETED, node)), lost=True)


def part_of(
    state: State, task: Task, message: pb.WorkflowPart, read: Read, node: FlowNode | None = None
) -> tuple[bytes, int]:
    """Write the place of a task and all that it works on to a message. Return its payload, and how
    much work this was, in results that were read: one takes some 2 us."""
    show_place(state.task_tables.flows.place_of(task), message)
    assert task.flow is not None
    tables: FlowTables = state.parts["workflows"]
    workflow = tables.workflows[task.flow.workflow]
    if message.is_handler:
        message.is_value = True
        payload = _handler_payload(state, workflow, read)
        return payload, len(payload) // _JSON_BYTES_A_RESULT
    if not is_cleanup_unit(task.flow.unit):
        message.limits_around.extend([name for name, _ in workflow.limits])
        message.items_wanted = items_wanted(tables, workflow, task.flow.node)
    found = input_of_task(tables, task, state.level, read, node)
    message.items.extend(map(read, found.items))
    graph, work = tables.graph(workflow), 0
    handed_out = results_handed_out(tables, workflow, found.before)
    for (place, count, is_list), results in zip(found.before, handed_out, strict=True):
        given = message.inputs.add(node=graph.nodes[place].name, count=count)
        given.left_out, given.is_list = results is None, is_list
        work += _RESULTS_A_NODE + len(results or ())
        for index, result in results or ():
            given.results.add(index=index, result=None if result is None else read(result))
    for one in found.arguments:
        put_argument(one, message.arguments.add(), read)
    message.is_value, payload, whole = found.is_value, read(found.payload), read(found.of_workflow)
    missing: list[str] = []
    if found.parts and found.arguments:
        whole = composed(found.parts, read, missing)
    elif found.parts:
        payload = composed(found.parts, read, missing)
    if missing:
        message.warnings.append(
            f"the parent workflow passed the field {missing[0]!r}, which does not exist, so this"
            " task gets null in its place. Correct the field's name, or always include the field"
        )
    if child := _child_without_result(tables, workflow, task.flow.node, task.flow.unit):
        message.warnings.append(
            f"child workflow {child!r} has no result, because its output node failed or was"
            " skipped, so this task gets an empty one. Give it an output node that always runs"
        )
    message.workflow_input = whole
    return payload, work


def _child_without_result(tables: FlowTables, workflow: Workflow, place: int, unit: int) -> str:
    """Return an input node of a task whose child workflow completed without a result, or ""."""
    graph = tables.graph(workflow)
    spec = graph.nodes[place]
    names = [one.of for one in spec.input if one.kind == ArgumentKind.NODE]
    if not spec.input and spec.args is None and not unit:
        names = [edge.node for edge in spec.after]
    for name in () if is_cleanup_unit(unit) else names:
        node = tables.nodes.get((workflow.serial, graph.places[name]))
        if node is None or node.state is not NodeState.DONE or any((node.results or ())[:1]):
            continue
        child = tables.workflows.get(node.workflow)
        if child is not None and without_result(tables, child) is not None:
            return name
    return ""


def input_shown(state: State, task: Task, read: Read) -> bytes:
    """Return what a task of a workflow works on. A note stands for what is too large. Empty if it
    has no input, or if that can no longer be reconstructed."""
    return bounded(_task_input(state, task, read))


def bounded(data: bytes) -> bytes:
    """Return an input that was put together from parts, or a note if that exceeds a payload."""
    return data if len(data) <= LIMITS.max_payload_bytes else TOO_LARGE_TO_SHOW


def _task_input(state: State, task: Task, read: Read) -> bytes:
    node = as_first_handed_out(flow_tables(state), task)
    if (node is None and not is_handler(task)) or task.options.payload_form == PayloadForm.NONE:
        return b""
    part = pb.WorkflowPart()
    payload, _ = part_of(state, task, part, read, node)
    return input_in(part, payload)


def input_in(part: pb.WorkflowPart, payload: bytes) -> bytes:
    """Return the input of a task as one text, from what its worker receives."""
    if MARK in payload or MARK in part.SerializeToString():
        return TOO_LARGE_TO_SHOW
    if part.items:
        payload = json_list(part.items)
    given = {one.node: _results(one) for one in part.inputs}
    if not part.arguments:
        return joined([("", one) for one in given.values()]) if given else payload

    def value_of(one: pb.Argument) -> bytes:
        if one.HasField("node"):
            data, field = given[one.node], one.field
        elif one.HasField("input"):
            data, field = part.workflow_input, one.input
        else:
            data, field = payload if one.HasField("item") else one.value, ""
        return (field_of(data, field) if field else data) or b"null"

    found = grouped([(one.name, one.in_list, value_of(one)) for one in part.arguments])
    return joined(
        [(name, one if isinstance(one, bytes) else json_list(one)) for name, one in found]
    )


def _results(given: pb.NodeInput) -> bytes:
    if given.left_out:
        return json.dumps(f"(results of node {given.node}: too large to show)").encode()
    results = [one.result for one in given.results]
    return json_list(results) if given.is_list else b"".join(results)
