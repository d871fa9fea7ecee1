"""The input of a workflow's task as one JSON text, for people who inspect the task."""

from __future__ import annotations

import json

from coord.codec.workflows.parts import part_of
from coord.core.base.limits import LIMITS
from coord.core.state import State
from coord.core.tasks.records import Task
from coord.core.tasks.spec import PayloadForm
from coord.core.workflows.cleanup import is_handler
from coord.core.workflows.inputs import as_first_handed_out
from coord.core.workflows.queries import flow_tables
from coord.pb import workflow_pb2 as pb
from coord.workflow.arguments import field_of, grouped, joined, json_list


def input_shown(state: State, task: Task) -> bytes:
    """Return what a task of a workflow works on. A note stands for what is too large. Empty if it
    has no input, or if that can no longer be reconstructed."""
    return bounded(_composed(state, task))


def bounded(data: bytes) -> bytes:
    """Return an input that was put together from parts, or a note if that exceeds a payload."""
    return data if len(data) <= LIMITS.max_payload_bytes else b'"(too large to show)"'


def _composed(state: State, task: Task) -> bytes:
    node = as_first_handed_out(flow_tables(state), task)
    if (node is None and not is_handler(task)) or task.options.payload_form == PayloadForm.NONE:
        return b""
    part = pb.WorkflowPart()
    payload, _ = part_of(state, task, part, node)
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
