"""The lists that a map works on, as they are written in files.

over: plan                          the items of a node
over: {node: plan, field: urls}     a list in its result
over: {input: urls}                 a list in the workflow's input
over: {value: [1, 2, 3]}            a literal
over: {flatten: split}              the items of all tasks of another map
over: [plan, {input: urls}]         several lists side by side
"""

from __future__ import annotations

from typing import Any, Final

from coord.pb import workflow_pb2 as pb
from coord.workflow.forms import MAX_ITEMS, ListForm
from coord.workflow.problems import Path, Problem, shown
from coord.workflow.strict_json import json_bytes, json_value
from coord.workflow.validating import filled

MAX_LISTS: Final = 8
_WHOLE_INPUT: Final = "*"
_KINDS_OF_NODES: Final = ("items_of", "node", "flatten")


def read_lists(found: pb.MapSpec, data: Any, path: Path, problems: list[Problem]) -> None:
    """Write the lists that `over` describes to a map. Add what is wrong with them to `problems`."""
    several = data if isinstance(data, list) else [data]
    if not 1 <= len(several) <= MAX_LISTS:
        text = f"a map needs 1 to {MAX_LISTS} lists, not {len(several)}"
        problems.append(Problem(f"{text}; write a literal list as {{value: [1, 2]}}", path))
        found.lists.add()  # so that no further problem follows from this one
        return
    for number, one in enumerate(several):
        place = (*path, number) if isinstance(data, list) else path
        found.lists.append(_list_of(one, place, problems))
    if len(found.lists) == 1 and found.lists[0].HasField("items_of"):
        found.over = found.lists.pop().items_of


def lists_in(spec: pb.MapSpec) -> list[pb.MapList]:
    """Return the lists of a map, in either of its two forms."""
    return [*spec.lists] or [pb.MapList(items_of=spec.over)]


def node_of(one: pb.MapList) -> str | None:
    """Return the node that a list comes from, if it comes from one."""
    kind = one.WhichOneof("is")
    return str(getattr(one, kind)) if kind is not None and kind in _KINDS_OF_NODES else None


def nodes_mapped(spec: pb.MapSpec) -> list[str]:
    """Return the nodes that the lists of a map come from, each once."""
    names = [node_of(one) for one in lists_in(spec)]
    return [name for name in dict.fromkeys(names) if name]


def lists_data(spec: pb.MapSpec) -> Any:
    """Return `over` as it is written in a file."""
    found = [_list_data(one) for one in lists_in(spec)]
    return found[0] if len(found) == 1 else found


def _list_of(data: Any, path: Path, problems: list[Problem]) -> pb.MapList:
    if isinstance(data, str):
        return pb.MapList(items_of=data)
    before = len(problems)
    form = filled(ListForm, data, path, problems) if isinstance(data, dict) else None
    if len(problems) > before:
        return pb.MapList()
    kinds = [] if form is None else [*form.model_dump(exclude={"field"}, exclude_none=True)]
    if form is None or len(kinds) != 1 or (form.field and not form.node):
        text = (
            "a map needs a node name, or one of {node: plan, field: urls}, {input: urls}, {value: "
            f"[1, 2]}} and {{flatten: split}}, not {shown(data)}"
        )
        problems.append(Problem(text, path))
        return pb.MapList()
    if form.value is not None:
        return _literal(form.value, (*path, "value"), problems)
    if form.input is not None:
        return pb.MapList(input="" if form.input == _WHOLE_INPUT else form.input)
    if form.flatten is not None:
        return pb.MapList(flatten=form.flatten)
    return pb.MapList(node=form.node, field=form.field)


def _literal(values: list[Any], path: Path, problems: list[Problem]) -> pb.MapList:
    if len(values) > MAX_ITEMS:
        text = (
            f"a map can have at most {MAX_ITEMS} items, not {len(values)}: use fewer, larger items"
        )
        problems.append(Problem(text, path))
    try:
        return pb.MapList(value=json_bytes(values))
    except (TypeError, ValueError, RecursionError) as error:
        problems.append(Problem(f"invalid JSON: {error}", path))
        return pb.MapList()


def _list_data(one: pb.MapList) -> Any:
    kind = one.WhichOneof("is")
    if kind == "value":
        return {"value": json_value(one.value)}
    if kind == "input":
        return {"input": one.input or _WHOLE_INPUT}
    if kind == "flatten":
        return {"flatten": one.flatten}
    if kind == "node":
        return {"node": one.node, "field": one.field} if one.field else {"node": one.node}
    return one.items_of
