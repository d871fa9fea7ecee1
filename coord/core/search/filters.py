"""The conditions that select tasks or workflows. Listings and bulk actions share them, so a listing
shows what an action with the same filter would consider."""

from __future__ import annotations

from coord.common.records import NamedTuple
from coord.core.base.names import DEFAULT_NAMESPACE
from coord.core.base.request import Labels
from coord.core.state import State
from coord.core.tasks.causes import error_text
from coord.core.tasks.parking import parked_reason
from coord.core.tasks.records import Task
from coord.core.workflows.queries.reasons import whole_reason
from coord.core.workflows.state.records import Facts, Workflow
from coord.core.workflows.state.search_index import Ranges, has_all, is_within
from coord.core.workflows.state.tables import flow_tables


class Filter(NamedTuple):
    """See coord.v1.BulkFindRequest. An empty field matches everything in the namespace."""

    namespace: str = DEFAULT_NAMESPACE
    name: str = ""  # of the queue, or of the definition
    states: frozenset[int] = frozenset()
    error: str = ""  # case-folded
    since_unix_ms: int = 0
    until_unix_ms: int = 0
    ids: frozenset[str] = frozenset()
    type: str = ""
    labels: Labels = ()
    attributes: Facts = ()
    ranges: Ranges = ()
    searches_parked_reason: bool = False  # `error` may also be part of why a task is parked

    @property
    def is_indexed(self) -> bool:
        """Whether an index answers the filter, because it has at most a name and states."""
        return self == Filter(self.namespace, self.name, self.states)

    def matches_task(self, task: Task) -> bool:
        """Return whether a task meets all conditions."""
        return (
            task.queue[0] == self.namespace
            and (not self.labels or all(map(task.labels.__contains__, self.labels)))
            and (not self.type or task.type == self.type)
            and (not self.name or task.queue[1] == self.name)
            and (not self.states or task.state in self.states)
            and (not self.ids or task.task_id in self.ids)
            and self._includes_time(task.submitted_wall_ms)
            and (not self.error or self._has_error(task))
        )

    def matches_workflow(self, state: State, workflow: Workflow) -> bool:
        """Return whether a workflow meets all conditions."""
        tables = flow_tables(state)
        return (
            workflow.name[0] == self.namespace
            and (not self.states or workflow.state in self.states)
            and (not self.name or tables.stored(workflow).definition.name == self.name)
            and (not self.attributes or has_all(workflow, self.attributes))
            and (not self.ranges or is_within(workflow, self.ranges))
            and (not self.ids or workflow.name[1] in self.ids)
            and self._includes_time(workflow.started_wall_ms)
            and (
                not self.error
                or self.error in whole_reason(state, tables, workflow, workflow.why).casefold()
            )
        )

    def _has_error(self, task: Task) -> bool:
        if self.searches_parked_reason and self.error in parked_reason(task).casefold():
            return True
        return self.error in error_text(task).casefold()

    def _includes_time(self, unix_ms: int) -> bool:
        until_ms = self.until_unix_ms
        return unix_ms >= self.since_unix_ms and (not until_ms or unix_ms < until_ms)
