"""coord.v1.Bulk: the search that counts and selects the tasks or workflows of a bulk action."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from typing import Final

from coord.core.base.access import ALL_NAMES, Need, Span, Thing, Verb, only
from coord.core.base.bounds import (
    check_range,
    too_large,
    validate_name,
)
from coord.core.base.limits import LIMITS
from coord.core.base.paging import DEFAULT_LIST_ITEMS
from coord.core.bulk.queries import Search, next_tasks, next_workflows
from coord.core.bulk.rules import (
    TASK_STATES,
    WORKFLOW_STATES,
    check_new_priority,
    check_states,
    wanted_states,
)
from coord.core.state import State
from coord.core.tasks.errors import queue_not_found
from coord.node.codec.tasks.bulk import MAX_STATES
from coord.node.rpc.call import Call, Method, read_method
from coord.node.rpc.services.context import Backend, checked
from coord.node.rpc.services.filters import task_filter, workflow_filter
from coord.node.runtime import errors
from coord.pb import bulk_pb2 as pb

_STEPS_PER_CALL: Final = 40
_MAX_RESPONSE_BYTES: Final = LIMITS.max_batch_items * (LIMITS.max_name_bytes + 8)


def _queues(state: State, namespace: str, call: Call) -> Iterable[Span]:
    request = call.parse(pb.BulkFindRequest)
    return () if request.HasField("workflows") else (_span(request.tasks.queue),)


def _definitions(state: State, namespace: str, call: Call) -> Iterable[Span]:
    request = call.parse(pb.BulkFindRequest)
    return (_span(request.workflows.name),) if request.HasField("workflows") else ()


def _span(name: str) -> Span:
    return only(name) if name else ALL_NAMES


class BulkService:
    """The commands of bulk actions need no service."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend

    def methods(self) -> Iterable[Method]:
        """Return the methods of this service."""
        needs = (
            Need(Verb.READ, Thing.QUEUE, _queues),
            Need(Verb.READ, Thing.WORKFLOW, _definitions),
        )
        yield read_method("/coord.v1.Bulk/Find", self.find, needs, _MAX_RESPONSE_BYTES)

    async def find(self, call: Call) -> bytes:
        """Return one page of matches. Other requests are served between its steps."""
        request, backend = call.parse(pb.BulkFindRequest), self._backend
        search = _search_in(request, call.namespace)
        state = await backend.read(call, answer_bytes=_MAX_RESPONSE_BYTES)
        checked(check_range("revision", request.revision, 0, state.revision))
        queue = request.tasks.queue
        if queue and not request.after and (call.namespace, queue) not in state.queues:
            checked(queue_not_found(queue))
        search = search._replace(revision=request.revision or state.revision)
        response = pb.BulkFindResponse(
            revision=search.revision, next=request.after, searched_revision=state.revision
        )
        for _ in range(_STEPS_PER_CALL):
            if not _extend(response, backend.state, request, search):
                break
            await asyncio.sleep(0)
        return backend.show(response)


def _extend(
    response: pb.BulkFindResponse, state: State, request: pb.BulkFindRequest, search: Search
) -> bool:
    """Add the matches of one step to a response. Return whether it has room for another step."""
    next_step = next_tasks if request.HasField("tasks") else next_workflows
    step = next_step(state, search, response.next)
    ids, room = [], (request.limit or DEFAULT_LIST_ITEMS) - len(response.ids)
    response.next = 0 if step.done else step.after
    is_full = False
    for serial, run_id, exclusion in step.found:
        if exclusion:
            response.excluded[exclusion] += 1
            continue
        ids.append(run_id)
        if len(ids) == room and not request.count_all:
            response.next, is_full = serial, True
            break
    response.count += len(ids)
    response.ids.extend(ids[:room])
    return not is_full and not step.done


def _search_in(request: pb.BulkFindRequest, namespace: str) -> Search:
    """Return the search of a request, without its revision. Raises CallError if it is invalid."""
    tasks, workflows, is_tasks = request.tasks, request.workflows, request.HasField("tasks")
    if not is_tasks and not request.HasField("workflows"):
        raise errors.invalid("set either tasks or workflows", "filter")
    states = tasks.states if is_tasks else workflows.states
    if len(states) > MAX_STATES:
        checked(too_large("states", len(states), MAX_STATES, "items"))
    of = TASK_STATES if is_tasks else WORKFLOW_STATES
    priority = request.priority if request.HasField("priority") else None
    checked(
        check_states(request.action, states, of)
        or check_new_priority(request.action, priority)
        or check_range("limit", request.limit, 0, LIMITS.max_batch_items)
        or validate_name("queue", tasks.queue, empty_allowed=True)
        or validate_name("name", workflows.name, empty_allowed=True)
    )
    if is_tasks:
        where = task_filter(namespace, request, tasks)
    else:
        where = workflow_filter(namespace, request, workflows)
    where = where._replace(states=wanted_states(request.action, states, of))
    return Search(request.action, where, 0, priority)
