"""coord.v1.Workflows: commands, and reads behind a barrier. Waiting has its own file."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from functools import partial
from typing import Any, Final

from coord.core.auth.authorize import valid_grants
from coord.core.base.access import Need, Needs, Span, Spans, Thing, Verb
from coord.core.base.limits import LIMITS
from coord.core.base.paging import page_limit
from coord.core.base.values import MAX_READ_BYTES, Read, inline_only
from coord.core.explain.workflow import explain_workflow
from coord.core.state import State
from coord.core.tasks.commands.shared import span_of_task
from coord.core.tasks.queries import check_held
from coord.core.workflows.data.inputs import works_on
from coord.core.workflows.data.reading import too_much_to_read
from coord.core.workflows.definitions.validation import check_attributes
from coord.core.workflows.operations.common import span_of_definition, span_of_workflow
from coord.core.workflows.operations.fork import ForkWorkflow, read_by_fork
from coord.core.workflows.queries import views
from coord.core.workflows.state.records import Facts, WorkflowState
from coord.core.workflows.state.search_index import Between, Ranges
from coord.node.codec.errors import CodecError
from coord.node.codec.workflows.commands import WorkflowKind
from coord.node.codec.workflows.definitions import facts_in, value_in
from coord.node.codec.workflows.inputs import check_results
from coord.node.rpc.call import Call, Handler, Method, read_method
from coord.node.rpc.needs import named, reads
from coord.node.rpc.services.context import Backend, accepted, checked
from coord.node.rpc.services.workflows.approvals import listed_definitions, pending_page
from coord.node.rpc.services.workflows.messages import (
    MAX_WORKFLOW_BYTES,
    definition_message,
    event_message,
    fitting,
    reason_message,
    result_message,
    show_input,
    show_stuck,
    workflow_message,
    workflow_response,
)
from coord.node.rpc.services.workflows.schemas import WorkflowSchemas
from coord.node.rpc.services.workflows.waits import WorkflowWaits
from coord.node.rpc.status import refusal
from coord.node.runtime import errors
from coord.pb import workflow_pb2 as pb
from coord.pb.bulk_pb2 import WorkflowFilter

_PATH: Final = "/coord.v1.Workflows/"
_CHECKED: Final = {
    "PutDefinition": WorkflowKind.PUT_DEFINITION,
    "Start": WorkflowKind.START_WORKFLOW,
    "Decide": WorkflowKind.DECIDE,
}
_MAX_PAGE_ITEMS: Final = 1_000
_EXAMINED_AT_ONCE: Final = 50  # workflows of a list, for exhausted budgets


def _definition_of(state: State, namespace: str, call: Call) -> Iterable[Span]:
    name = call.parse(pb.GetDefinitionRequest).definition
    return (span_of_definition(state, namespace, name),)


def _workflow_in(kind: Any) -> Spans:
    """Return a function that returns the definition of the workflow that a request names."""

    def spans(state: State, namespace: str, call: Call) -> Iterable[Span]:
        return (span_of_workflow(state, namespace, call.parse(kind).id),)

    return spans


_reads: Final = partial(reads, Thing.WORKFLOW)


def _results_read(state: State, namespace: str, call: Call) -> Iterable[Span]:
    """Return the definition of the workflow whose results are read, unless the caller holds a
    task that works on them."""
    request = call.parse(pb.NodeResultsRequest)
    task, token = request.task_id, request.fencing_token
    if task and works_on(state, namespace, task, token, request.id, request.node):
        caller = valid_grants(state, call.principal)
        if check_held(state, task, token, namespace, caller) is None:
            return ()
    return (span_of_workflow(state, namespace, request.id),)


def _queue_worked_on(state: State, namespace: str, call: Call) -> Iterable[Span]:
    """Return the queue of the task that reads results, if there is one."""
    task_id = call.parse(pb.NodeResultsRequest).task_id
    return (span_of_task(state, namespace, task_id),) if task_id else ()


_READS_RESULTS: Final[Needs] = (
    Need(Verb.READ, Thing.WORKFLOW, _results_read),
    Need(Verb.WORK, Thing.QUEUE, _queue_worked_on),
)


class WorkflowService:
    """Definitions, and workflows that were started with them."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._waits = WorkflowWaits(backend)
        self._schemas = WorkflowSchemas(backend)

    def methods(self) -> Iterable[Method]:
        """Yield the methods of this service."""
        for name, kind in _CHECKED.items():
            yield Method(f"{_PATH}{name}", self._checked(kind), needs=None, writes=True)
        yield Method(f"{_PATH}Fork", self.fork, needs=None, writes=True)
        yield self._read("GetDefinition", self.get_definition, _reads(_definition_of))
        yield self._read("ListDefinitions", self.list_definitions, _reads())
        yield self._read("Get", self.get, _reads(_workflow_in(pb.GetWorkflowRequest)))
        yield self._read(
            "List", self.list_workflows, _reads(named(pb.ListWorkflowsRequest, "name"))
        )
        yield self._read("ListApprovals", self.list_approvals, _reads(listed_definitions))
        yield self._read("Results", self.results, _READS_RESULTS)
        yield self._read("History", self.history, _reads(_workflow_in(pb.HistoryRequest)))
        yield self._read("Explain", self.explain, _reads(_workflow_in(pb.ExplainWorkflowRequest)))
        needs = _reads(_workflow_in(pb.WaitWorkflowRequest))
        yield Method(f"{_PATH}Wait", self._waits.wait, needs=needs, relay=self._waits.relay)

    def _read(self, name: str, handler: Handler, needs: Needs) -> Method:
        return read_method(_PATH + name, handler, needs, MAX_WORKFLOW_BYTES)

    def _checked(self, kind: WorkflowKind) -> Handler:
        """Return the handler of a command whose values must match JSON Schemas."""

        async def handle(call: Call) -> bytes:
            backend = self._backend
            command, request_id = backend.decode(kind, call)
            # A repeat is not authorized here, and a schema would tell a stranger what it asks for.
            if not backend.is_repeat(request_id):
                backend.authorize(call, command)
                try:
                    await self._schemas.check(call, command)
                except errors.CallError:
                    # An earlier attempt may have been applied meanwhile, and used up the upload.
                    if not backend.is_repeat(request_id):
                        raise
            reply = accepted(await backend.submit(kind, call, command, request_id))
            return backend.respond(call, kind, command, reply)

        return handle

    async def fork(self, call: Call) -> bytes:
        """Start a fork, with the values that the state machine has to look inside for that."""
        backend, kind = self._backend, WorkflowKind.FORK_WORKFLOW
        command, request_id = backend.decode(kind, call)
        assert isinstance(command, ForkWorkflow)
        logged = call
        if not backend.is_repeat(request_id):
            backend.authorize(call, command)
            refs = read_by_fork(await backend.newest(), call.namespace, command)
            if sum(ref.size for ref in refs) > MAX_READ_BYTES:
                raise refusal(too_much_to_read())
            if refs:
                command.values = await backend.with_values(
                    call, lambda read: tuple(map(read, refs))
                )
                request = pb.ForkWorkflowRequest.FromString(call.raw)
                request.values[:] = command.values
                logged = call.with_request(request.SerializeToString())
        reply = accepted(await backend.submit(kind, logged, command, request_id))
        return backend.respond(call, kind, command, reply)

    async def get_definition(self, call: Call) -> bytes:
        """Return a definition by its digest, or the newest one of a name."""
        request = call.parse(pb.GetDefinitionRequest)
        state = await self._backend.read(call, answer_bytes=MAX_WORKFLOW_BYTES)
        found = checked(views.get_definition(state, request.definition, call.namespace))
        definition = pb.WorkflowDefinition.FromString(found.source)
        return self._backend.show(
            pb.GetDefinitionResponse(info=definition_message(found), definition=definition)
        )

    async def list_definitions(self, call: Call) -> bytes:
        """Return the newest definition of each name, a page at a time."""
        request = call.parse(pb.ListDefinitionsRequest)
        state = await self._backend.read(call, answer_bytes=MAX_WORKFLOW_BYTES)
        limit = _page(state, request.limit)
        found, more = views.list_definitions(state, limit, request.after_name, call.namespace)
        page, more = fitting(map(definition_message, found), more)
        return self._backend.show(pb.ListDefinitionsResponse(definitions=page, more=more))

    async def get(self, call: Call) -> bytes:
        """Return a workflow with a page of its nodes."""
        request = call.parse(pb.GetWorkflowRequest)
        backend = self._backend
        await backend.read(call, answer_bytes=MAX_WORKFLOW_BYTES)

        def show(read: Read) -> bytes:
            response = workflow_response(backend.state, request, call.namespace, read)
            if not request.after_node:
                show_input(backend.state, response.workflow, read)
                show_stuck(backend.state, response.workflow)
            return backend.show(response)

        return await backend.with_values(call, show)

    async def list_workflows(self, call: Call) -> bytes:
        """Return workflows, newest first, a page at a time."""
        request, backend = call.parse(pb.ListWorkflowsRequest), self._backend
        wanted = _state_wanted(request.state)
        attributes, ranges = attributes_wanted(request), ranges_wanted(request)
        state = await backend.read(call, answer_bytes=MAX_WORKFLOW_BYTES)
        limit, before = _page(state, request.limit), request.before_revision
        found: list[views.WorkflowInfo] = []
        while True:
            some, before = views.list_workflows(
                backend.state,
                request.name,
                wanted,
                attributes,
                limit - len(found),
                before,
                call.namespace,
                ranges,
            )
            found += some
            if not before or len(found) == limit:
                break
            await asyncio.sleep(0)  # a step looks at a bounded number of workflows
        page, more = fitting((workflow_message(one, inline_only) for one in found), before > 0)
        for count, message in enumerate(page, 1):
            show_stuck(backend.state, message)
            if count % _EXAMINED_AT_ONCE == 0:
                await asyncio.sleep(0)
        return backend.show(pb.ListWorkflowsResponse(workflows=page, more=more))

    async def list_approvals(self, call: Call) -> bytes:
        """Return the nodes that wait for a person, a page at a time."""
        request, backend = call.parse(pb.ListApprovalsRequest), self._backend
        limit = _page(await backend.read(call, answer_bytes=MAX_WORKFLOW_BYTES), request.limit)
        return backend.show(await pending_page(backend, call, request, limit))

    async def results(self, call: Call) -> bytes:
        """Return a page of the results of a node."""
        request = call.parse(pb.NodeResultsRequest)
        backend = self._backend
        limit = _page(await backend.read(call, answer_bytes=MAX_WORKFLOW_BYTES), request.limit)

        def show(read: Read) -> bytes:
            check_results(backend.state, call.namespace, request.id, request.node)
            found, more = checked(
                views.node_results(
                    backend.state, request.id, request.node, request.first, limit, call.namespace
                )
            )
            page, more = fitting((result_message(one, read) for one in found), more)
            return backend.show(pb.NodeResultsResponse(results=page, more=more))

        return await backend.with_values(call, show)

    async def history(self, call: Call) -> bytes:
        """Return a page of the history of a workflow."""
        request = call.parse(pb.HistoryRequest)
        state = await self._backend.read(call, answer_bytes=MAX_WORKFLOW_BYTES)
        limit = _page(state, request.limit)
        found, more = checked(
            views.history(state, request.id, request.after_number, limit, call.namespace)
        )
        page, more = fitting(map(event_message, found), more)
        return self._backend.show(pb.HistoryResponse(events=page, more=more))

    async def explain(self, call: Call) -> bytes:
        """Return why nodes are not done."""
        request = call.parse(pb.ExplainWorkflowRequest)
        state = await self._backend.read(call, answer_bytes=MAX_WORKFLOW_BYTES)
        now_ms, namespace = self._backend.clock.now_ms(), call.namespace
        caller, takes = self._backend.rules.caller(call), self._backend.open_takes.of
        found = checked(explain_workflow(state, request.id, now_ms, namespace, caller, takes))
        shown: Any = int(checked(views.get_workflow(state, request.id, namespace)).state)
        nodes = [reason_message(one) for one in found.nodes]
        return self._backend.show(
            pb.ExplainWorkflowResponse(
                summary=found.summary, nodes=nodes, state=shown, lead=found.lead._asdict()
            )
        )


def _page(state: State, limit: int) -> int:
    """Return the number of items in a page: few enough to find them at once."""
    return min(page_limit(state.limits, limit), _MAX_PAGE_ITEMS)


def _state_wanted(number: int) -> int:
    """Return a state to look for, or 0. Raises CallError if there is no such state."""
    if number and number not in {int(one) for one in WorkflowState}:
        names = ", ".join(one.name for one in WorkflowState)
        raise errors.invalid(f"state is {number}; it must be one of {names}", "state")
    return number


def ranges_wanted(request: pb.ListWorkflowsRequest | WorkflowFilter) -> Ranges:
    """Return the ranges to look in. Raises CallError for one that is none."""
    if len(request.ranges) > LIMITS.max_facts:
        raise errors.invalid(f"ranges has more than {LIMITS.max_facts} items", "ranges")
    return tuple([(name, _range(name, request.ranges[name])) for name in sorted(request.ranges)])


def _range(name: str, wanted: pb.FactRange) -> Between:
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


def attributes_wanted(request: pb.ListWorkflowsRequest | WorkflowFilter) -> Facts:
    """Return the attributes to look for. Raises CallError if no workflow could have them."""
    try:
        attributes = facts_in(request.attributes)
    except CodecError as error:
        raise errors.invalid(str(error), "attributes") from error
    checked(check_attributes("attributes", attributes))
    return attributes
