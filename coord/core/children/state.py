"""The tables that parents and children use, and their invariants. The rows are those of
`coord.core.tasks.family`."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from typing import Any, Final

from coord.common.journal_keys import RESTART_KEY
from coord.core.base.invariants import invariant
from coord.core.base.levels import CHILDREN_LEVEL, CONTROLS_LEVEL, ORPHANS_LEVEL, OUTLASTING_LEVEL
from coord.core.base.limits import Limits
from coord.core.base.table import Table
from coord.core.children.tokens import record_token
from coord.core.state import State
from coord.core.tasks.family import Family, JobKind, Link
from coord.core.tasks.orphans import must_rest
from coord.core.tasks.states import CANCELLED, COMPLETED, DEAD, SCHEDULED, SUSPENDED
from coord.core.tasks.tables import TaskTables
from coord.core.workflows.lifecycle.transitions import has_pending_handlers
from coord.core.workflows.state.records import GOES_ON, TERMINAL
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
        own: list[Table[Any, Any]] = [family.links, family.jobs, family.unlinked, family.retries]
        return [*own, family.purged, *family.controls.tables()]

    def is_active(self, serial: int) -> bool:
        """Return whether a task or workflow, or anything that it has called, may be working."""
        if self.family.controls.active.newest(serial) or serial in self.tasks.locks.blocks.stopping:
            return True
        return self.is_unfinished(serial)

    def is_at_rest(self, serial: int) -> bool:
        """Return whether a task or workflow is an orphan whose running steps have finished."""
        controls = self.family.controls
        if serial not in controls.orphans.rows:
            return False
        if (task := self.tasks.tasks.get(serial)) is not None:
            return task.is_at_rest
        return self.flows.workflows[serial].state in GOES_ON and not controls.finishing.newest(
            serial
        )

    def is_unfinished(self, serial: int) -> bool:
        """An orphan at rest counts as finished, as its dead caller does."""
        if self.family.controls.orphans.rows.size and self.is_at_rest(serial):
            return False
        task, workflow = self.tasks.tasks.get(serial), self.flows.workflows.get(serial)
        if workflow is not None:
            return workflow.state not in TERMINAL or has_pending_handlers(workflow)
        return task is not None and not task.finished


def make_tables(limits: Limits, parts: Mapping[str, Any]) -> ChildTables:
    """Return the tables for the tasks and workflows that were made before."""
    tables = ChildTables(parts["workflows"])
    tables.family.record_token = partial(record_token, tables.flows.journals)
    return tables


def tables_size(tables: ChildTables) -> int:
    """Return the bytes of all rows."""
    return sum([table.size for table in tables.tables()]) * _ROW_BYTES


def check(state: State) -> None:
    """Check the invariants. Raises InvariantViolation."""
    tables: ChildTables = state.parts["children"]
    family = tables.family
    _check_controls(state, tables)
    _check_waits(state, tables)
    _check_orphans(state, tables)
    unused = not len(family.links) and not len(family.jobs)
    invariant(unused or state.level >= CHILDREN_LEVEL, "children need their level", state.level)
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


def _check_controls(state: State, tables: ChildTables) -> None:
    controls = tables.family.controls
    invariant(not controls.in_use or state.level >= CONTROLS_LEVEL, "holds need their level", 0)
    for one in controls.relations():
        pairs = sorted((owner, serial) for serial, owner in one.rows.items())
        invariant(pairs == list(one.index), "index of a relation", pairs)
    for serial, task in state.tasks.items():
        is_pending = serial in controls.pending.rows and not task.finished
        is_held = is_pending or serial in controls.held.rows
        is_held = is_held or (task.is_at_rest and task.parked)
        if is_held or task.flow is None:
            invariant(is_held == (task.parked and task.state is SUSPENDED), "held tasks", serial)
        invariant(task.finished or serial not in controls.exits, "an exit is final", serial)
    for run in controls.held.rows.values():
        has_cause = run in controls.pauses or -run in controls.kept
        invariant(has_cause or run in controls.due, "a hold has its pause", run)
    for run in controls.pauses:
        is_needed = run in state.tasks or run in tables.family.children
        invariant(is_needed or run in controls.due, "a pause goes with its family", run)
    for run in controls.pending.rows.values():
        may_run = run in state.tasks and state.tasks[run].state not in {COMPLETED, CANCELLED}
        invariant(may_run or run in controls.exits, "an end triggers the cleanups", run)
    for serial in [*controls.active.rows, *filter(controls.has_cleanups, controls.exits)]:
        invariant(tables.is_active(serial) or serial in controls.due, "cleanups wait", serial)


def _check_waits(state: State, tables: ChildTables) -> None:
    controls, blocks = tables.family.controls, state.lock_tables.blocks
    rows = controls.covered.size + controls.kept.size + controls.exiting.size
    invariant(not rows or state.level >= OUTLASTING_LEVEL, "these waits need their level", rows)
    working = sorted((at, serial) for serial, covers in controls.covered.items() for at in covers)
    invariant(working == list(blocks.working), "index of covered work", working)
    keepers = sorted((turn, run) for run, kept in controls.kept.items() for turn in kept.turns)
    invariant(keepers == list(controls.keepers), "index of kept turns", keepers)
    for serial in controls.covered:
        may_work = tables.is_active(serial) or serial in controls.exiting
        invariant(may_work or serial in controls.due, "covered work has not ended", serial)
    for run in controls.kept:
        is_needed = blocks.working_under((run, 0)) > 0
        invariant(is_needed or run in controls.due, "a turn is kept for cleanups", run)
    for run in controls.exiting:
        invariant(run in state.tasks and state.tasks[run].state is DEAD, "a dead run exits", run)


def _check_orphans(state: State, tables: ChildTables) -> None:
    controls = tables.family.controls
    orphans = controls.orphans.rows
    invariant(not orphans.size or state.level >= ORPHANS_LEVEL, "orphans need their level", 0)
    for serial, task in state.tasks.items():
        rests = task.lease is None and must_rest(tables.tasks, task)
        invariant(task.is_at_rest == rests, "an orphan without a lease is at rest", serial)
        invariant(not rests or task.state in (SCHEDULED, SUSPENDED), "an orphan waits", serial)
    for serial, run in orphans.items():
        exists = tables.is_at_rest(serial) or tables.is_unfinished(serial)
        invariant(exists, "an orphan is unfinished", serial)
        may_continue = tables.is_at_rest(run) or tables.is_unfinished(run)
        is_dead = run in state.tasks and state.tasks[run].state is DEAD
        invariant(is_dead or may_continue or run in controls.due, "an orphan has a cause", serial)
    for serial in controls.finishing.rows:
        is_working = serial in orphans and (serial in controls.due or not tables.is_at_rest(serial))
        invariant(is_working, "a finishing orphan is not at rest", serial)


def _is_due(tables: ChildTables, kind: JobKind, parent: int, child: int) -> bool:
    return any(
        job.kind == kind and job.parent == parent and job.first <= child <= job.last
        for job in tables.family.jobs.values()
    )
