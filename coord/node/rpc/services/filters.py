"""Reads the filter of a listing or a bulk action from its request."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from enum import IntEnum

from coord.core.base.bounds import check_labels, check_utf8_size, too_large, validate_name
from coord.core.base.limits import LIMITS
from coord.core.base.request import labels_of
from coord.core.search.filters import Filter
from coord.core.tasks.states import TaskState
from coord.core.workflows.definitions.validation import check_attributes
from coord.core.workflows.state.records import Facts, WorkflowState
from coord.core.workflows.state.search_index import Between, Ranges
from coord.node.codec.errors import CodecError
from coord.node.codec.workflows.definitions import facts_in, value_in
from coord.node.rpc.services.context import checked
from coord.node.runtime import errors
from coord.pb.bulk_pb2 import BulkFindRequest, TaskFilter, WorkflowFilter
from coord.pb.task_pb2 import ListTasksRequest
from coord.pb.wait_pb2 import ListTaskApprovalsRequest
from coord.pb.workflow_pb2 import FactRange, ListWorkflowsRequest

type _TaskListing = ListTasksRequest | ListTaskApprovalsRequest
type _Request = _TaskListing | ListWorkflowsRequest | BulkFindRequest


def task_filter(namespace: str, request: _Request, tasks: _TaskListing | TaskFilter) -> Filter:
    """Return a filter for tasks. `tasks` has the conditions that only tasks can meet; in a listing,
    it is the request itself. Raises CallError if the filter is invalid."""
    if len(tasks.labels) > LIMITS.max_labels:
        checked(too_large("labels", len(tasks.labels), LIMITS.max_labels, "items"))
    labels = dict(tasks.labels)
    checked(validate_name("type", tasks.type, empty_allowed=True) or check_labels(labels))
    return _shared(namespace, request)._replace(
        name=tasks.queue,
        states=_states(tasks.states, TaskState),
        type=tasks.type,
        labels=labels_of(labels),
    )


def workflow_filter(
    namespace: str, request: _Request, workflows: ListWorkflowsRequest | WorkflowFilter
) -> Filter:
    """Do the same as `task_filter` for workflows."""
    states = _states(workflows.states, WorkflowState)
    if isinstance(workflows, ListWorkflowsRequest) and workflows.state:
        states |= _states([workflows.state], WorkflowState, "state")
    return _shared(namespace, request)._replace(
        name=workflows.name,
        states=states,
        attributes=_attributes(workflows),
        ranges=_ranges(workflows.ranges),
    )


def _shared(namespace: str, request: _Request) -> Filter:
    if len(request.ids) > LIMITS.max_batch_items:
        checked(too_large("ids", len(request.ids), LIMITS.max_batch_items, "items"))
    checked(check_utf8_size("error", request.error, LIMITS.max_note_bytes))
    return Filter(
        namespace,
        error=request.error.casefold(),
        since_unix_ms=request.since_unix_ms,
        until_unix_ms=request.until_unix_ms,
        ids=frozenset(request.ids),
    )


def _states(numbers: Sequence[int], kind: type[IntEnum], field: str = "states") -> frozenset[int]:
    states = frozenset(numbers)
    if unknown := states.difference(kind):
        names = ", ".join(one.name for one in kind)
        why = f"{field}: {min(unknown)} is not a valid {kind.__name__}; it must be one of {names}"
        raise errors.invalid(why, field)
    return states


def _attributes(workflows: ListWorkflowsRequest | WorkflowFilter) -> Facts:
    try:
        attributes = facts_in(workflows.attributes)
    except CodecError as error:
        raise errors.invalid(str(error), "attributes") from error
    checked(check_attributes("attributes", attributes))
    return attributes


def _ranges(ranges: Mapping[str, FactRange]) -> Ranges:
    if len(ranges) > LIMITS.max_facts:
        raise errors.invalid(f"ranges has more than {LIMITS.max_facts} items", "ranges")
    return tuple([(name, _range(name, ranges[name])) for name in sorted(ranges)])


def _range(name: str, wanted: FactRange) -> Between:
    low, high = value_in(wanted.low), value_in(wanted.high)
    given = [value for value in (low, high) if value is not None]
    checked(check_attributes("ranges", tuple([(name, value) for value in given])))
    kinds = {type(value) for value in given}
    if kinds == {int}:
        return Between(int, low, high)
    if kinds == {str}:
        return Between(str, low, high)
    why = "a range must have one or two bounds, either integers or strings"
    raise errors.invalid(f"ranges[{name!r}]: {why}", "ranges")
