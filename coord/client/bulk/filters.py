"""Puts a `TaskFilter` or `WorkflowFilter` into the request of a listing or a bulk action."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from coord.client.bulk.types import TaskFilter, WorkflowFilter
from coord.client.types import TaskState
from coord.client.workflow_types import WorkflowState
from coord.client.workflows.convert import search_messages
from coord.pb.task_pb2 import ListTasksRequest, TaskSearch


def combined[F: (TaskFilter, WorkflowFilter)](kind: type[F], where: F | None, **others: Any) -> F:
    """Return `where` with the conditions that a method takes as separate arguments."""
    if where is None:
        where = kind()
    elif not isinstance(where, kind):
        raise TypeError(f"where must be a {kind.__name__}, not {type(where).__name__}")
    given = {name: value for name, value in others.items() if value}
    for name in given:
        if getattr(where, name):
            raise ValueError(f"the filter on {name} is given twice: pass it only in `where`")
    return replace(where, **given)


def shared_fields(where: TaskFilter | WorkflowFilter) -> dict[str, Any]:
    """Return the fields of a request for the conditions that both kinds of filter have."""
    if isinstance(where.ids, str):
        raise TypeError("ids must be a list of IDs, not a single string")
    return {
        "error": where.error,
        "since_unix_ms": where.since_unix_ms,
        "until_unix_ms": where.until_unix_ms,
        "ids": () if where.ids is None else list(where.ids) or [""],  # nothing has the empty ID
    }


def own_fields(where: TaskFilter | WorkflowFilter) -> dict[str, Any]:
    """Return the fields for the other conditions."""
    kind = TaskState if isinstance(where, TaskFilter) else WorkflowState
    # The two enumerations use the same numbers for different states.
    if not all(isinstance(one, kind) for one in where.states):
        raise TypeError(f"states must be a list of {kind.__name__} values, not {where.states!r}")
    states = [int(one) for one in where.states]
    if isinstance(where, TaskFilter):
        return {"queue": where.queue, "states": states, "type": where.type, "labels": where.labels}
    equal, ranges = search_messages(where.attributes)
    return {"name": where.name, "states": states, "attributes": equal, "ranges": ranges}


def listing_fields(where: TaskFilter | WorkflowFilter) -> dict[str, Any]:
    """Return the fields of a listing's request for all conditions."""
    fields = own_fields(where) | shared_fields(where)
    if isinstance(where, WorkflowFilter) and len(where.states) == 1 and all(where.states):
        (fields["state"],) = fields.pop("states")  # which nodes of every release apply
    return fields


def search_request(where: TaskFilter, search: TaskSearch, **others: Any) -> ListTasksRequest:
    """Return the request for the newest matching tasks. A condition goes into `search` if it can,
    because nodes of every release apply it there."""
    fields = listing_fields(where)
    movable = ["type", "labels", "since_unix_ms", *([] if search.parked else ["error"])]
    moved = TaskSearch(**{name: fields.pop(name) for name in movable})
    moved.MergeFrom(search)
    return ListTasksRequest(search=moved, omit_payload=True, **fields, **others)
