"""The values in the rows of workflows, and their references (`coord.core.base.values`).

Every value that enters or leaves a row passes through here, so that large ones are kept on disk and
the running totals stay right."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial
from typing import Any, Final

from coord.common.pointers import MARK
from coord.common.records import NamedTuple
from coord.core.base.context import Context
from coord.core.base.table import Table
from coord.core.base.values import Ref, Value
from coord.core.domain import ValueTable
from coord.core.tasks.flows import CommittedItem
from coord.core.workflows.definitions.model import Node, values_in_node
from coord.core.workflows.state.records import (
    NO_LOSS,
    Added,
    FlowNode,
    Items,
    Lists,
    Loss,
    NodeKey,
    Parts,
    Results,
    Signal,
    UnitKey,
    Workflow,
)
from coord.core.workflows.state.tables import (
    NODE_BYTES,
    FlowTables,
    added_size,
    items_size,
    lists_size,
    outcome_size,
    results_size,
    signal_size,
    waiting_size,
)

Change = Callable[[str, Value], Value]
"""A function that returns the form in which a row of a namespace is to hold a value."""


def holder(ctx: Context) -> Change:
    """Return the `Change` for values that enter a row."""
    return partial(_hold, ctx)


def _hold(ctx: Context, namespace: str, value: Value) -> Value:
    """A joined list with pointers stays inline, so that their blobs can follow it to other owners
    (`coord.core.blobs.attaching.pass_on`)."""
    if isinstance(value, bytes) and (len(value) < ctx.refs.min_bytes or MARK in value):
        return value
    return ctx.refs.hold(namespace, value)


def values_in(given: Value | Parts | None) -> list[Value]:
    """Return a value, or all values in the parts of an input."""
    if isinstance(given, tuple):
        return [value for part in given for value in values_in(part.value)]
    return [] if given is None else [given]


def values_in_workflow(workflow: Workflow) -> list[Value]:
    """Return the values in the row of a workflow."""
    return [workflow.input, *values_in(workflow.parts), *[one for _, one in workflow.inputs]]


def _in_results(results: Results | None) -> list[Value]:
    return [one for one in results or () if one is not None]


def _in_node(node: FlowNode) -> list[Value]:
    return _in_results(node.results)


def _in_items(items: Items) -> list[Value]:
    return [item.payload for item in items]


def _in_lists(lists: Lists) -> list[Value]:
    return [item.payload for items in lists.items for item in items or ()]


def _in_signal(signal: Signal) -> list[Value]:
    return [signal.value]


def _in_added(added: Added) -> list[Value]:
    return values_in_node(added.node)


def _node_size(node: FlowNode) -> int:
    return NODE_BYTES + results_size(node.results)


class PartTable(NamedTuple):
    """A table whose rows belong to workflows, with the size and the values of a row."""

    table: Table[Any, Any]
    size: Callable[[Any], int]
    values: Callable[[Any], list[Value]]


def part_tables(tables: FlowTables) -> tuple[PartTable, ...]:
    """Return those tables, in the order in which a workflow is purged."""
    return (
        PartTable(tables.nodes, _node_size, _in_node),
        PartTable(tables.items, items_size, _in_items),
        PartTable(tables.lists, lists_size, _in_lists),
        PartTable(tables.signals, signal_size, _in_signal),
        PartTable(tables.added, added_size, _in_added),
        PartTable(tables.outcomes, outcome_size, values_in),
    )


def drop_values(ctx: Context, workflow: Workflow, values: Iterable[Value]) -> None:
    """Record that the rows of a workflow no longer hold these values."""
    for value in values:
        if isinstance(value, Ref):
            ctx.refs.drop(workflow.name[0], value)


def count_references(ctx: Context, tables: FlowTables) -> None:
    """Count the references in the rows of a restored state."""
    refs, workflows = ctx.refs, tables.workflows
    for workflow in workflows.values():
        for value in values_in_workflow(workflow):
            refs.restored(workflow.name[0], value)
    for table, _, values_of in (
        *part_tables(tables),
        PartTable(tables.waiting, waiting_size, list),
    ):
        for key, row in table.items():
            namespace = workflows[key[0]].name[0]
            for value in values_of(row):
                refs.restored(namespace, value)


# ---- changes of rows


def hold_input(change: Change, workflow: Workflow) -> None:
    """Give the inputs in the row of a workflow their form."""
    namespace = workflow.name[0]
    workflow.input = change(namespace, workflow.input)
    workflow.parts = _changed_parts(change, namespace, workflow.parts)
    workflow.inputs = tuple([(name, change(namespace, one)) for name, one in workflow.inputs])


def set_results(
    ctx: Context,
    tables: FlowTables,
    workflow: Workflow,
    node: FlowNode,
    results: Results | None,
    loss: Loss = NO_LOSS,
) -> None:
    """Replace the results that a node, which comes from `edit`, holds itself."""
    if results is not None or node.tasks is None:
        node.lost_results, node.lost_data = loss
    drop_values(ctx, workflow, _in_node(node))
    tables.size += results_size(results) - results_size(node.results)
    node.results = results and _changed_results(holder(ctx), workflow.name[0], results)


def set_items(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, items: Items | None
) -> None:
    """Replace the items that a node has for maps. None removes them."""
    key = (workflow.serial, place)
    if key in tables.items:
        old = tables.items.remove(key)
        tables.size -= items_size(old)
        drop_values(ctx, workflow, _in_items(old))
    if items is not None:
        tables.items.insert(key, _changed_items(holder(ctx), workflow.name[0], items))
        tables.size += items_size(items)


def set_lists(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, unit: int, lists: Lists | None
) -> None:
    """Replace the lists of a map, or of one of its tasks. None removes them."""
    key = (workflow.serial, place, unit)
    if key in tables.lists:
        old = tables.lists.remove(key)
        tables.size -= lists_size(old)
        drop_values(ctx, workflow, _in_lists(old))
    if lists is not None:
        tables.lists.insert(key, _changed_lists(holder(ctx), workflow.name[0], lists))
        tables.size += lists_size(lists)


def keep_outcome(
    ctx: Context,
    tables: FlowTables,
    workflow: Workflow,
    place: int,
    unit: int,
    result: Value | None,
) -> None:
    """Store what came of one workflow of a map or a loop; None if it did not complete."""
    held = result and _hold(ctx, workflow.name[0], result)
    tables.outcomes.insert((workflow.serial, place, unit), held)
    tables.size += outcome_size(result)


def remove_outcome(
    ctx: Context, tables: FlowTables, workflow: Workflow, place: int, unit: int
) -> None:
    """Undo `keep_outcome`."""
    old = tables.outcomes.remove((workflow.serial, place, unit))
    tables.size -= outcome_size(old)
    drop_values(ctx, workflow, values_in(old))


def add_signal(ctx: Context, tables: FlowTables, workflow: Workflow, signal: Signal) -> None:
    """Store the next signal of a workflow, which comes from `edit`."""
    workflow.signals += 1
    signal.value = _hold(ctx, workflow.name[0], signal.value)
    tables.signals.insert((workflow.serial, workflow.signals), signal)
    tables.size += signal_size(signal)


def changed_node(change: Change, namespace: str, node: Node) -> Node:
    """Return a node that a task adds, with its arguments and literal lists in their form."""
    over = node.map
    if over is not None and over.lists:
        lists = [one._replace(value=change(namespace, one.value)) for one in over.lists]
        over = over._replace(lists=tuple(lists))
    return node._replace(
        args=node.args and change(namespace, node.args),
        input=tuple([one._replace(value=change(namespace, one.value)) for one in node.input]),
        map=over,
    )


def _changed_parts(change: Change, namespace: str, parts: Parts) -> Parts:
    found = []
    for part in parts:
        if isinstance(part.value, tuple):
            found.append(part._replace(value=_changed_parts(change, namespace, part.value)))
        else:
            found.append(part._replace(value=change(namespace, part.value)))
    return tuple(found)


def _changed_results(change: Change, namespace: str, results: Results) -> Results:
    return tuple([one and change(namespace, one) for one in results])


def _changed_items(change: Change, namespace: str, items: Items) -> Items:
    found = []
    for item in items:
        payload = change(namespace, item.payload)
        is_same = payload is item.payload
        found.append(item if is_same else CommittedItem(payload, item.fairness_key, item.limits))
    return tuple(found)


def _changed_lists(change: Change, namespace: str, lists: Lists) -> Lists:
    found = [items and _changed_items(change, namespace, items) for items in lists.items]
    return Lists(lists.at, tuple(found))


# ---- the conversion of rows from before references


def _converted(ctx: Context, namespace: str, value: Value) -> Value:
    return value if isinstance(value, Ref) else _hold(ctx, namespace, value)


def _namespace(tables: FlowTables, key: tuple[int, ...]) -> str:
    return tables.workflows[key[0]].name[0]


def _convert_workflow(ctx: Context, tables: FlowTables, serial: int) -> None:
    if any(map(ctx.refs.converts, values_in_workflow(tables.workflows[serial]))):
        hold_input(partial(_converted, ctx), tables.workflows.edit(serial))


def _convert_node(ctx: Context, tables: FlowTables, key: NodeKey) -> None:
    results = tables.nodes[key].results
    if results and any(map(ctx.refs.converts, _in_results(results))):
        converted = _changed_results(partial(_converted, ctx), _namespace(tables, key), results)
        tables.nodes.edit(key).results = converted


def _convert_added(ctx: Context, tables: FlowTables, key: NodeKey) -> None:
    """The graph has to follow, because a restored node derives it from this row."""
    added = tables.added[key]
    node = changed_node(partial(_converted, ctx), _namespace(tables, key), added.node)
    tables.added.replace(key, added._replace(node=node))
    tables.graph(tables.workflows[key[0]]).nodes[key[1]] = node


def _convert_items(ctx: Context, tables: FlowTables, key: NodeKey) -> None:
    items = _changed_items(partial(_converted, ctx), _namespace(tables, key), tables.items[key])
    tables.items.replace(key, items)


def _convert_lists(ctx: Context, tables: FlowTables, key: UnitKey) -> None:
    lists = _changed_lists(partial(_converted, ctx), _namespace(tables, key), tables.lists[key])
    tables.lists.replace(key, lists)


def _convert_signal(ctx: Context, tables: FlowTables, key: tuple[int, int]) -> None:
    value = tables.signals[key].value
    if ctx.refs.converts(value):
        tables.signals.edit(key).value = _converted(ctx, _namespace(tables, key), value)


def _convert_outcome(ctx: Context, tables: FlowTables, key: UnitKey) -> None:
    result = tables.outcomes[key]
    if result is not None and ctx.refs.converts(result):
        tables.outcomes.replace(key, _converted(ctx, _namespace(tables, key), result))


VALUE_TABLES: Final[tuple[ValueTable, ...]] = (
    ValueTable(lambda tables: tables.workflows, _convert_workflow),
    ValueTable(lambda tables: tables.nodes, _convert_node),
    ValueTable(lambda tables: tables.added, _convert_added),
    ValueTable(lambda tables: tables.items, _convert_items),
    ValueTable(lambda tables: tables.lists, _convert_lists),
    ValueTable(lambda tables: tables.signals, _convert_signal),
    ValueTable(lambda tables: tables.outcomes, _convert_outcome),
)
