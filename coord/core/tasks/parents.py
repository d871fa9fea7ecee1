"""The parent that a submit or the start of a workflow names: see `coord.core.tasks.family`."""

from __future__ import annotations

from coord.core.base.context import Context
from coord.core.base.refusal import Rejected
from coord.core.tasks.attempts import held_under
from coord.core.tasks.commands import ItemOutcome, Parent
from coord.core.tasks.family import Link
from coord.core.tasks.records import Task, serial_of
from coord.core.tasks.tables import TaskTables


def check_parent(ctx: Context, tables: TaskTables, parent: Parent | None) -> Rejected | None:
    """Return the refusal for a caller that does not hold the task that it names as the parent."""
    if parent is None:
        return None
    held = held_under(ctx, tables, parent.task_id, parent.fencing_token)
    return held.rejected if isinstance(held, ItemOutcome) else None


def link_to(tables: TaskTables, parent: Parent, *, is_workflow: bool) -> Link:
    """Return the link of a new child to a parent that was checked."""
    serial = serial_of(parent.task_id)
    hedged = parent.hedged or is_hedged(tables, tables.tasks[serial])
    return Link(serial, is_workflow, parent.called, hedged)


def is_hedged(tables: TaskTables, task: Task) -> bool:
    """Return whether a second copy of a task may run. The copy has a journal of its own."""
    links = tables.family.links
    if not len(links):
        return False
    link = links.get(task.serial if task.flow is None else tables.flows.outermost(task))
    return link is not None and link.hedged
