"""The list of the approvals that tasks wait for, as one caller sees it."""

from __future__ import annotations

from collections.abc import Iterable

from coord.core.base.access import Thing, Verb
from coord.core.base.context import Caller
from coord.core.base.paging import page_limit
from coord.core.journal.approvals import Request
from coord.core.journal.queries import read_journal
from coord.core.state import State
from coord.core.tasks.errors import queue_not_found
from coord.core.tasks.records import Task
from coord.core.waits.errors import obstacle_text
from coord.core.waits.queries import Wanted, obstacle, pending_page
from coord.node.rpc.call import Call, Method, read_method
from coord.node.rpc.needs import queues_of, reads
from coord.node.rpc.paging import MAX_PAGE_BYTES
from coord.node.rpc.services.context import Backend, checked
from coord.node.rpc.services.filters import task_filter
from coord.pb import wait_pb2 as pb

# Without a task, the right to read any queue is enough, and the list omits the other queues.
_NEEDS = reads(Thing.QUEUE, queues_of(pb.ListTaskApprovalsRequest, lambda one: (one.task_id,)))


class ApprovalService:
    """The read of coord.v1.Waits."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend

    def methods(self) -> Iterable[Method]:
        """Yield the methods of this service."""
        yield read_method("/coord.v1.Waits/ListApprovals", self.pending, _NEEDS, MAX_PAGE_BYTES)

    async def pending(self, call: Call) -> bytes:
        """Return a page of the pending requests."""
        request, backend = call.parse(pb.ListTaskApprovalsRequest), self._backend
        where = task_filter(call.namespace, request, request)
        state = await backend.read(call, answer_bytes=MAX_PAGE_BYTES)
        if request.task_id:
            checked(read_journal(state, request.task_id, namespace=call.namespace))
        caller = backend.rules.caller(call)
        queue = call.namespace, request.queue
        may_know = caller is None or caller.may(Verb.READ, Thing.QUEUE, queue)
        if request.queue and may_know and queue not in state.queues:
            checked(queue_not_found(request.queue))
        found, cursor = pending_page(
            state,
            caller,
            Wanted(where.matches_task, request.task_id, request.decidable),
            page_limit(state.limits, request.limit),
            (request.next_revision, request.next_entry) if request.next_revision else None,
        )
        response = pb.ListTaskApprovalsResponse(
            pending=[_message(state, caller, *one) for one in found], filtered=True
        )
        response.next_revision, response.next_entry = cursor or (0, 0)
        return backend.show(response)


def _message(state: State, caller: Caller | None, task: Task, request: Request) -> pb.TaskApproval:
    terms = request.terms
    return pb.TaskApproval(
        task_id=task.task_id,
        queue=task.queue[1],
        type=task.type,
        name=request.name,
        request_id=request.request_id,
        entry=request.number,
        summary=terms.summary,
        since_unix_ms=request.entry.wall_ms,
        due_unix_ms=terms.ends_at_ms and state.ctx.wall_ms + terms.ends_at_ms - state.now_ms,
        roles=terms.roles,
        cannot_decide=obstacle_text(obstacle(caller, task, request), " or ".join(terms.roles)),
    )
