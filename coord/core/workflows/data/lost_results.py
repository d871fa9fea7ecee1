"""Results that a workflow needs but does not have, although their node has succeeded."""

from __future__ import annotations

from typing import Final

from coord.core.tasks.records import Task
from coord.core.tasks.states import COMPLETED
from coord.core.workflows.data.results import (
    has_list,
    lists_in_results,
    results_of,
    single_result,
    source_of,
    without_result,
)
from coord.core.workflows.definitions.graph import NO_NODE
from coord.core.workflows.definitions.model import ArgumentKind, Child, MapList
from coord.core.workflows.state.records import NO_LOSS, Loss, NodeState, Workflow
from coord.core.workflows.state.tables import FlowTables

LOST_RESULTS_LEVEL: Final = 9

ITEM_DELETED: Final = "its item was deleted with its queue"
"""Part of the error with which the server fails a map's task at its claim. The state machine looks
for it, so it must not change."""

LIST_DELETED: Final = " (deleted with its queue)"
"""Follows the name of the list in the stored reason of a map that has lost it."""

FORK_REPEATS: Final = "The fork runs all later nodes again, so their side effects are repeated"
"""Follows the advice to compute a lost result again in a fork."""

IN_WORKFLOW_INPUT: Final = -2
"""In the place of a node: the result was already missing from the input of the workflow."""

LOST_IN_ANCESTOR: Final = (
    "an ancestor of this workflow passed on a result that was deleted with its queue, so this task"
    " may read it as missing. To compute it again, fork that ancestor at the result's node."
    f" {FORK_REPEATS}"
)

EMPTY: Final = (b"", b"null")


def record_deletion(tables: FlowTables, workflow: Workflow, task: Task) -> None:
    """Record a deleted task in its node, and in the map whose task has added its node. A result
    counts as lost only if its queue is being deleted, not if somebody has erased it."""
    assert task.flow is not None
    serial, place, unit = task.flow
    node, graph = tables.nodes.get((serial, place)), tables.graph(workflow)
    loses_result = task.state is COMPLETED and tables.tasks.queues[task.queue].deleting
    if node is not None and node.tasks is not None:
        node = tables.nodes.edit((serial, place))
        node.mark_lost(unit)
        if loses_result and node.results is None:
            is_replaced = _last_added(tables, workflow, place, unit) != NO_NODE
            node.mark_result_lost(unit, task.result not in EMPTY and not is_replaced)
            check_added_result(tables, workflow, place, unit)
        return
    if node is not None and node.task == task.serial:
        tables.nodes.edit((serial, place)).lost_data = task.result not in EMPTY
    if loses_result:
        while place != NO_NODE and place not in graph.units:
            place = graph.parents[place]
        if place != NO_NODE:
            check_added_result(tables, workflow, graph.parents[place], graph.units[place])


def _last_added(tables: FlowTables, workflow: Workflow, place: int, unit: int) -> int:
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
    tail, key = _last_added(tables, workflow, place, unit), (workflow.serial, place)
    if tail == NO_NODE or tables.nodes[key].results is not None:
        return
    if is_lost(tables, workflow, tail):
        tables.nodes.edit(key).mark_result_lost(unit, has_lost_data(tables, workflow, tail))
    elif tables.nodes[key].has_lost_result(unit):  # the map reaches it only through that task
        had_data = (single_result(tables, workflow, tail) or b"") not in EMPTY
        tables.nodes.edit(key).mark_result_lost(unit, had_data)


def input_warnings(
    tables: FlowTables, workflow: Workflow, place: int, unit: int, lost: int = NO_NODE
) -> list[str]:
    """Return what a task's worker should log about such results among its inputs. `lost`: see
    `Input.lost`."""
    graph = tables.graph(workflow)
    spec = graph.nodes[place]
    if unit < 0:
        if not (
            is_task_deleted(tables, workflow, place, ~unit)
            or is_unit_lost(tables, workflow, place, ~unit)
        ):
            return []
        return [
            f"the result of node {spec.name!r} was deleted with its queue, so its compensation gets"
            " an empty input. Check that the work was undone"
        ]
    names = [one.of for one in spec.input if one.kind == ArgumentKind.NODE]
    if not spec.input and spec.args is None and not unit:
        names = [edge.node for edge in spec.after]
    inherited = [LOST_IN_ANCESTOR] if lost == IN_WORKFLOW_INPUT else []
    is_known = lost != NO_NODE and not inherited
    for name in [graph.nodes[lost].name] if is_known else names:
        if is_known or is_lost(tables, workflow, graph.places[name]):
            return [
                f"the results of node {name!r} were deleted with their queue, so this task reads"
                " them as missing. To compute them again, fork the workflow at that node."
                f" {FORK_REPEATS}",
                *inherited,
            ]
        if _is_child_without_result(tables, workflow, graph.places[name]):
            return [
                f"child workflow {name!r} has no result, because its output node failed or was"
                " skipped, so this task gets an empty one. Give it an output node that always runs",
                *inherited,
            ]
    return inherited


def is_task_deleted(tables: FlowTables, workflow: Workflow, place: int, unit: int) -> bool:
    """Return whether one task of a node was deleted with its queue."""
    node = tables.nodes[workflow.serial, place]
    if node.results is not None or isinstance(tables.graph(workflow).nodes[place].does, Child):
        return False
    serial = node.tasks[unit] if node.tasks else node.task
    return (serial > 0 or node.has_lost(unit)) and serial not in tables.tasks.tasks


def _is_child_without_result(tables: FlowTables, workflow: Workflow, place: int) -> bool:
    node = tables.nodes.get((workflow.serial, place))
    if (
        node is None
        or node.state is not NodeState.DONE
        or any(node.results[:1] if node.results else ())
    ):
        return False
    child = tables.workflows.get(node.workflow)
    return child is not None and without_result(tables, child) is not None


def is_lost(tables: FlowTables, workflow: Workflow, place: int) -> bool:
    """Return whether any of a node's results were deleted with their queue."""
    node = tables.nodes.get((workflow.serial, source_of(tables, workflow, place)))
    if node is not None and node.state is NodeState.DONE and node.lost_results:
        return True
    return are_tasks_deleted(tables, workflow, place)


def are_tasks_deleted(tables: FlowTables, workflow: Workflow, place: int) -> bool:
    """Return whether the tasks that hold a node's results were deleted. A map's tasks share a
    queue, so the first and last ones stand for all."""
    place = source_of(tables, workflow, place)
    node = tables.nodes.get((workflow.serial, place))
    if node is None or node.state is not NodeState.DONE:
        return False
    units = (0, len(node.tasks) - 1) if node.tasks else (0,)
    return any(is_task_deleted(tables, workflow, place, unit) for unit in units)


def has_lost_data(tables: FlowTables, workflow: Workflow, place: int) -> bool:
    """Return whether a node is known to lack a result that was not empty. An empty one reads the
    same without its task."""
    node = tables.nodes.get((workflow.serial, source_of(tables, workflow, place)))
    if node is None or not node.lost_data:
        return False
    return bool(node.lost_results) or are_tasks_deleted(tables, workflow, place)


def loss_of(tables: FlowTables, workflow: Workflow, place: int) -> Loss:
    """Return what a copy of a node's results lacks. A single result counts only if it is known
    to have held data, whereas a list loses an entry in any case."""
    node = tables.nodes.get((workflow.serial, source_of(tables, workflow, place)))
    if node is None:
        return NO_LOSS
    had_data = has_lost_data(tables, workflow, place)
    return node.lost_results or (b"\1" if had_data else b""), had_data


def is_unit_lost(tables: FlowTables, workflow: Workflow, place: int, unit: int) -> bool:
    """Return whether one of a node's results is recorded as deleted."""
    node = tables.nodes.get((workflow.serial, source_of(tables, workflow, place)))
    return node is not None and node.has_lost_result(unit)


def lost_list(tables: FlowTables, workflow: Workflow, place: int, unit: int) -> MapList | None:
    """Return a list from which an item for one task of a map was deleted. A map does not copy the
    results that it works on, so that can happen until the task is claimed for the last time."""
    graph = tables.graph(workflow)
    over = graph.nodes[place].map
    if over is None or unit < 0:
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
