"""Where the input of a child workflow has a null in the place of a deleted result.

Each place is a dotted path, and "" is the whole input. Only such a path makes a child's map fail,
so a null that an intact task returned never does."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator
from itertools import groupby, islice
from typing import Final

from coord.core.workflows.data.inputs import Input
from coord.core.workflows.data.lost_results import (
    EMPTY,
    IN_WORKFLOW_INPUT,
    has_lost_data,
    is_unit_lost,
)
from coord.core.workflows.data.results import has_list, result_count, results_of, single_result
from coord.core.workflows.definitions.graph import NO_NODE
from coord.core.workflows.definitions.model import Argument, ArgumentKind
from coord.core.workflows.state.records import Workflow
from coord.core.workflows.state.tables import FlowTables

_MAX_PATHS: Final = 64
"""The paths kept per argument. Each child stores them, and one is enough to fail a map."""

_RANGE: Final = "\0"
"""Starts a last step "START:STOP", which stands for adjacent entries of a list. No name has it."""

_MAX_DIGITS: Final = 9  # of an index


def lost_paths(tables: FlowTables, workflow: Workflow, found: Input) -> tuple[str, ...] | None:
    """Return the `Workflow.lost_inputs` of a child that is started with this input."""
    if found.lost == NO_NODE:
        return None
    dotted = {one.name for one in found.arguments if "." in one.name}
    if any(name.startswith(f"{one.name}.") for name in dotted for one in found.arguments):
        return ()  # "a.b" could be an argument, or a field of "a"
    nodes = tables.graph(workflow).nodes
    results = [Argument(ArgumentKind.NODE, of=nodes[one.place].name) for one in found.before]
    if arguments := found.arguments or tuple(results):
        return tuple(
            _joined(path, below)
            for path, one in zip(_paths_of(arguments), arguments, strict=True)
            for below in islice(_lost_in(tables, workflow, one), _MAX_PATHS)
        )
    if found.lost != IN_WORKFLOW_INPUT:
        return ("",) if found.payload in EMPTY else ()
    return () if found.is_value or found.items else workflow.lost_inputs


def is_input_lost(workflow: Workflow, path: str) -> bool:
    """Return whether the value at a path of the input is a deleted result, or a field of one."""
    return "" in _below(workflow.lost_inputs or (), path)


def lost_items(workflow: Workflow, path: str) -> list[range]:
    """Return the indexes of the deleted results in the list at a path of the input."""
    return [found for one in _below(workflow.lost_inputs or (), path) if (found := _indexes(one))]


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
    # A value names a node if it is the incomplete result of a loop's last round.
    return ("",) if one.kind == ArgumentKind.VALUE and one.of and one.value in EMPTY else ()


def _lost_at_node(tables: FlowTables, workflow: Workflow, place: int) -> Iterator[str]:
    """Yield the paths of a node's deleted results. Skip a result that is not empty: it is a
    child's list, and the positions of its deleted entries are not known."""
    if not has_lost_data(tables, workflow, place):
        return
    if not has_list(tables, workflow, place):
        if (single_result(tables, workflow, place) or b"") in EMPTY:
            yield ""
        return
    results = results_of(tables, workflow, place, 0, result_count(tables, workflow, place))
    empty = [unit for unit, (_, result) in enumerate(results) if (result or b"") in EMPTY]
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
