"""Records and detects *lost* results: those that were deleted with their queue, although their
workflow still exists. A copy of one, in a parent workflow or a fork, is lost too."""

from __future__ import annotations

from typing import Final

from coord.core.tasks.records import Task, is_cleanup_unit
from coord.core.tasks.states import COMPLETED
from coord.core.workflows.data.results import has_list, lists_in_results, results_of, source_of
from coord.core.workflows.definitions.graph import NO_NODE
from coord.core.workflows.definitions.model import Child, MapList
from coord.core.workflows.state.records import NO_LOSS, UNDONE, Loss, NodeState, Workflow
from coord.core.workflows.state.tables import FlowTables

LIST_DELETED: Final = " (deleted with its queue)"
"""Follows the name of the list in the stored reason of a map that has lost it."""

FORK_REPEATS: Final = "The fork runs all later nodes again, so their side effects are repeated"
"""Follows the advice to compute a lost result again in a fork."""


def record_deletion(tables: FlowTables, workflow: Workflow, task: Task) -> None:
    """Record a deleted task in its map, or in the map whose task has added its node. A result
    counts as lost only if its queue is being deleted, not if the task was erased."""
    assert task.flow is not None
    serial, place, unit = task.flow
    node, graph = tables.nodes.get((serial, place)), tables.graph(workflow)
    loses_result = task.state is COMPLETED and tables.tasks.queues[task.queue].deleting
    if node is not None and node.tasks is not None:
        node = tables.nodes.edit((serial, place))
        node.mark_lost(unit)
        if loses_result and node.results is None:
            node.mark_result_lost(unit)
    elif loses_result:
        while place != NO_NODE and place not in graph.units:
            place = graph.parents[place]
        if place != NO_NODE:
            check_added_result(tables, workflow, graph.parents[place], graph.units[place])


def last_added(tables: FlowTables, workflow: Workflow, place: int, unit: int) -> int:
    """Return the added node whose result replaces that of a map's task; NO_NODE if there is none
    so far."""
    tail = tables.graph(workflow).tails.get((place, unit), NO_NODE)
    last = tables.nodes.get((workflow.serial, tail))
    if last is None or last.state is not NodeState.DONE or has_list(tables, workflow, tail):
        return NO_NODE
    return tail


def check_added_result(tables: FlowTables, workflow: Workflow, place: int, unit: int) -> None:
    """Record if a map has lost the result that it takes from the nodes that one of its tasks has
    added. Until the last of these is done, that result may still be replaced."""
    tail, key = last_added(tables, workflow, place, unit), (workflow.serial, place)
    if (
        tail != NO_NODE
        and tables.nodes[key].results is None
        and is_known_lost(tables, workflow, tail)
    ):
        tables.nodes.edit(key).mark_result_lost(unit)


def is_task_deleted(tables: FlowTables, workflow: Workflow, place: int, unit: int) -> bool:
    """Return whether one task of a node was deleted with its queue."""
    node = tables.nodes[workflow.serial, place]
    if node.results is not None or isinstance(tables.graph(workflow).nodes[place].does, Child):
        return False
    serial = node.tasks[unit] if node.tasks else node.task
    return (serial > 0 or node.has_lost(unit)) and serial not in tables.tasks.tasks


def is_known_lost(tables: FlowTables, workflow: Workflow, place: int) -> bool:
    """Return whether any of a node's results is lost, according to the replicated state."""
    node = tables.nodes.get((workflow.serial, source_of(tables, workflow, place)))
    if node is None:
        return False
    if node.lost_results:
        return True
    return node.tasks is None and are_tasks_deleted(tables, workflow, place)


def is_lost(tables: FlowTables, workflow: Workflow, place: int) -> bool:
    """Like `is_known_lost`, but also for a compensated node, and for a map whose tasks were deleted
    below EXACT_RESTORE_LEVEL. A replica that has since loaded a snapshot misses the latter, so the
    state machine must not ask about maps."""
    if is_known_lost(tables, workflow, place):
        return True
    place = source_of(tables, workflow, place)
    node = tables.nodes.get((workflow.serial, place))
    if node is not None and node.state in UNDONE and node.tasks is None:
        return is_task_deleted(tables, workflow, place, 0)
    return node is not None and not node.lost and are_tasks_deleted(tables, workflow, place)


def are_tasks_deleted(tables: FlowTables, workflow: Workflow, place: int) -> bool:
    """Return whether the tasks that hold a node's results were deleted. A map's tasks share a
    queue, so the first and last ones stand for all."""
    place = source_of(tables, workflow, place)
    node = tables.nodes.get((workflow.serial, place))
    if node is None or node.state is not NodeState.DONE:
        return False
    units = (0, len(node.tasks) - 1) if node.tasks else (0,)
    return any(is_task_deleted(tables, workflow, place, unit) for unit in units)


def loss_of(tables: FlowTables, workflow: Workflow, place: int) -> Loss:
    """Return what a copy of a node's results lacks."""
    if not is_known_lost(tables, workflow, place):
        return NO_LOSS
    node = tables.nodes[workflow.serial, source_of(tables, workflow, place)]
    return node.lost_results or b"\1", True


def is_unit_lost(tables: FlowTables, workflow: Workflow, place: int, unit: int) -> bool:
    """Return whether one of a node's results is recorded as deleted."""
    node = tables.nodes.get((workflow.serial, source_of(tables, workflow, place)))
    return node is not None and node.has_lost_result(unit)


def lost_list(tables: FlowTables, workflow: Workflow, place: int, unit: int) -> MapList | None:
    """Return a list from which an item for one task of a map was deleted. A map does not copy the
    results that it works on, so that can happen until the task is claimed for the last time."""
    graph = tables.graph(workflow)
    over = None if is_cleanup_unit(unit) else graph.nodes[place].map
    if over is None:
        return None
    batch = over.batch or 1
    sources = {one: graph.places[one.of] for one in lists_in_results(tables, workflow, place)}
    for index in range(unit * batch, (unit + 1) * batch):
        lost = [one for one, at in sources.items() if is_unit_lost(tables, workflow, at, index)]
        # The map skips an index anyway if another of its lists has never had that item.
        others = (at for one, at in sources.items() if one not in lost)
        if lost and all(_has_result(tables, workflow, at, index) for at in others):
            return lost[0]
    return None


def _has_result(tables: FlowTables, workflow: Workflow, place: int, index: int) -> bool:
    return any(result is not None for _, result in results_of(tables, workflow, place, index, 1))
