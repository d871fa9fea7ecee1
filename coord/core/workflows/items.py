"""The items of maps: what a task has committed for them, the results of a node that has a list of
them, or lists that `coord.core.workflows.gathering` has cut out of JSON.

The results of a map have the places of its items. Where one is missing, because its task has
failed, there is no item either, and nothing behind it moves up."""

from __future__ import annotations

from typing import Final

from coord.core.tasks.flows import CommittedItem
from coord.core.workflows.definitions import ListKind, MapList, lists_of
from coord.core.workflows.records import Lists, UnitKey, Workflow
from coord.core.workflows.results import has_list, result_count, results_of
from coord.core.workflows.sizes import lists_size
from coord.core.workflows.tables import FlowTables

GATHERED: Final = -1
"""In a key of `FlowTables.lists`: the lists that the map itself works on."""

Row = tuple[CommittedItem, ...]
"""The items at one index of a map: one of each of its lists."""


def maps_returned_lists(workflow: Workflow) -> bool:
    """Return whether a returned list counts as the items of a task that commits none. This holds
    for runs that were started at feature level 8 or later."""
    return workflow.began_at_level_8


def items_wanted(tables: FlowTables, workflow: Workflow, place: int) -> bool:
    """Return whether a map works on the items that the tasks of this node commit or return."""
    graph = tables.graph(workflow)
    if place not in graph.item_sources:
        return False
    return graph.nodes[place].map is not None or maps_returned_lists(workflow)


def put_lists(tables: FlowTables, key: UnitKey, lists: Lists) -> None:
    """Store lists in place of those that the key had."""
    if key in tables.lists:
        tables.size -= lists_size(tables.lists.remove(key))
    tables.lists.insert(key, lists)
    tables.size += lists_size(lists)


def item_counts(tables: FlowTables, workflow: Workflow, place: int) -> list[int]:
    """Return the length of each list of a map, missing items included."""
    return [
        _count_at_node(tables, workflow, source) if items is None else len(items)
        for source, items in _lists(tables, workflow, place)
    ]


def rows_between(
    tables: FlowTables, workflow: Workflow, place: int, first: int, end: int
) -> list[Row | None]:
    """Return the items of a map from index `first` up to `end`. None stands for an index at which
    one of its lists has no item."""
    graph, serial = tables.graph(workflow), workflow.serial
    over = graph.nodes[place].map
    if over is not None and not over.lists and (serial, place, GATHERED) not in tables.lists:
        # The usual map, over committed items. This runs several times for each of them.
        committed = tables.items.get((serial, graph.places[over.over]))
        if committed is not None:
            return [(item,) for item in committed[first:end]]
    columns = [
        _items_at_node(tables, workflow, source, first, end) if items is None else items[first:end]
        for source, items in _lists(tables, workflow, place)
    ]
    rows = [tuple([one for one in row if one is not None]) for row in zip(*columns, strict=False)]
    return [row if len(row) == len(columns) else None for row in rows]


def _lists(
    tables: FlowTables, workflow: Workflow, place: int
) -> list[tuple[MapList, tuple[CommittedItem, ...] | None]]:
    """Return the lists of a map, each with its items if these were gathered."""
    over = tables.graph(workflow).nodes[place].map
    assert over is not None
    gathered = tables.lists.get((workflow.serial, place, GATHERED))
    if gathered is None:
        return [(source, None) for source in lists_of(over)]
    return list(zip(lists_of(over), gathered.items, strict=False))


def _committed(
    tables: FlowTables, workflow: Workflow, place: int, source: MapList
) -> tuple[CommittedItem, ...] | None:
    return tables.items.get((workflow.serial, place)) if source.kind == ListKind.ITEMS else None


def _count_at_node(tables: FlowTables, workflow: Workflow, source: MapList) -> int:
    place = tables.graph(workflow).places[source.of]
    items = _committed(tables, workflow, place, source)
    if items is not None:
        return len(items)
    return result_count(tables, workflow, place) if has_list(tables, workflow, place) else 0


def _items_at_node(
    tables: FlowTables, workflow: Workflow, source: MapList, first: int, end: int
) -> tuple[CommittedItem | None, ...]:
    place = tables.graph(workflow).places[source.of]
    items = _committed(tables, workflow, place, source)
    if items is not None:
        return items[first:end]
    found = results_of(tables, workflow, place, first, end - first)
    return tuple([None if result is None else CommittedItem(result) for _, result in found])
