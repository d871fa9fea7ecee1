"""The results of nodes and workflows, and the items that maps work on.

Results are not copied: a node refers to its tasks, which hold them. Only waits, approvals, child
workflows and operators store results in the node itself.

The items of a map are those that a task has committed, the results of a node that has a list of
them, or lists that `coord.core.workflows.evaluation.map_lists` has cut out of JSON. Each result of
a map has the index of its item. If a task has failed, its result and the item made from it are
missing, and later ones keep their indexes."""

from __future__ import annotations

from typing import Final

from coord.core.base.values import Read, Value, size_of
from coord.core.tasks.flows import CommittedItem
from coord.core.tasks.states import COMPLETED
from coord.core.workflows.definitions.graph import NO_NODE
from coord.core.workflows.definitions.model import Child, ListKind, MapList, lists_of
from coord.core.workflows.state.records import (
    FlowNode,
    NodeState,
    Results,
    Workflow,
    WorkflowState,
)
from coord.core.workflows.state.tables import FlowTables

_WITHOUT_RESULT: Final = frozenset({NodeState.FAILED, NodeState.CANCELLED, NodeState.SKIPPED})

Result = tuple[int, Value | None]
"""The index of the first item, and the result; None if the item has none."""


def result_of_task(tables: FlowTables, serial: int) -> Value | None:
    """Return the result of a task; None if it has none, or its queue was deleted."""
    task = tables.tasks.tasks.get(serial)
    return task.result if task is not None and task.state is COMPLETED else None


def has_list(tables: FlowTables, workflow: Workflow, place: int) -> bool:
    """Return whether a node has a list of results, however long."""
    node = tables.nodes.get((workflow.serial, source_of(tables, workflow, place)))
    if node is None:
        return False
    if node.tasks is not None or node.is_list:
        return True
    return node.results is not None and len(node.results) != 1


def source_of(tables: FlowTables, workflow: Workflow, place: int) -> int:
    """Return the node that has the result of this one: itself, or the last one that its task has
    added."""
    while (node := tables.nodes.get((workflow.serial, place))) is not None:
        if node.tail == NO_NODE or node.results is not None:
            break
        place = node.tail
    return place


def result_count(tables: FlowTables, workflow: Workflow, place: int) -> int:
    """Return how many results a node has, those included that are missing."""
    node = tables.nodes.get((workflow.serial, source_of(tables, workflow, place)))
    if node is None:
        return 0
    if node.results is not None:
        return len(node.results)
    if node.tasks is not None:
        return len(node.tasks)
    return int(_single(tables, node) is not None)


def _single(tables: FlowTables, node: FlowNode) -> Value | None:
    """Return the result of the latest task of a node, unless the node itself has failed, or was
    skipped."""
    return None if node.state in _WITHOUT_RESULT else result_of_task(tables, node.task)


def results_of(
    tables: FlowTables, workflow: Workflow, place: int, first: int, limit: int
) -> list[Result]:
    """Return up to `limit` results of a node, from number `first` on. A map has one for each of its
    tasks."""
    source = source_of(tables, workflow, place)
    node = tables.nodes.get((workflow.serial, source))
    if node is None:
        return []
    if node.results is None and node.tasks is None:
        result = _single(tables, node)
        return [] if result is None or first else [(0, result)]
    over = tables.graph(workflow).nodes[source].map
    batch = 1 if over is None else over.batch or 1
    if node.results is not None:
        own = enumerate(node.results[first : first + limit], first)
        return [(unit * batch, result) for unit, result in own]
    assert node.tasks is not None
    units = range(first, min(first + limit, len(node.tasks)))
    return [(unit * batch, result_of_unit(tables, workflow, source, node, unit)) for unit in units]


def result_of_unit(
    tables: FlowTables, workflow: Workflow, place: int, node: FlowNode, unit: int
) -> Value | None:
    """Return what came of one task, or workflow, of a map. If the task has added nodes, it is the
    result of the last one, unless that has a list of them."""
    assert node.tasks is not None
    graph = tables.graph(workflow)
    if isinstance(graph.nodes[place].does, Child):
        return tables.outcomes.get((workflow.serial, place, unit))
    own, tail = result_of_task(tables, node.tasks[unit]), graph.tails.get((place, unit), NO_NODE)
    if own is None or tail == NO_NODE or has_list(tables, workflow, tail):
        return own
    return single_result(tables, workflow, tail)


def single_result(tables: FlowTables, workflow: Workflow, place: int) -> Value | None:
    """Return the only result of a node, or its first one; None if it has none."""
    found = results_of(tables, workflow, place, 0, 1)
    return found[0][1] if found else None


def as_list(results: list[Result], read: Read) -> bytes:
    """Return results as a JSON list, in which missing ones are null."""
    return b"[%b]" % b",".join([read(result or b"null") for _, result in results])


def result_size(tables: FlowTables, workflow: Workflow, place: int) -> int:
    """Return the bytes of all results of a node."""
    found = results_of(tables, workflow, place, 0, result_count(tables, workflow, place))
    return sum([size_of(result or b"") for _, result in found])


def workflow_result(tables: FlowTables, workflow: Workflow) -> Value | None:
    """Return the result of a workflow, as its output node has it; empty if it has none, and None if
    it has a list of results."""
    output = tables.graph(workflow).output
    if output == NO_NODE:
        return b""
    if has_list(tables, workflow, output):
        return None
    return single_result(tables, workflow, output) or b""


def workflow_results(tables: FlowTables, workflow: Workflow) -> Results:
    """Return what a workflow has for a result: what its output node has, or one empty result."""
    output = tables.graph(workflow).output
    if output == NO_NODE:
        return (b"",)
    count = result_count(tables, workflow, output)
    found = tuple([one for _, one in results_of(tables, workflow, output, 0, count)])
    return found if has_list(tables, workflow, output) else found or (b"",)


def without_result(tables: FlowTables, workflow: Workflow) -> tuple[Workflow, int] | None:
    """Return the workflow and the place of the node that leaves a completed workflow without a
    result, because it has failed or was skipped: the output, or the node that this takes its result
    from."""
    place = tables.graph(workflow).output
    while (node := tables.nodes.get((workflow.serial, place))) is not None:
        if node.state in _WITHOUT_RESULT:
            return workflow, place
        child = tables.workflows.get(node.workflow)
        if child is not None and child.state is WorkflowState.COMPLETED:
            workflow, place = child, tables.graph(child).output
        elif node.results is None:
            place = node.tail
        else:
            break
    return None


GATHERED: Final = -1
"""In a key of `FlowTables.lists`: the lists that the map itself works on."""

ItemRow = tuple[CommittedItem, ...]
"""The items at one index of a map: one of each of its lists."""


def maps_returned_lists(workflow: Workflow) -> bool:
    """Return whether a returned list counts as the items of a task that commits none. This holds
    for runs that were started at LISTS_LEVEL or later."""
    return workflow.began_at_level_8


def items_wanted(tables: FlowTables, workflow: Workflow, place: int) -> bool:
    """Return whether a map works on the items that the tasks of this node commit or return."""
    graph = tables.graph(workflow)
    if place not in graph.item_sources:
        return False
    return graph.nodes[place].map is not None or maps_returned_lists(workflow)


def item_counts(tables: FlowTables, workflow: Workflow, place: int) -> list[int]:
    """Return the length of each list of a map, missing items included."""
    return [
        _count_at_node(tables, workflow, source) if items is None else len(items)
        for source, items in _lists(tables, workflow, place)
    ]


def rows_between(
    tables: FlowTables, workflow: Workflow, place: int, first: int, end: int
) -> list[ItemRow | None]:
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


def lists_in_results(tables: FlowTables, workflow: Workflow, place: int) -> list[MapList]:
    """Return the lists of a map whose items are the results of another node, not copies."""
    places = tables.graph(workflow).places
    return [
        source
        for source, items in _lists(tables, workflow, place)
        if items is None and _committed(tables, workflow, places[source.of], source) is None
    ]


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
