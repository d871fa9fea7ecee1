"""Convert a definition message back to plain data in workflow-file form."""

from __future__ import annotations

import base64
from typing import Any, Final

from google.protobuf.internal.enum_type_wrapper import EnumTypeWrapper
from google.protobuf.message import Message

from coord.pb import task_spec_pb2
from coord.pb import workflow_pb2 as pb
from coord.workflow.computed import keys_data, put_computed
from coord.workflow.conditions import condition_data
from coord.workflow.enums import name_of
from coord.workflow.lists import lists_data
from coord.workflow.requirements import text_of
from coord.workflow.strict_json import json_value

_JSON: Final = frozenset({"input_schema", "answer_schema"})
_HANDLERS: Final = ("on_failure", "on_exit")


def definition_data(definition: pb.WorkflowDefinition) -> dict[str, Any]:
    """Return a definition as plain data, which `coord.workflow.compiling` compiles to the same
    definition."""
    found = _fields(definition, without=("nodes", "keys", "keep_children", *_HANDLERS))
    for name in _HANDLERS:
        if definition.HasField(name):
            found[name] = task_data(getattr(definition, name).task)
    if definition.keep_children:
        found["compensate_children"] = False
    found |= keys_data(definition.keys)
    return {**found, "nodes": {node.name: node_data(node) for node in definition.nodes}}


def node_data(node: pb.NodeSpec) -> dict[str, Any]:
    """Return the data of a node, without its name."""
    found = _work(node)
    if node.after:
        found["after"] = [_edge(edge) for edge in node.after]
    if node.join:
        found["join"] = node.join
    if node.HasField("map"):
        found["map"] = {"over": lists_data(node.map), **_fields(node.map, without=("lists",))}
        found.setdefault("after", [])
    if node.HasField("when"):
        found["when"] = condition_data(node.when)
    if node.HasField("loop"):
        until = condition_data(node.loop.until)
        found["loop"] = {"until": until, "max_iterations": node.loop.max_iterations}
    if node.HasField("compensate"):
        found["compensate"] = task_data(node.compensate.task)
    if node.HasField("args"):
        found |= _args(node.args)
    if node.input:
        found["input"] = _arguments(node.input)
    put_computed(found, node.computed)
    return found


def task_data(task: task_spec_pb2.TaskSpec) -> dict[str, Any]:
    """Return the options of a task."""
    found = _fields(task, without=("needs",))
    if task.HasField("needs"):
        found |= _fields(task.needs, without=("requirements", "exclusive"))
        if task.needs.concurrency_limit == 1 and not task.needs.exclusive:
            found.setdefault("concurrency_strategy", "queue")
        if task.needs.requirements:
            found["requires"] = [text_of(one) for one in task.needs.requirements]
    return found


def _work(node: pb.NodeSpec) -> dict[str, Any]:
    kind = node.WhichOneof("does")
    if kind == "task":
        return task_data(node.task.task)
    if kind == "wait" and not node.wait.signals:
        return {"sleep_ms": node.wait.timeout_ms}
    return {} if kind is None else {kind: _fields(getattr(node, kind))}


def _edge(edge: pb.Edge) -> str | dict[str, Any]:
    return edge.node if edge.on == pb.EDGE_KIND_SUCCESS else _fields(edge)


def _args(args: bytes) -> dict[str, Any]:
    """Return an input as it is, or in base64 if it is not JSON."""
    try:
        return {"args": json_value(args)}
    except ValueError:
        return {"args_base64": base64.b64encode(args).decode()}


def _arguments(arguments: Any) -> list[Any] | dict[str, Any]:
    named: dict[str, Any] = {}
    unnamed: list[Any] = []
    for one in arguments:
        if one.in_list and one.name:
            named.setdefault(one.name, []).append(_argument(one))
        elif one.name:
            named[one.name] = _argument(one)
        else:
            unnamed.append(_argument(one))
    return named or ([unnamed] if arguments[0].in_list else unnamed)


def _argument(one: pb.Argument) -> dict[str, Any]:
    kind = one.WhichOneof("is")
    if kind == "value":
        return {"value": json_value(one.value)}
    if kind == "input":
        return {"input": one.input or "*"}
    if kind == "fact_of":
        return {"fact": f"{one.fact_of}.{one.field}"}
    if kind == "item":
        return {"item": one.list_index or True}
    return {"node": one.node, "field": one.field} if one.field else {"node": one.node}


def _fields(message: Message, without: tuple[str, ...] = ()) -> dict[str, Any]:
    """Return the fields of a message that are not at their defaults."""
    found: dict[str, Any] = {}
    for field, value in message.ListFields():
        if field.name in without:
            continue
        if field.name in _JSON:
            found[field.name] = json_value(value)
        elif field.enum_type is not None:
            found[field.name] = name_of(EnumTypeWrapper(field.enum_type), value)
        elif isinstance(value, Message):
            found[field.name] = _fields(value)
        elif field.message_type is not None:  # a map
            found[field.name] = dict(value)
        else:
            found[field.name] = [*value] if _is_list(value) else value
    return found


def _is_list(value: object) -> bool:
    return not isinstance(value, str | bytes | int | bool)
