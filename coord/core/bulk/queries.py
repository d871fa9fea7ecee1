"""The search for the tasks or workflows of a bulk action, in steps of bounded work.

The order is oldest first, so a parent comes before its children. A child that was cancelled before
its parent would make the parent fail instead."""

from __future__ import annotations

from typing import Final

from coord.common.records import NamedTuple
from coord.core.base.paging import Step
from coord.core.bulk.rules import (
    LEFT_TO_CALLER,
    TASK_STATES,
    WORKFLOW_STATES,
    Action,
    is_covered,
    task_exclusion,
    workflow_exclusion,
)
from coord.core.search.filters import Filter
from coord.core.search.steps import find_tasks, find_workflows
from coord.core.state import State
from coord.core.tasks.causes import Cause
from coord.core.tasks.lifecycle.descendants import is_left_to_caller
from coord.core.tasks.records import Task
from coord.core.tasks.states import TaskState
from coord.core.workflows.state.records import Workflow
from coord.core.workflows.state.tables import flow_tables

_STEP_ROWS: Final = 500
_REPLACED: Final = "replaced or dropped in favour of another task with its key"
_REPLACING_CAUSES: Final = frozenset({Cause.MADE_WAY, Cause.KEY_IN_USE})


class Search(NamedTuple):
    """See coord.v1.BulkFindRequest. `where.states` is never empty."""

    action: int
    where: Filter
    revision: int
    priority: int | None = None

    def covers(self, run: Task | Workflow) -> bool:
        """Return whether the count at `revision` has included a run that matches now. If a change
        can make a run match, only one that has not changed since is certain to have matched."""
        of = TASK_STATES if isinstance(run, Task) else WORKFLOW_STATES
        if self.where.error or self.where.attributes or self.where.ranges:
            return run.mod_revision <= self.revision
        if self.where.states == of[self.action]:
            return is_covered(self.action, self.revision, run)
        if isinstance(run, Task) and run.state is TaskState.CLAIMED:
            return run.token <= self.revision  # the revision of its claim
        return run.mod_revision <= self.revision


class Match(NamedTuple):
    """A task or workflow that matches. With an `exclusion`, the action leaves it alone."""

    serial: int
    id: str
    exclusion: str


def next_tasks(state: State, search: Search, after: int) -> Step:
    """Examine the next tasks after a serial, and return a `Match` for each that matches."""
    step = find_tasks(state, search.where, _STEP_ROWS, after)
    return _matches(step, search, [_match_task(state, search, one) for one in step.found])


def next_workflows(state: State, search: Search, after: int) -> Step:
    """Do the same as `next_tasks` for workflows."""
    step = find_workflows(state, search.where, _STEP_ROWS, after)
    return _matches(step, search, [_match_workflow(state, search, one) for one in step.found])


def _matches(step: Step, search: Search, matches: list[Match | None]) -> Step:
    found = tuple([one for one in matches if one is not None])
    return Step(found, step.after, step.done or step.after >= search.revision)


def _match_task(state: State, search: Search, serial: int) -> Match | None:
    task, tables = state.tasks[serial], state.task_tables
    if not search.covers(task):
        return None

    def exclusion(one: Task) -> str:
        if search.action == Action.RETRY and one.cause and one.cause[0] in _REPLACING_CAUSES:
            return _REPLACED
        return task_exclusion(tables, search.action, one, state.level, search.priority)

    def is_selected(one: Task) -> bool:
        return search.where.matches_task(one) and search.covers(one) and not exclusion(one)

    if search.action == Action.RETRY and is_left_to_caller(
        tables, serial, task.mod_revision, search.revision, is_selected
    ):
        return Match(serial, task.task_id, LEFT_TO_CALLER)
    return Match(serial, task.task_id, exclusion(task))


def _match_workflow(state: State, search: Search, serial: int) -> Match | None:
    tables = flow_tables(state)
    one = tables.workflows[serial]
    if not one.retention_ms or not search.covers(one):  # without one, it is being purged
        return None
    if search.action == Action.RETRY and is_left_to_caller(
        tables.tasks, serial, one.stopped, search.revision
    ):
        return Match(serial, one.name[1], LEFT_TO_CALLER)
    return Match(serial, one.name[1], workflow_exclusion(tables, search.action, one))
