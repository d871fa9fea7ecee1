"""The steps of a search (see `coord.core.base.paging`). Each one takes a bounded number of
candidates from the best index, and tests them against the filter."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from itertools import islice
from typing import Final

from coord.core.auth.grants import Grants
from coord.core.base.paging import Step
from coord.core.base.sorted_keys import SortedKeys
from coord.core.children.roots import root_step
from coord.core.search.filters import Filter
from coord.core.state import State
from coord.core.tasks.queries import task_step
from coord.core.tasks.records import Task, serial_of
from coord.core.tasks.states import TaskState
from coord.core.workflows.state.tables import flow_tables

SEARCHED_ROWS: Final = 500
"""The most tasks or workflows that one step tests."""

# An error has up to 16 KiB, and folding its case takes longer than all other tests together.
_SEARCHED_ERROR_CHARACTERS: Final = 200_000
_SEARCHED_WORKFLOW_ERRORS: Final = 50  # their length is not known until they are composed


def find_tasks(
    state: State,
    where: Filter,
    count: int,
    after: int,
    *,
    reverse: bool = False,
    roots: bool = False,
    parked: bool = False,
    caller: Grants | None = None,
    also: Callable[[Task], bool] | None = None,
) -> Step:
    """Return the serials of up to `count` matching tasks after `after`, in submission order or its
    reverse. `roots` and `caller` are as in `root_step`, and `also` is a further condition.
    `parked` promises that only parked tasks meet it."""
    rows = min(count, SEARCHED_ROWS) if where.is_indexed and also is None else SEARCHED_ROWS
    states = [TaskState(one) for one in sorted(where.states)]
    if roots:
        queue = where.namespace, where.name
        seen = root_step(state, queue, states, rows, after, caller, reverse=reverse)
    elif where.ids:
        serials = [one for one in map(serial_of, where.ids) if one in state.tasks]
        seen = _listed(serials, rows, after, reverse=reverse)
    elif parked:
        seen = _first(_in_index(state.task_tables.parked_tasks, where, after, reverse), rows, after)
    elif states == [TaskState.DEAD] and not where.name:  # however many queues there are
        seen = _first(_in_index(state.task_tables.dead, where, after, reverse), rows, after)
    else:
        seen = task_step(state, where.name, states, rows, after, where.namespace, reverse)
    found: list[int] = []
    characters = 0
    for task in state.tasks.records(seen.found):
        if where.matches_task(task) and (also is None or also(task)):
            found.append(task.serial)
        if where.error:
            characters += len(task.last_error)
            characters += len(task.given_back.reason) if task.given_back else 0
        if len(found) == count or characters > _SEARCHED_ERROR_CHARACTERS:
            return _cut(seen, found, task.serial)
    return Step(tuple(found), seen.after, seen.done)


def find_workflows(
    state: State, where: Filter, count: int, after: int, *, reverse: bool = False
) -> Step:
    """Do the same as `find_tasks` for workflows. Only the reverse order has an index."""
    tables, rows = flow_tables(state), _SEARCHED_WORKFLOW_ERRORS if where.error else SEARCHED_ROWS
    if where.ids:
        serials = [tables.by_name.get((where.namespace, one)) for one in where.ids]
        seen = _listed(filter(None, serials), rows, after, reverse=reverse)
    elif reverse:
        only_state = min(where.states) if len(where.states) == 1 else 0
        indexed = tables.attributes.find(
            where.namespace, where.name, only_state, where.attributes, after, where.ranges
        )
        seen = _first(indexed, rows, after)
    else:
        seen = _first(tables.workflows.keys_between(after, inclusive=(False, False)), rows, after)
    found: list[int] = []
    for workflow in tables.workflows.records(seen.found):
        if where.matches_workflow(state, workflow):
            found.append(workflow.serial)
            if len(found) == count:
                return _cut(seen, found, workflow.serial)
    return Step(tuple(found), seen.after, seen.done)


def _in_index(
    index: SortedKeys[tuple[str, int]], where: Filter, after: int, reverse: bool
) -> Iterable[int]:
    """Yield the serials after `after` from an index by namespace and serial."""
    start, namespace = (where.namespace, after), where.namespace
    low, high = ((namespace, 0), start) if reverse else (start, (namespace + "\0", 0))
    return (serial for _, serial in index.between(low, high, (False, False), reverse))


def _listed(serials: Iterable[int], rows: int, after: int, *, reverse: bool) -> Step:
    following = {one for one in serials if (one < after if reverse else one > after)}
    return _first(sorted(following, reverse=reverse), rows, after)


def _first(serials: Iterable[int], rows: int, after: int) -> Step:
    some = tuple(islice(serials, rows + 1))
    return Step(some[:rows], some[:rows][-1] if some else after, len(some) <= rows)


def _cut(seen: Step, found: list[int], last: int) -> Step:
    """Return a step that has tested the candidates up to `last`."""
    if last == seen.found[-1]:
        return Step(tuple(found), seen.after, seen.done)
    return Step(tuple(found), last, False)
