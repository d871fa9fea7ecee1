"""Workflows.Wait: a call that waits until a workflow has changed, or has ended.

A follower does the waiting itself, based on its own log, and asks the leader only when something
has happened. So a wait of an hour keeps no room for its answer."""

from __future__ import annotations

import asyncio
from functools import partial

from coord.core.base.values import Read
from coord.core.workflows.queries.views import WorkflowInfo, get_workflow
from coord.core.workflows.state.records import NOT_ENDED, TERMINAL, WorkflowEvent
from coord.node.rpc.call import Call, Handler
from coord.node.rpc.services.context import Backend, checked
from coord.node.rpc.services.workflows.messages import MAX_WORKFLOW_BYTES, workflow_response
from coord.node.runtime.watches import Subject, subject
from coord.pb import workflow_pb2 as pb

_ENDED = frozenset(int(state) for state in TERMINAL)


class WorkflowWaits:
    """The implementation of the Wait method."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend

    async def wait(self, call: Call) -> bytes:
        """Return the workflow once it has changed, or the time is over."""
        request, backend = call.parse(pb.WaitWorkflowRequest), self._backend
        loop, until = asyncio.get_running_loop(), backend.wait_until(call, request.wait_ms)
        with backend.parked(call), backend.watches.watch([_subject(call, request)]) as watch:
            await backend.newest()
            while not _is_enough(request, self._find(call, request)):
                if not await watch.wait(until - loop.time()):
                    break
            await call.room(MAX_WORKFLOW_BYTES)
            return await backend.with_values(call, partial(self._response, call, request))

    def _find(self, call: Call, request: pb.WaitWorkflowRequest) -> WorkflowInfo:
        state = self._backend.state
        return checked(get_workflow(state, request.id, call.namespace, bare=True))

    def _response(self, call: Call, request: pb.WaitWorkflowRequest, read: Read) -> bytes:
        question = pb.GetWorkflowRequest(id=request.id, without_nodes=request.without_nodes)
        backend = self._backend
        return backend.show(workflow_response(backend.state, question, call.namespace, read))

    async def relay(self, call: Call, forward: Handler) -> bytes:
        """Do the same as `wait` on a follower, which asks the leader with `forward`."""
        request, backend = call.parse(pb.WaitWorkflowRequest), self._backend
        loop, until = asyncio.get_running_loop(), backend.wait_until(call, request.wait_ms)
        question = pb.WaitWorkflowRequest()
        question.CopyFrom(request)
        question.wait_ms = 0
        with backend.parked(call), backend.watches.watch([_subject(call, request)]) as watch:
            while True:
                await call.room(MAX_WORKFLOW_BYTES)
                answer = await forward(call.with_request(question))
                told = pb.GetWorkflowResponse.FromString(answer).workflow
                if loop.time() >= until or _is_enough(request, told):
                    return answer
                del answer, told
                call.settle()
                await watch.wait(until - loop.time())


def _subject(call: Call, request: pb.WaitWorkflowRequest) -> Subject:
    """Return what happens when the call may be answered."""
    every_change = request.after_revision or request.for_handlers
    kind = WorkflowEvent.CHANGED if every_change else WorkflowEvent.ENDED
    return subject(kind, (call.namespace, request.id))


def _is_enough(request: pb.WaitWorkflowRequest, info: WorkflowInfo | pb.WorkflowInfo) -> bool:
    """Return whether a workflow is as far as the caller waits for."""
    cleans_up = request.for_handlers and any(one.state in NOT_ENDED for one in info.handlers)
    if int(info.state) in _ENDED and not cleans_up:
        return True
    return 0 < request.after_revision < info.mod_revision
