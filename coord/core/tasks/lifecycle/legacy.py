"""Reads stored data: logs of feature level 9, which assigns depths in another way than
`coord.core.tasks.lifecycle.holders`.

Only a holder's direct children get the next depth, and pass it on like any label."""

from __future__ import annotations

from itertools import islice

from coord.core.base.context import Context
from coord.core.scheduling.limits.depths import DEPTH_LABEL, INHERITED, next_depth
from coord.core.tasks.attempts.reservations import held_limits
from coord.core.tasks.lifecycle.holders import MAX_DEEPENED
from coord.core.tasks.records import Task
from coord.core.tasks.spec import TaskSpec
from coord.core.tasks.tables import TaskTables
from coord.core.tasks.transitions import relabel


def depths_of_children(tables: TaskTables, task: Task) -> dict[str, str]:
    """Return the depth labels for the slots that a task holds."""
    labels, depths = dict(task.labels), {}
    for name, _ in held_limits(task):
        limit = tables.scheduling.limits.get(name)
        if limit is not None and limit.slots is not None and labels.get(limit.by):
            top = "0" + INHERITED if limit.by in tables.family.inherited_by(task.serial) else ""
            depths[DEPTH_LABEL + name[1]] = next_depth(labels.get(DEPTH_LABEL + name[1], top))
    return depths


def mark_node(tables: TaskTables, namespace: str, spec: TaskSpec, labels: dict[str, str]) -> None:
    """Add to the inherited labels of a node that they select the keys of its declared limits."""
    demands = None if spec.needs is None else spec.needs.demands
    for name, _ in () if demands is None else demands.limits:
        limit = tables.scheduling.limits.get((namespace, name))
        if limit is not None and limit.slots is not None and limit.by in labels:
            labels.setdefault(DEPTH_LABEL + name, "0" + INHERITED)


def deepen_children(
    ctx: Context, tables: TaskTables, parent: Task, name: str, by: str, passed: dict[str, str]
) -> None:
    """Set the depth label `name` of the newest children that have yet to start. `by` is the label
    of its limit, and `passed` are the labels that a new child would inherit."""
    children = tables.family.children.get(parent.serial)
    if children is None or name not in passed or by not in passed:
        return
    for serial in list(islice(children.between(None, None, (True, True), True), MAX_DEEPENED)):
        child = tables.tasks.get(serial)
        if child is None or child.finished or child.lease is not None:
            continue
        labels = dict(child.labels)
        follows = by in tables.family.inherited_by(serial) or passed[name].endswith(INHERITED)
        if follows and labels.get(by) == passed[by] and labels.get(name) != passed[name]:
            relabel(ctx, tables, tables.tasks.edit(serial), {**labels, name: passed[name]})
