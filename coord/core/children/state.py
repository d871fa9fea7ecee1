"""The tables that parents and children use, and their invariants. The rows are those of
`coord.core.tasks.family`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from coord.core.base.invariants import invariant
from coord.core.base.limits import Limits
from coord.core.base.table import Table
from coord.core.journal.state import RESTART_KEY
from coord.core.state import State
from coord.core.tasks.family import CHILDREN_LEVEL, Family, JobKind, Link
from coord.core.tasks.states import CANCELLED, COMPLETED
from coord.core.tasks.tables import TaskTables
from coord.core.workflows.state.records import GOES_ON
from coord.core.workflows.state.tables import FlowTables

_ROW_BYTES: Final = 300


class ChildTables:
    """The links, and the tasks and workflows that they connect."""

    __slots__ = ("family", "flows", "tasks")

    def __init__(self, flows: FlowTables) -> None:
        self.flows = flows
        self.tasks: TaskTables = flows.tasks
        self.family: Family = flows.tasks.family

    def tables(self) -> list[Table[Any, Any]]:
        """Return the tables with rows."""
        family = self.family
        return [family.links, family.jobs, family.unlinked, family.retries, family.purged]


def make_tables(limits: Limits, parts: Mapping[str, Any]) -> ChildTables:
    """Return the tables for the tasks and workflows that were made before."""
    return ChildTables(parts["workflows"])


def tables_size(tables: ChildTables) -> int:
    """Return the bytes of all rows."""
    family = tables.family
    rows = family.links.size + family.jobs.size + family.unlinked.size + family.retries.size
    return (rows + family.purged.size) * _ROW_BYTES


def check(state: State) -> None:
    """Check the invariants. Raises InvariantViolation."""
    tables: ChildTables = state.parts["children"]
    family = tables.family
    unused = not len(family.links) and not len(family.jobs)
    invariant(unused or state.level >= CHILDREN_LEVEL, "children came with level 8", state.level)
    for serial in family.unlinked:
        is_unlinked = serial in state.tasks and serial not in family.links
        invariant(is_unlinked, "inherited labels go with their task", serial)
    for serial in family.retries:
        invariant(serial in state.tasks, "the record of a retry goes with its task", serial)
    for serial in family.purged:
        invariant(serial in state.tasks, "the record of purged children goes with its task", serial)
    by_parent: dict[int, list[int]] = {}
    for child, link in family.links.items():
        by_parent.setdefault(link.parent, []).append(child)
        _check_link(tables, child, link)
    indexed = {parent: list(children) for parent, children in family.children.items()}
    invariant(indexed == by_parent, "index of children", (indexed, by_parent))
    marked = {task.serial for task in state.tasks.values() if task.kept}
    marked |= {one.serial for one in tables.flows.workflows.values() if one.kept}
    kept = {child for child, link in family.links.items() if link.kept}
    invariant(marked == kept, "kept children are marked", (marked, kept))


def _check_link(tables: ChildTables, child: int, link: Link) -> None:
    where = (link.parent, child)
    invariant(link.parent < child, "a parent is older than its child", where)
    if link.is_workflow:
        workflow = tables.flows.workflows.get(child)
        invariant(workflow is not None and workflow.retention_ms > 0, "a child exists", where)
        runs = tables.flows.workflows[child].state in GOES_ON
    else:
        task = tables.tasks.tasks.get(child)
        invariant(task is not None and task.flow is None, "a child exists", where)
        runs = not tables.tasks.tasks[child].finished
    parent = tables.tasks.tasks.get(link.parent)
    if parent is not None and parent.state is not COMPLETED:
        first = tables.flows.journals.entries.get((link.parent, 1))
        has_restarted = first is not None and first.key == RESTART_KEY
        invariant(link.kept or has_restarted, "a child is kept while its parent can run", where)
    elif link.kept:
        due = _is_due(tables, JobKind.RELEASE, link.parent, child)
        invariant(due, "a child is released when its parent cannot run", where)
    if parent is not None and parent.state is CANCELLED and link.called and runs:
        if link.is_workflow:
            retried = tables.flows.workflows[child].resumes > 0
        else:
            retried = tables.tasks.tasks[child].mod_revision > parent.mod_revision
        due = retried or _is_due(tables, JobKind.CANCEL, link.parent, child)
        invariant(due, "a called child is cancelled with its parent", where)


def _is_due(tables: ChildTables, kind: JobKind, parent: int, child: int) -> bool:
    return any(
        job.kind == kind and job.parent == parent and job.first <= child <= job.last
        for job in tables.family.jobs.values()
    )
