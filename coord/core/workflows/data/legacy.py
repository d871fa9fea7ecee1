"""Reads stored data: lost results in the logs and states of feature level 10.

Level 10 tolerates a lost result that was empty anyway, so it records which ones held data. It also
starts a child workflow with nulls in place of lost results, and stores their dotted paths, where ""
is the whole input. Only such a path makes the child's map fail."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator
from enum import Enum, auto
from itertools import groupby, islice
from typing import Final

from coord.core.base.context import Context
from coord.core.base.levels import EXACT_RESTORE_LEVEL
from coord.core.tasks.records import Task
from coord.core.tasks.states import COMPLETED
from coord.core.workflows.data.inputs import Input
from coord.core.workflows.data.lost_results import (
    are_tasks_deleted,
    is_unit_lost,
    last_added,
)
from coord.core.workflows.data.results import (
    has_list,
    result_count,
    result_of_task,
    results_of,
    rows_between,
    single_result,
    source_of,
)
from coord.core.workflows.definitions.graph import NO_NODE
from coord.core.workflows.definitions.model import Argument, ArgumentKind, ListKind, MapList
from coord.core.workflows.state.records import NO_LOSS, FlowNode, Loss, NodeState, Workflow
from coord.core.workflows.state.tables import FlowTables

_EMPTY: Final = (b"", b"null")
_PATHS_A_STEP: Final = 100  # of `Context.steps_left`

_MAX_PATHS: Final = 64
"""The paths kept per argument. Each child stores them, and one is enough to fail a map."""

_RANGE: Final = "\0"
"""Starts a last step "START:STOP", which stands for adjacent entries of a list. No name has it."""

_MAX_DIGITS: Final = 9  # of an index


class _Origin(Enum):
    """Where the input of a child workflow has lost a result."""

    NODE = auto()
    WORKFLOW_INPUT = auto()


def record_deletion(tables: FlowTables, workflow: Workflow, task: Task) -> None:
    """Like `lost_results.record_deletion`, and record whether the result held data."""
    assert task.flow is not None
    serial, place, unit = task.flow
    node, graph = tables.nodes.get((serial, place)), tables.graph(workflow)
    loses_result = task.state is COMPLETED and tables.tasks.queues[task.queue].deleting
    if node is not None and node.tasks is not None:
        node = tables.nodes.edit((serial, place))
        node.mark_lost(unit)
        if loses_result and node.results is None:
            is_replaced = last_added(tables, workflow, place, unit) != NO_NODE
            _mark(node, unit, task.result not in _EMPTY and not is_replaced)
            check_added_result(tables, workflow, place, unit)
        return
    if node is not None and node.task == task.serial:
        tables.nodes.edit((serial, place)).lost_data = task.result not in _EMPTY
    if loses_result:
        while place != NO_NODE and place not in graph.units:
            place = graph.parents[place]
        if place != NO_NODE:
            check_added_result(tables, workflow, graph.parents[place], graph.units[place])


def check_added_result(tables: FlowTables, workflow: Workflow, place: int, unit: int) -> None:
    """Like `lost_results.check_added_result`, and record whether the result held data."""
    tail, key = last_added(tables, workflow, place, unit), (workflow.serial, place)
    if tail == NO_NODE or tables.nodes[key].results is not None:
        return
    last = tables.nodes.get((workflow.serial, source_of(tables, workflow, tail)))
    is_recorded = last is not None and last.state is NodeState.DONE and bool(last.lost_results)
    if is_recorded or are_tasks_deleted(tables, workflow, tail):
        _mark(tables.nodes.edit(key), unit, has_lost_data(tables, workflow, tail))
    elif tables.nodes[key].has_lost_result(unit):  # the map reaches it only through that task
        had_data = (single_result(tables, workflow, tail) or b"") not in _EMPTY
        _mark(tables.nodes.edit(key), unit, had_data)


def _mark(node: FlowNode, unit: int, had_data: bool) -> None:
    node.mark_result_lost(unit)
    node.lost_data |= had_data


def has_lost_data(tables: FlowTables, workflow: Workflow, place: int) -> bool:
    """Return whether a node is known to lack a result that was not empty. An empty one reads the
    same without its task."""
    node = tables.nodes.get((workflow.serial, source_of(tables, workflow, place)))
    if node is None or not node.lost_data:
        return False
    return bool(node.lost_results) or are_tasks_deleted(tables, workflow, place)


def loss_of(ctx: Context, tables: FlowTables, workflow: Workflow, place: int) -> Loss:
    """Return what a copy of a node's results lacks. A single result counts only if it is known
    to have held data, whereas a list loses an entry in any case."""
    node = tables.nodes.get((workflow.serial, source_of(tables, workflow, place)))
    if node is None or ctx.level < EXACT_RESTORE_LEVEL:
        return NO_LOSS
    had_data = has_lost_data(tables, workflow, place)
    return node.lost_results or (b"\1" if had_data else b""), had_data


def lost_paths(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, node: FlowNode, found: Input
) -> tuple[str, ...] | None:
    """Return the `Workflow.lost_inputs` of a child that a node starts with this input."""
    ctx.steps_left -= len(workflow.lost_inputs or ()) * len(found.arguments) // _PATHS_A_STEP
    origin = _origin_of_loss(tables, workflow, place, node, found)
    if origin is None:
        return None
    dotted = {one.name for one in found.arguments if "." in one.name}
    if any(name.startswith(f"{one.name}.") for name in dotted for one in found.arguments):
        return ()  # "a.b" could be an argument, or a field of "a"
    nodes = tables.graph(workflow).nodes
    results = [Argument(ArgumentKind.NODE, of=nodes[one.place].name) for one in found.before]
    if arguments := found.arguments or tuple(results):
        inner = [_lost_in(tables, workflow, one) for one in arguments]
        if node.iteration > 1 and node.lost_data and arguments[0].value in _EMPTY:
            inner[0] = ("",)  # the result of the loop's last round
        return tuple(
            _joined(path, below)
            for path, paths in zip(_paths_of(arguments), inner, strict=True)
            for below in islice(paths, _MAX_PATHS)
        )
    if origin is _Origin.NODE:
        return ("",) if found.payload in _EMPTY else ()
    return () if found.is_value or found.items else workflow.lost_inputs


def _origin_of_loss(
    tables: FlowTables, workflow: Workflow, place: int, node: FlowNode, found: Input
) -> _Origin | None:
    graph = tables.graph(workflow)
    spec, parent = graph.nodes[place], graph.parents[place]
    arguments, places = found.arguments, [one.place for one in found.before]
    reads_item = spec.map is not None and bool(arguments or not places)
    reads_input = False
    if node.iteration > 1:
        if node.lost_data:
            return _Origin.NODE
    elif spec.map is None and (spec.args is not None or spec.name in dict(workflow.inputs)):
        return None
    elif not arguments and not places:  # the input is one value
        if spec.input:
            arguments = spec.input
            reads_item = reads_item and arguments[0].kind == ArgumentKind.ITEM
            if arguments[0].kind == ArgumentKind.NODE:
                places = [graph.places[arguments[0].of]]
        elif spec.map is None and spec.after:
            places = [graph.places[spec.after[0].node]]
        elif spec.map is None and parent != NO_NODE:
            adder, unit = tables.nodes[workflow.serial, parent], graph.units.get(place, NO_NODE)
            serial = adder.task if unit == NO_NODE or adder.tasks is None else adder.tasks[unit]
            is_missing = result_of_task(tables, serial) is None
            return _Origin.NODE if is_missing and adder.lost_data else None
        else:
            reads_input = spec.map is None
    if any(has_lost_data(tables, workflow, one) for one in places):
        return _Origin.NODE
    if reads_item and spec.map is not None:
        reads_input = any(one.kind == ListKind.INPUT for one in spec.map.lists)
    reads_input = reads_input or any(one.kind == ArgumentKind.INPUT for one in arguments)
    return _Origin.WORKFLOW_INPUT if reads_input and workflow.lost_inputs is not None else None


def is_input_lost(workflow: Workflow, path: str) -> bool:
    """Return whether the value at a path of the input is a deleted result, or a field of one."""
    return "" in _below(workflow.lost_inputs or (), path)


def first_lost_item(
    tables: FlowTables, workflow: Workflow, place: int, source: MapList
) -> int | None:
    """Return the index of a deleted item in a list from the input, unless the map skips that index
    because another list has no item there."""
    if source.kind != ListKind.INPUT:
        return None
    for lost in filter(None, map(_indexes, _below(workflow.lost_inputs or (), source.field))):
        rows = rows_between(tables, workflow, place, lost.start, lost.stop)
        for index, row in enumerate(rows, lost.start):
            if row:
                return index
    return None


def _paths_of(arguments: tuple[Argument, ...]) -> list[str]:
    """Return the path of each argument in the input that they make up."""
    keys = [one.name if one.name or one.in_list else at for at, one in enumerate(arguments)]
    groups, seen = list(dict.fromkeys(keys)), Counter[str | int]()
    paths = []
    for key, one in zip(keys, arguments, strict=True):
        path = one.name or (str(groups.index(key)) if len(groups) > 1 else "")
        paths.append(_joined(path, str(seen[key])) if one.in_list else path)
        seen[key] += 1
    return paths


def _lost_in(tables: FlowTables, workflow: Workflow, one: Argument) -> Iterable[str]:
    """Return the paths of the deleted results within an argument."""
    if one.kind == ArgumentKind.NODE:
        place = tables.graph(workflow).places[one.of]
        return _below(_lost_at_node(tables, workflow, place), one.field)
    if one.kind == ArgumentKind.INPUT:
        return _below(workflow.lost_inputs or (), one.of)
    return ()


def _lost_at_node(tables: FlowTables, workflow: Workflow, place: int) -> Iterator[str]:
    """Yield the paths of a node's deleted results. Skip a result that is not empty: it is a
    child's list, and the positions of its deleted entries are not known."""
    if not has_lost_data(tables, workflow, place):
        return
    if not has_list(tables, workflow, place):
        if (single_result(tables, workflow, place) or b"") in _EMPTY:
            yield ""
        return
    results = results_of(tables, workflow, place, 0, result_count(tables, workflow, place))
    empty = [unit for unit, (_, result) in enumerate(results) if (result or b"") in _EMPTY]
    lost = [unit for unit in empty if is_unit_lost(tables, workflow, place, unit)]
    for _, adjacent in groupby(enumerate(lost), lambda pair: pair[1] - pair[0]):
        units = [unit for _, unit in adjacent]
        yield f"{_RANGE}{units[0]}:{units[-1] + 1}"


def _below(paths: Iterable[str], field: str) -> Iterator[str]:
    """Yield the paths relative to a field. A field is lost with the value that holds it."""
    prefix = f"{field}."
    for path in paths:
        if not path or _is_in_range(prefix, path) or prefix.startswith(f"{path}."):
            yield ""
        elif not field:
            yield path
        elif path.startswith(prefix):
            yield path[len(prefix) :]


def _is_in_range(prefix: str, path: str) -> bool:
    """Return whether the path ends with a range, and the prefix is within one of its entries."""
    start = path.find(_RANGE)
    if start < 0 or not prefix.startswith(path[:start]):
        return False
    step = prefix[start : start + _MAX_DIGITS + 1].partition(".")[0]
    return _is_index(step) and int(step) in _indexes(path[start:])


def _is_index(step: str) -> bool:
    return len(step) <= _MAX_DIGITS and step.isdecimal() and str(int(step)) == step


def _indexes(step: str) -> range:
    """Return the entries of a list that a step stands for. A name stands for none."""
    if step.startswith(_RANGE):
        return range(*map(int, step[1:].split(":")))
    return range(int(step), int(step) + 1) if _is_index(step) else range(0)


def _joined(path: str, below: str) -> str:
    return f"{path}.{below}" if path and below else path or below
