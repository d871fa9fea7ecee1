"""The search for the tasks or workflows of a bulk action, in steps of bounded work.

The order is oldest first, so a parent comes before its children. A child that was cancelled before
its parent would make the parent fail instead."""

from __future__ import annotations

from itertools import islice
from typing import Final

from coord.common.records import NamedTuple
from coord.core.base.paging import Step
from coord.core.base.request import Labels
from coord.core.bulk.rules import (
    LEFT_TO_CALLER,
    TASK_STATES,
    WORKFLOW_STATES,
    Action,
    is_covered,
    task_exclusion,
    workflow_exclusion,
)
from coord.core.state import State
from coord.core.tasks.causes import Cause, error_text
from coord.core.tasks.lifecycle.descendants import is_left_to_caller
from coord.core.tasks.queries import task_step
from coord.core.tasks.records import Task, serial_of
from coord.core.tasks.states import TaskState
from coord.core.workflows.queries.reasons import whole_reason
from coord.core.workflows.state.records import Facts, Workflow
from coord.core.workflows.state.search_index import Ranges, has_all, is_within
from coord.core.workflows.state.tables import flow_tables

_STEP_ROWS: Final = 500
_REPLACED: Final = "replaced or dropped in favour of another task with its key"
_REPLACING_CAUSES: Final = frozenset({Cause.MADE_WAY, Cause.KEY_IN_USE})


class Search(NamedTuple):
    """See coord.v1.BulkFindRequest. `name` is the queue, or the name of the definition. `states`
    is never empty, and `error` is case-folded."""

    action: int
    namespace: str
    revision: int
    states: frozenset[int]
    name: str = ""
    error: str = ""
    since_unix_ms: int = 0
    until_unix_ms: int = 0
    ids: tuple[str, ...] = ()
    type: str = ""
    labels: Labels = ()
    attributes: Facts = ()
    ranges: Ranges = ()
    priority: int | None = None

    def covers(self, run: Task | Workflow) -> bool:
        """Return whether the count at `revision` has included a run that matches now. If a change
        can make a run match, only one that has not changed since is certain to have matched."""
        of = TASK_STATES if isinstance(run, Task) else WORKFLOW_STATES
        if self.error or self.attributes or self.ranges:
            return run.mod_revision <= self.revision
        if self.states == of[self.action]:
            return is_covered(self.action, self.revision, run)
        if isinstance(run, Task) and run.state is TaskState.CLAIMED:
            return run.token <= self.revision  # the revision of its claim
        return run.mod_revision <= self.revision

    def includes_time(self, unix_ms: int) -> bool:
        until_ms = self.until_unix_ms
        return unix_ms >= self.since_unix_ms and (not until_ms or unix_ms < until_ms)


class Match(NamedTuple):
    """A task or workflow that matches. With an `exclusion`, the action leaves it alone."""

    serial: int
    id: str
    exclusion: str


def next_tasks(state: State, search: Search, after: int) -> Step:
    """Examine the next tasks after a serial, and return a `Match` for each that matches."""
    if search.ids:
        step = _listed([serial_of(one) for one in search.ids], after)
    else:
        states = [TaskState(one) for one in search.states]
        step = task_step(state, search.name, states, _STEP_ROWS, after, search.namespace)
    return _matches(step, search, [_match_task(state, search, one) for one in step.found])


def next_workflows(state: State, search: Search, after: int) -> Step:
    """Do the same as `next_tasks` for workflows."""
    tables = flow_tables(state)
    if search.ids:
        names = [(search.namespace, one) for one in search.ids]
        step = _listed([tables.by_name[name] for name in names if name in tables.by_name], after)
    else:
        keys = tables.workflows.keys_between(after, inclusive=(False, False))
        serials = tuple(islice(keys, _STEP_ROWS))
        step = Step(serials, serials[-1] if serials else after, len(serials) < _STEP_ROWS)
    return _matches(step, search, [_match_workflow(state, search, one) for one in step.found])


def _listed(serials: list[int], after: int) -> Step:
    return Step(tuple(sorted({one for one in serials if one > after})), after, True)


def _matches(step: Step, search: Search, matches: list[Match | None]) -> Step:
    found = tuple([one for one in matches if one is not None])
    return Step(found, step.after, step.done or step.after >= search.revision)


def _match_task(state: State, search: Search, serial: int) -> Match | None:
    task, tables = state.tasks.get(serial), state.task_tables
    if task is None or not _fits(search, task):
        return None

    def exclusion(one: Task) -> str:
        if search.action == Action.RETRY and one.cause and one.cause[0] in _REPLACING_CAUSES:
            return _REPLACED
        return task_exclusion(tables, search.action, one, state.level, search.priority)

    def is_selected(one: Task) -> bool:
        is_listed = not search.ids or one.task_id in search.ids
        return is_listed and _fits(search, one) and not exclusion(one)

    if search.action == Action.RETRY and is_left_to_caller(
        tables, serial, task.mod_revision, search.revision, is_selected
    ):
        return Match(serial, task.task_id, LEFT_TO_CALLER)
    return Match(serial, task.task_id, exclusion(task))


def _fits(search: Search, task: Task) -> bool:
    return not (
        task.queue[0] != search.namespace
        or task.state not in search.states
        or not search.covers(task)
        or (search.name and task.queue[1] != search.name)
        or (search.type and task.type != search.type)
        or (search.labels and not set(task.labels).issuperset(search.labels))
        or not search.includes_time(task.submitted_wall_ms)
        or (search.error and search.error not in error_text(task).casefold())
    )


def _match_workflow(state: State, search: Search, serial: int) -> Match | None:
    tables = flow_tables(state)
    one = tables.workflows[serial]
    if (
        one.name[0] != search.namespace
        or not one.retention_ms  # it is being purged
        or one.state not in search.states
        or not search.covers(one)
        or (search.name and tables.stored(one).definition.name != search.name)
        or (search.attributes and not has_all(one, search.attributes))
        or (search.ranges and not is_within(one, search.ranges))
        or not search.includes_time(one.started_wall_ms)
    ):
        return None
    if search.error and search.error not in whole_reason(state, tables, one, one.why).casefold():
        return None
    if search.action == Action.RETRY and is_left_to_caller(
        tables.tasks, serial, one.stopped, search.revision
    ):
        return Match(serial, one.name[1], LEFT_TO_CALLER)
    return Match(serial, one.name[1], workflow_exclusion(tables, search.action, one))
