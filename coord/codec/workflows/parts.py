"""The place of a task in its workflow, and what it works on, as its worker is told."""

from __future__ import annotations

from typing import Final

from coord.codec.workflows.ends import end_payload
from coord.codec.workflows.inputs import composed
from coord.codec.workflows.nodes import put_argument
from coord.core.state import State
from coord.core.tasks.flows import TaskPlace
from coord.core.tasks.records import Task
from coord.core.workflows.inputs import input_of_task, results_handed_out
from coord.core.workflows.items import items_wanted
from coord.core.workflows.records import FlowNode
from coord.core.workflows.tables import FlowTables
from coord.pb import workflow_pb2 as pb

_RESULTS_A_NODE: Final = 8  # to look at a node takes as long as to read so many results
_JSON_BYTES_A_RESULT: Final = 100  # to parse so many bytes takes as long as to read a result


def show_place(place: TaskPlace, message: pb.WorkflowPart) -> None:
    """Say where a task stands in its workflow."""
    message.workflow_id, message.node = place.workflow_id, place.node
    message.iteration, message.compensates = place.iteration, place.compensates
    if place.is_handler:
        message.is_handler = True
    if place.first is not None:
        message.index = place.first


def part_of(
    state: State, task: Task, message: pb.WorkflowPart, node: FlowNode | None = None
) -> tuple[bytes, int]:
    """Write the place of a task and all that it works on to a message. Return its payload, and how
    much work this was, in results that were read: one takes some 2 us."""
    show_place(state.task_tables.flows.place_of(task), message)
    assert task.flow is not None
    tables: FlowTables = state.parts["workflows"]
    workflow = tables.workflows[task.flow.workflow]
    if message.is_handler:
        message.is_value = True
        payload = end_payload(state, workflow)
        return payload, len(payload) // _JSON_BYTES_A_RESULT
    if task.flow.unit >= 0:
        message.limits_around.extend([name for name, _ in workflow.limits])
        message.items_wanted = items_wanted(tables, workflow, task.flow.node)
    found = input_of_task(tables, task, state.level, node)
    message.items.extend(found.items)
    graph, work = tables.graph(workflow), 0
    handed_out = results_handed_out(tables, workflow, found.before)
    for (place, count, is_list), results in zip(found.before, handed_out, strict=True):
        given = message.inputs.add(node=graph.nodes[place].name, count=count)
        given.left_out, given.is_list = results is None, is_list
        work += _RESULTS_A_NODE + len(results or ())
        for index, result in results or ():
            given.results.add(index=index, result=result)
    for one in found.arguments:
        put_argument(one, message.arguments.add())
    message.is_value, payload, whole = found.is_value, found.payload, found.of_workflow
    if found.parts and found.arguments:
        whole = composed(found.parts)
    elif found.parts:
        payload = composed(found.parts)
    message.workflow_input = whole
    return payload, work
