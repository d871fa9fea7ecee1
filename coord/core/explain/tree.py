"""A task's tree: the task, its children, the tasks of its child workflows, and so on."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from coord.common.records import NamedTuple
from coord.core.auth.grants import Grants
from coord.core.base.access import Thing, Verb
from coord.core.explain.blockers import sees
from coord.core.state import State
from coord.core.tasks.lifecycle.debouncing import merged_into
from coord.core.tasks.records import Task, serial_of
from coord.core.workflows.state.records import TERMINAL, Workflow
from coord.core.workflows.state.tables import FlowTables, flow_tables

MAX_TREE_STEPS: Final = 30_000  # a task takes one step, and a workflow one for each node
_STEPS_PER_SUCCESSOR: Final = 16  # `merged_into` follows this many links


class Tree(NamedTuple):
    """The tasks, root first, each with the serial of the nearest task above it. `is_finished` says
    that all of them and all workflows among them have finished. `gaps` has each task that has lost
    children to a purge, after the latest revision at which one of those ran."""

    tasks: list[tuple[Task, int]]
    is_finished: bool
    gaps: list[tuple[int, int]]


def tree_of(state: State, root: Task, caller: Grants | None) -> Tree | None:
    """Return the part of a tree that the caller may read, or None if it is too large to walk. If
    the root was debounced, this is the tree of the task that has replaced it."""
    flows, children = flow_tables(state), state.task_tables.family.children
    tasks: list[tuple[Task, int]] = []
    is_finished, steps = True, 0
    while (successor := merged_into(state.task_tables, root)) and steps < MAX_TREE_STEPS:
        root, steps = state.tasks[serial_of(successor)], steps + _STEPS_PER_SUCCESSOR
    stack: list[tuple[Iterator[int], int]] = [(iter([root.serial]), 0)]
    while stack:
        serials, parent = stack[-1]
        if (serial := next(serials, None)) is None:
            stack.pop()
        elif (steps := steps + 1) > MAX_TREE_STEPS:
            return None
        elif (task := state.tasks.get(serial)) is not None:
            if sees(caller, task.queue):
                tasks.append((task, parent))
                is_finished = is_finished and task.finished
                if (below := children.get(serial)) is not None:
                    stack.append((below.between(None, None, (True, True), False), serial))
        elif (workflow := flows.workflows.get(serial)) is not None:
            definition = (workflow.name[0], flows.stored(workflow).definition.name)
            if caller is None or caller.may(Verb.READ, Thing.WORKFLOW, definition):
                is_finished = is_finished and workflow.state in TERMINAL
                stack.append((_parts_of(flows, workflow), parent))
    purged = state.task_tables.family.purged
    gaps = [(purged[task.serial], task.serial) for task, _ in tasks if task.serial in purged]
    return Tree(tasks, is_finished, gaps)


def _parts_of(flows: FlowTables, workflow: Workflow) -> Iterator[int]:
    """Yield the serials of a workflow's tasks and child workflows, and 0 for each miss."""
    yield from workflow.made
    seen = set()
    for serial in _candidates(flows, workflow):
        child = flows.workflows.get(serial)
        is_new = child is not None and child.parent[0] == workflow.serial and serial not in seen
        seen.add(serial)
        yield serial if is_new else 0


def _candidates(flows: FlowTables, workflow: Workflow) -> Iterator[int]:
    (namespace, name), graph = workflow.name, flows.graph(workflow)
    for key in flows.nodes.keys_between((workflow.serial, 0), (workflow.serial + 1, 0)):
        node = flows.nodes[key]
        yield node.workflow
        yield from node.tasks or ()  # workflows, in a map of workflows
        for number in range(1, node.iteration + 1):  # a loop refers only to its latest one
            yield flows.by_name.get((namespace, f"{name}/{graph.nodes[key[1]].name}/{number}")) or 0
