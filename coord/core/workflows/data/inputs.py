"""What nodes work on.

Nothing is copied: a task refers to the results that it needs, and whoever is handed the task gets
them with it. Without `args`, the input of a node is

- the results of the nodes that it comes after, in their order and each node once. If its join does
  not need all of them, those that end after it has opened count as if they had no result;
- for a node that comes after nothing, the input of the workflow;
- for a node that a task has added, and that comes after nothing, the result of that task;
- for a map, its item;
- for a loop, from the second time on, its own last result in the place of the first of these parts;
- for a task that compensates, the result that it is to undo.

With `input`, it is what that names, and the worker puts it together."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import Final

from coord.common.records import NamedTuple
from coord.core.base.levels import LOOP_ARGUMENTS_LEVEL
from coord.core.base.values import Read, Value, size_of
from coord.core.state import State
from coord.core.tasks.records import Task, is_cleanup_unit, number_of_unit, serial_of
from coord.core.workflows.data.conditions import fact_of
from coord.core.workflows.data.results import (
    ItemRow,
    Result,
    has_list,
    result_count,
    result_of_task,
    result_of_unit,
    results_of,
    rows_between,
    single_result,
)
from coord.core.workflows.definitions.graph import NO_NODE, is_partial
from coord.core.workflows.definitions.model import (
    Argument,
    ArgumentKind,
    FactValue,
    MapOver,
    Node,
)
from coord.core.workflows.state.records import FlowNode, Parts, Workflow, has_ended, is_handler
from coord.core.workflows.state.tables import FlowTables, flow_tables, parts_size, results_size

MAX_INPUT_BYTES: Final = 65_536
"""The results of several tasks that are handed out with a task. What is more, its worker reads."""

MAX_INPUT_RESULTS: Final = 1_000
"""The results in lists that are handed out with a task, for the same reason."""

_MAX_SEARCHED: Final = 20_000  # tasks of a workflow, for the earlier rounds of a loop


class Before(NamedTuple):
    """What a node before this one has to give: so many results in all. `is_list`: it has a list of
    results, however long."""

    place: int
    in_all: int
    is_list: bool


class Input(NamedTuple):
    """What a task works on: one `payload`, several `items`, or what other nodes have to give.
    `is_value`: the payload is an item or a result, and not what somebody has written as the
    arguments of the task. `parts`: the input of the workflow, if it has parts. Put together, they
    are the payload or, if there are `arguments`, `of_workflow`."""

    payload: Value = b""
    items: tuple[Value, ...] = ()
    before: tuple[Before, ...] = ()
    arguments: tuple[Argument, ...] = ()
    of_workflow: Value = b""  # the input of the workflow, if an argument is in it
    is_value: bool = False
    parts: Parts = ()


def _value(data: Value | None) -> Input:
    return Input(data or b"", is_value=True)


def _of_workflow(workflow: Workflow) -> Input:
    return Input(workflow.input, parts=workflow.parts)


def input_of(
    tables: FlowTables, workflow: Workflow, place: int, node: FlowNode, level: int
) -> Input:
    """Return what a node works on that is not a map."""
    graph = tables.graph(workflow)
    spec, parent = graph.nodes[place], graph.parents[place]
    if node.iteration > 1:
        return _of_next_time(tables, workflow, place, node, level)
    for name, given in workflow.inputs:
        if name == spec.name:
            return Input(given)
    if spec.args is not None:
        return Input(spec.args)
    made = node.task if is_partial(spec) else 0
    if spec.input:
        return _in_parts(tables, workflow, spec.input, Input(), made)
    if spec.after:
        names = list(dict.fromkeys([edge.node for edge in spec.after]))
        return _results_before(tables, workflow, names, made)
    if parent == NO_NODE:
        return _of_workflow(workflow)
    adder, unit = tables.nodes[workflow.serial, parent], graph.units.get(place, NO_NODE)
    serial = adder.task if unit == NO_NODE or adder.tasks is None else adder.tasks[unit]
    return _value(result_of_task(tables, serial))


def _of_last_time(tables: FlowTables, workflow: Workflow, place: int, node: FlowNode) -> Input:
    """Return what came of a loop the time before: the result of its task or workflow, or of the
    last node that its task has added."""
    if (workflow.serial, place, 0) in tables.outcomes:
        return _value(tables.outcomes[workflow.serial, place, 0])
    if node.tail_before == NO_NODE:
        return _value(result_of_task(tables, node.before))
    return _results_of_places(tables, workflow, [node.tail_before], 0)


def _of_next_time(
    tables: FlowTables, workflow: Workflow, place: int, node: FlowNode, level: int
) -> Input:
    """Return what a loop works on from the second time on: what came of it the time before, in the
    place of its first argument. The others stay."""
    spec = tables.graph(workflow).nodes[place]
    last, first, others = _of_last_time(tables, workflow, place, node), *split_arguments(spec)
    if not others or level < LOOP_ARGUMENTS_LEVEL:
        return last
    if last.before:
        tail = tables.graph(workflow).nodes[node.tail_before].name
        replaced = Argument(ArgumentKind.NODE, first, of=tail)
    else:
        replaced = Argument(ArgumentKind.VALUE, first, value=last.payload or b"null")
    made = node.task if is_partial(spec) else 0
    return _in_parts(tables, workflow, (replaced, *others), Input(), made)


def split_arguments(spec: Node) -> tuple[str, tuple[Argument, ...]]:
    """Return the name of the first argument of a node, and the others."""
    names = dict.fromkeys([edge.node for edge in spec.after]) if spec.args is None else ()
    found = spec.input or tuple([Argument(ArgumentKind.NODE, of=name) for name in names])
    if not found:
        return "", ()
    first, *others = found
    if first.in_list:
        others = [one for one in others if one.name != first.name]
    return first.name, tuple(others)


def input_of_unit(
    tables: FlowTables, workflow: Workflow, place: int, unit: int, read: Read
) -> Input:
    """Return what one task, or workflow, of a map works on. `read` is called only to join a batch
    of items from a list other than the first."""
    spec = tables.graph(workflow).nodes[place]
    assert spec.map is not None
    rows = _rows_of_unit(tables, workflow, place, spec.map, unit)
    items, is_single = tuple([row[0].payload for row in rows]), (spec.map.batch or 1) == 1
    found = _value(items[0] if items else None) if is_single else Input(items=items)
    parts = spec.input
    if len(spec.map.lists) > 1:
        every = [Argument(ArgumentKind.ITEM, of=str(at or "")) for at in range(len(spec.map.lists))]
        parts = tuple([_with_item(one, rows, is_single, read) for one in parts or every])
    return _in_parts(tables, workflow, parts, found, 0) if parts else found


def _rows_of_unit(
    tables: FlowTables, workflow: Workflow, place: int, over: MapOver, unit: int
) -> list[ItemRow]:
    batch = over.batch or 1
    rows = rows_between(tables, workflow, place, unit * batch, (unit + 1) * batch)
    return [row for row in rows if row is not None]


def _with_item(one: Argument, rows: list[ItemRow], is_single: bool, read: Read) -> Argument:
    """Return an argument with its value, if that is the item of a list other than the first."""
    if one.kind != ArgumentKind.ITEM or not one.of:
        return one
    values = [row[int(one.of)].payload for row in rows]
    value = values[0] if values else b""
    if not is_single:
        value = b"[%b]" % b",".join([read(each or b"null") for each in values])
    return Argument(ArgumentKind.VALUE, one.name, value=value, in_list=one.in_list)


def as_first_handed_out(tables: FlowTables, task: Task) -> FlowNode | None:
    """Return the node of a task as it was in that task's round, if the node is a loop. None if
    that is no longer known."""
    assert task.flow is not None
    serial, place, unit = task.flow
    node = tables.nodes.get((serial, place))
    if node is None or is_cleanup_unit(unit) or node.iteration <= 1 or node.task == task.serial:
        return node
    workflow = tables.workflows[serial]
    if place in tables.graph(workflow).children or len(workflow.made) > _MAX_SEARCHED:
        return None
    made = [tables.tasks.tasks.get(one) for one in workflow.made if one < task.serial]
    earlier = [one.serial for one in made if one is not None and one.flow == task.flow]
    before = earlier[-1] if earlier else 0
    return replace(node, task=task.serial, iteration=len(earlier) + 1, before=before)


def input_of_task(
    tables: FlowTables, task: Task, level: int, read: Read, node: FlowNode | None = None
) -> Input:
    """Return what the task of a workflow works on. `node`: see `as_first_handed_out`."""
    assert task.flow is not None
    serial, place, unit = task.flow
    workflow, node = tables.workflows[serial], node or tables.nodes[serial, place]
    if is_cleanup_unit(unit):
        return _value(result_to_undo(tables, workflow, place, node, number_of_unit(unit)))
    if tables.graph(workflow).nodes[place].map is None:
        return input_of(tables, workflow, place, node, level)
    return input_of_unit(tables, workflow, place, unit, read)


def _in_parts(
    tables: FlowTables, workflow: Workflow, parts: tuple[Argument, ...], found: Input, made: int
) -> Input:
    """Add to an input what its arguments name. A single one without a name is the payload. `made`:
    see `_given_by`."""
    first = parts[0]
    if len(parts) == 1 and not (first.name or first.in_list):
        if first.kind == ArgumentKind.NODE and not first.field:
            return _results_before(tables, workflow, [first.of], made)
        if first.kind == ArgumentKind.ITEM:
            return found
        if first.kind == ArgumentKind.INPUT and not first.of:
            return _of_workflow(workflow)
        if first.kind == ArgumentKind.VALUE:
            return Input(first.value)
        if first.kind == ArgumentKind.FACT:
            return _value(_fact_json(tables, workflow, first))
    places = tables.graph(workflow).places
    nodes = dict.fromkeys([places[one.of] for one in parts if one.kind == ArgumentKind.NODE])
    needs_input = any(one.kind == ArgumentKind.INPUT for one in parts)
    return found._replace(
        before=_given_by(tables, workflow, list(nodes), made),
        arguments=tuple([_known(tables, workflow, one) for one in parts]),
        of_workflow=workflow.input if needs_input else b"",
        parts=workflow.parts if needs_input else (),
    )


def _known(tables: FlowTables, workflow: Workflow, one: Argument) -> Argument:
    """Return an argument with its value, if that is a fact."""
    if one.kind != ArgumentKind.FACT:
        return one
    value = _fact_json(tables, workflow, one)
    return Argument(ArgumentKind.VALUE, one.name, value=value, in_list=one.in_list)


def _fact_json(tables: FlowTables, workflow: Workflow, one: Argument) -> bytes:
    """Return the fact that an argument names as JSON; null if there is none."""
    place = tables.graph(workflow).places[one.of]
    found: FactValue | None = fact_of(tables.nodes.get((workflow.serial, place)), one.field)
    return json.dumps(found).encode()


def input_size(tables: FlowTables, task: Task, level: int) -> int:
    """Return the bytes that a task is handed out with, or the most that these can be."""
    assert task.flow is not None
    serial, place, unit = task.flow
    workflow = tables.workflows[serial]
    graph = tables.graph(workflow)
    spec = graph.nodes[place]
    is_work = not is_cleanup_unit(unit)
    if workflow.inputs and is_work and tables.nodes[serial, place].iteration <= 1:
        given = dict(workflow.inputs).get(spec.name)
        if given is not None:
            return size_of(given)
    is_plain = spec.loop is None and not spec.input
    if is_work and is_plain and spec.map is None and spec.args is None and spec.after:
        node = tables.nodes.get((serial, graph.places[spec.after[0].node]))
        if len(spec.after) > 1 or node is None or node.tasks is not None or node.tail != NO_NODE:
            return MAX_INPUT_BYTES
        if node.results is not None:
            return results_size(node.results)
        before = tables.tasks.tasks.get(node.task)
        return 0 if before is None else size_of(before.result)
    if is_work and spec.input and not _is_value(tables, workflow, spec.input):
        size = _most_in_parts(tables, workflow, place, unit)
        node = tables.nodes[serial, place]
        if level >= LOOP_ARGUMENTS_LEVEL and node.iteration > 1:
            size += size_of(_of_last_time(tables, workflow, place, node).payload)
        return size
    found = input_of_task(tables, task, level, _blank)
    size = sum([size_of(one) for one in (found.payload, found.of_workflow, *found.items)])
    size += sum([size_of(one.value) for one in found.arguments]) + parts_size(found.parts)
    return size + MAX_INPUT_BYTES if found.before else size


def _blank(value: Value) -> bytes:
    """A `Read` for a caller that needs only the size."""
    return bytes(size_of(value))


def _is_value(tables: FlowTables, workflow: Workflow, parts: tuple[Argument, ...]) -> bool:
    """Return whether an input is one thing, and no list of results."""
    first = parts[0]
    if len(parts) > 1 or first.name or first.in_list or first.field:
        return False
    is_of_node = first.kind == ArgumentKind.NODE
    return not (is_of_node and has_list(tables, workflow, tables.graph(workflow).places[first.of]))


def _most_in_parts(tables: FlowTables, workflow: Workflow, place: int, unit: int) -> int:
    """Return the most bytes of an input that names its parts. Results are not read for that: many
    tasks that are claimed at once may name the same ones."""
    spec = tables.graph(workflow).nodes[place]
    kinds = {one.kind for one in spec.input}
    size = sum([size_of(_known(tables, workflow, one).value) for one in spec.input])
    if ArgumentKind.NODE in kinds:
        size += MAX_INPUT_BYTES
    if ArgumentKind.INPUT in kinds:
        size += size_of(workflow.input) + parts_size(workflow.parts)
    if spec.map is not None:
        rows = _rows_of_unit(tables, workflow, place, spec.map, unit)
        others = [int(one.of) for one in spec.input if one.kind == ArgumentKind.ITEM and one.of]
        size += sum([size_of(row[at].payload) for row in rows for at in (0, *others)])
    return size


def result_to_undo(
    tables: FlowTables, workflow: Workflow, place: int, node: FlowNode, unit: int
) -> Value:
    """Return the result that a compensation works on."""
    if node.tasks:
        return result_of_unit(tables, workflow, place, node, unit) or b""
    if node.results is not None:
        return node.results[0] or b"" if node.results else b""
    if (workflow.serial, place, 0) in tables.outcomes:  # a loop over a workflow
        return tables.outcomes[workflow.serial, place, 0] or b""
    found = result_of_task(tables, node.task)
    return (result_of_task(tables, node.before) if found is None else found) or b""


def _results_before(tables: FlowTables, workflow: Workflow, names: list[str], made: int) -> Input:
    places = [tables.graph(workflow).places[name] for name in names]
    return _results_of_places(tables, workflow, places, made)


def _results_of_places(
    tables: FlowTables, workflow: Workflow, places: list[int], made: int
) -> Input:
    if len(places) == 1 and not has_list(tables, workflow, places[0]):
        return _value(single_result(tables, workflow, places[0]))
    return Input(before=_given_by(tables, workflow, places, made))


def _given_by(
    tables: FlowTables, workflow: Workflow, places: list[int], made: int
) -> tuple[Before, ...]:
    """Return what several nodes have to give. `made`: the serial of a task that has not waited for
    all of them, so that each of its attempts gets the same; otherwise 0."""
    before = []
    for place in places:
        is_late = made and not ended_before(tables, workflow, place, made)
        count = 0 if is_late else result_count(tables, workflow, place)
        before.append(Before(place, count, has_list(tables, workflow, place)))
    return tuple(before)


def results_handed_out(
    tables: FlowTables, workflow: Workflow, before: Iterable[Before]
) -> Iterator[tuple[Result, ...] | None]:
    """Yield the results of each of these nodes as long as they are few and small, and then None."""
    bytes_left, results_left = MAX_INPUT_BYTES, MAX_INPUT_RESULTS
    for place, count, _ in before:
        if not count:
            yield ()
        elif bytes_left < 0 or 1 < count > results_left:
            yield None
        else:
            found = results_of(tables, workflow, place, 0, count)
            bytes_left -= sum([size_of(result or b"") for _, result in found])
            results_left -= count if count > 1 else 0
            yield tuple(found) if bytes_left >= 0 else None


def ended_before(tables: FlowTables, workflow: Workflow, place: int, revision: int) -> bool:
    """Return whether a node got its outcome before this revision."""
    node = tables.nodes.get((workflow.serial, place))
    return node is not None and has_ended(node) and node.mod_revision < revision


def works_on(
    state: State, namespace: str, task_id: str, fencing_token: int, workflow_id: str, node: str
) -> bool:
    """Return whether a task that somebody holds under this token works on the result of a node."""
    task = state.tasks.get(serial_of(task_id))
    if task is None or task.flow is None or task.lease is None or task.token != fencing_token:
        return False
    if is_handler(task):
        return False
    tables = flow_tables(state)
    workflow = tables.workflows[task.flow.workflow]
    graph, tail = tables.graph(workflow), tables.nodes[task.flow[:2]].tail_before
    spec = graph.nodes[task.flow.node]
    inputs = {edge.node for edge in spec.after}
    inputs |= {one.of for one in spec.input if one.kind == ArgumentKind.NODE}
    if tail != NO_NODE:  # of a loop: what its last time has added
        inputs.add(graph.nodes[tail].name)
    return workflow.name == (namespace, workflow_id) and node in inputs
