"""One page of the tasks in a tree, for a reader of their output."""

from __future__ import annotations

import heapq
from typing import Final

from coord.core.explain.tree import MAX_TREE_STEPS, Tree
from coord.core.tasks.records import Task, serial_of, task_id_of
from coord.node.runtime import errors
from coord.pb import output_pb2 as pb

PAGE_TASKS: Final = 200


def tree_page(tree: Tree | None, request: pb.ListTreeRequest) -> pb.ListTreeResponse:
    """Return the root, the tasks that the request names, and the next ones. Raises CallError."""
    if len(request.task_ids) > PAGE_TASKS:
        raise errors.invalid(f"at most {PAGE_TASKS} task_ids are allowed", "task_ids")
    if tree is None:
        raise errors.invalid(
            f"the tree of {request.task_id} has more than {MAX_TREE_STEPS} tasks and workflow"
            " nodes; stream its children separately",
            "task_id",
        )
    if not tree.tasks:  # it was replaced by a task in another queue
        raise errors.denied(f"the caller may not read the task that replaced {request.task_id}")
    named = {tree.tasks[0][0].serial, *map(serial_of, request.task_ids)}
    listed = [(task.token, task, parent) for task, parent in tree.tasks if task.serial in named]
    newer: list[tuple[int, Task | None, int]] = [
        (task.token, task, parent)
        for task, parent in tree.tasks
        if task.token > request.after and task.serial not in named
    ]
    newer += [(ran_at, None, parent) for ran_at, parent in tree.gaps if ran_at > request.after]
    first = heapq.nsmallest(PAGE_TASKS, newer, key=lambda one: one[0])
    return pb.ListTreeResponse(
        tasks=[_shown(*one) for one in (*listed, *first)],
        more=len(newer) > PAGE_TASKS,
        is_finished=tree.is_finished,
    )


def _shown(token: int, task: Task | None, parent: int) -> pb.TreeTask:
    if task is None:
        return pb.TreeTask(parent_task_id=task_id_of(parent), fencing_token=token, is_finished=True)
    return pb.TreeTask(
        task_id=task.task_id,
        parent_task_id=task_id_of(parent) if parent else "",
        type=task.type,
        fencing_token=token,
        is_finished=task.finished,
    )
