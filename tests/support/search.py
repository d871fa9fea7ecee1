"""Searches of a state, without a node."""

from __future__ import annotations

from coord.core.base.paging import Step
from coord.core.search.filters import Filter
from coord.core.search.steps import find_workflows
from coord.core.state import State
from coord.core.workflows.state.tables import flow_tables


def workflow_ids(state: State, where: Filter, count: int = 100) -> list[str]:
    """Return the IDs of all matching workflows, newest first, in steps of at most `count`."""
    step, found = Step((), state.revision + 1, False), list[str]()
    while not step.done:
        step = find_workflows(state, where, count, step.after, reverse=True)
        assert len(step.found) <= count
        found += [flow_tables(state).workflows[serial].name[1] for serial in step.found]
    return found
