"""The conversion of the history's records to their messages."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from typing import Any, Final

from google.protobuf.message import Message

from coord.common.pointers import (
    MARK,
    MAX_INLINE_BYTES,
    MAX_VALUE_BYTES,
    TOO_LARGE_TO_SHOW,
    size_behind,
)
from coord.core.auth.grants import Grants
from coord.core.base.legacy_messages import error_cause
from coord.core.base.values import Read, Value, size_of
from coord.core.explain.blockers import sees
from coord.core.journal.state import Entry
from coord.core.tasks.records import task_id_of
from coord.core.workflows.data.results import as_list
from coord.core.workflows.definitions.model import Argument, Edge
from coord.core.workflows.queries.views import EventInfo, NodeInfo, NodeShape, WorkflowInfo
from coord.core.workflows.state.records import Part, Parts
from coord.node.codec.tasks.journal_entries import entry_message
from coord.node.codec.workflows.definitions import put_argument
from coord.node.codec.workflows.inputs import bounded, composed, input_in
from coord.node.history.catalog import Gap
from coord.node.history.records import (
    TASK,
    WORKFLOW,
    Charges,
    FlowInput,
    Head,
    LeaseEnd,
    TaskBody,
    WorkflowBody,
)
from coord.node.history.search import Found
from coord.node.rpc.paging import MAX_PAGE_BYTES
from coord.node.rpc.services.workflows.messages import event_message, node_message, workflow_message
from coord.pb import history_pb2 as pb
from coord.pb import workflow_pb2
from coord.workflow.arguments import grouped

_MAX_PAGE_ITEMS: Final = 1_000
_WITH_ERROR: Final = frozenset({"failed", "lost", "cancelled"})

_Item = tuple[Any, Callable[[], Message]]
"""A list of the response, and a function that makes its next item."""


def run_message(head: Head, caller: Grants | None) -> pb.Run:
    """Return the summary of a run. Its parent is named only if the caller may read it."""
    shows_parent = head.parent and sees(caller, (head.namespace, head.parent_queue))
    return pb.Run(
        id=task_id_of(head.serial) if head.queue else head.id,
        kind=TASK if head.queue else WORKFLOW,
        queue=head.queue,
        type=head.type,
        state=head.state,
        labels=dict(head.labels),
        error=head.error,
        submitted_unix_ms=head.submitted_ms,
        finished_unix_ms=head.finished_ms,
        attempt=head.attempt,
        workflow_id=head.workflow_id,
        node=head.node,
        parent_task_id=task_id_of(head.parent) if shows_parent else "",
        revision=head.revision,
    )


def gap_messages(gaps: Iterable[Gap]) -> list[pb.HistoryGap]:
    """Return gaps as messages."""
    return [
        pb.HistoryGap(from_unix_ms=gap.from_ms, to_unix_ms=gap.to_ms, reason=gap.reason)
        for gap in gaps
    ]


def attempt_messages(found: Found, running: LeaseEnd | None = None) -> list[pb.RunAttempt]:
    """Return the leases of a task, oldest first, each with what it added to the task's charges."""
    ends = [(LeaseEnd(*head.lease), error) for head, error in found.records[::-1] if head.lease]
    if running is not None and all(end.token != running.token for end, _ in ends):
        ends.append((running, ""))
    late_new, late_replayed = (found.body and TaskBody(*found.body).spending) or ({}, {})
    charges = [_charges_of(end, late_replayed) for end, _ in ends]
    last_of_attempt = {one.after: at for at, one in enumerate(charges)}
    counted: dict[int, Counter[str]] = {}
    shown = []
    for at, ((end, error), one) in enumerate(zip(ends, charges, strict=True)):
        replayed, before = Counter(one.replayed), counted.get(one.after, Counter())
        if last_of_attempt[one.after] == at:
            replayed |= Counter(late_replayed.get(one.after, {}))
        counted[one.after] = replayed | before
        new = Counter(one.new) | Counter(late_new.get(end.token, {}))
        shown.append(
            pb.RunAttempt(
                number=end.number,
                worker=end.worker,
                fencing_token=end.token,
                started_unix_ms=max(0, end.started_ms),
                ended_unix_ms=end.ended_ms,
                outcome=end.outcome,
                error=error if end.outcome in _WITH_ERROR else end.reason,
                charges=Counter(one.final) + new + (replayed - before),
            )
        )
    return shown


def _charges_of(end: LeaseEnd, attempts: Iterable[int]) -> Charges:
    if end.charges is not None:
        return Charges(*end.charges)
    return Charges({}, {}, max([one for one in attempts if one < end.token], default=0), {})


def attempts_response(attempts: Sequence[pb.RunAttempt], offset: int) -> pb.GetRunResponse:
    """Return a page with only the attempts of a task."""
    response = pb.GetRunResponse()
    _fill(response, _attempt_items(response, attempts), offset)
    return response


def run_response(
    found: Found, request: pb.GetRunRequest, caller: Grants | None, read: Read
) -> pb.GetRunResponse:
    """Return a page of a run."""
    assert found.run is not None
    response = pb.GetRunResponse(run=run_message(found.run.head, caller))
    response.run.error = found.run.error
    if found.run.error and found.run.head.queue:
        response.error_cause = error_cause(found.run.error)
    if request.outcome_only:
        _put_outcome(response, found, request, read)
        return response
    with_values = not request.omit_values and not request.offset
    if found.run.head.queue:
        task = TaskBody(*found.body)
        response.idempotency_key = task.idempotency_key
        response.payload_form, response.merged_into = task.payload_form, task.merged_into
        if with_values:
            given = read(task.payload)
            if task.flow_input is not None:
                parts = FlowInput(*task.flow_input)
                given = _flow_input(parts, read)
                response.argument_names.extend(_argument_names(parts))
                response.input_incomplete = any(one[2] is None for one in parts.before)
            response.input = _shown(given)
            response.result = _result(read(task.result), task, request)
        items = _attempt_items(response, attempt_messages(found))
        items += _step_items(response, task, read, request)
    else:
        workflow = WorkflowBody(*found.body)
        info = WorkflowInfo(*workflow.info)
        if with_values:
            given, result = _workflow_values(workflow, info, read)
            response.input, response.result = _shown(given), _result(result, workflow, request)
        response.workflow.CopyFrom(_workflow(info, read))
        items = [(response.nodes, partial(_node, *node)) for node in workflow.nodes]
        items += [(response.events, partial(_event, event)) for event in workflow.events]
    _fill(response, items, request.offset)
    return response


def _put_outcome(
    response: pb.GetRunResponse, found: Found, request: pb.GetRunRequest, read: Read
) -> None:
    if response.run.kind == TASK:
        task = TaskBody(*found.body)
        response.idempotency_key, response.merged_into = task.idempotency_key, task.merged_into
        response.result = _result(read(task.result), task, request)
        return
    workflow = WorkflowBody(*found.body)
    info = WorkflowInfo(*workflow.info)
    response.workflow.CopyFrom(_workflow(info, read))
    response.result = _result(read(info.result), workflow, request)
    if (results := workflow.results) is None:
        return
    has_pointers = any(isinstance(one, bytes) and MARK in one for one in results)
    if has_pointers and not workflow.blobs:
        return
    if not request.accept_pointers and (has_pointers or not _is_small(results)):
        return
    response.results.SetInParent()
    size = 0
    for at in range(request.offset if request.accept_pointers else 0, len(results)):
        if size > MAX_INLINE_BYTES:
            response.next_offset = at
            return
        data = _read_result(results[at], read)
        response.results.results.add(result=data)
        size += len(data) + size_behind(data) if data else 0


def _is_small(results: Iterable[Value | None]) -> bool:
    return sum([size_of(one or b"") for one in results]) <= MAX_INLINE_BYTES


def _result(data: bytes, body: TaskBody | WorkflowBody, request: pb.GetRunRequest) -> bytes:
    is_readable = body.blobs and request.accept_pointers and size_behind(data) <= MAX_VALUE_BYTES
    return bounded(data) if is_readable else _shown(data)


def _workflow(info: WorkflowInfo, read: Read) -> workflow_pb2.WorkflowInfo:
    handlers = tuple([NodeInfo(*one) for one in info.handlers])
    return workflow_message(info._replace(result=b"", handlers=handlers), read)


def _fill(response: pb.GetRunResponse, items: Sequence[_Item], offset: int) -> None:
    size = 0
    for at in range(offset, len(items)):
        if size >= MAX_PAGE_BYTES or at == offset + _MAX_PAGE_ITEMS:
            response.next_offset = at
            return
        field, make = items[at]
        field.append(message := make())
        size += message.ByteSize()


def _attempt_items(response: pb.GetRunResponse, attempts: Sequence[pb.RunAttempt]) -> list[_Item]:
    for attempt in attempts:
        for name, amount in attempt.charges.items():
            response.charges[name] += amount
    return [(response.attempts, partial(_itself, attempt)) for attempt in attempts]


def _itself(message: Message) -> Message:
    return message


def _step_items(
    response: pb.GetRunResponse, task: TaskBody, read: Read, request: pb.GetRunRequest
) -> Iterator[_Item]:
    def step(number: int, fields: tuple[Any, ...]) -> Message:
        shown = entry_message(
            number,
            Entry(*fields),
            read,
            omit_outcome=request.omit_values,
            keep_input=request.keep_inputs,
        )
        if MARK in shown.outcome:
            shown.outcome = TOO_LARGE_TO_SHOW
        return shown

    return ((response.steps, partial(step, *one)) for one in enumerate(task.steps, 1))


def _node(info: tuple[Any, ...], fields: tuple[Any, ...]) -> Message:
    shape = NodeShape(*fields)
    after = tuple([Edge(*edge) for edge in shape.after])
    return node_message(NodeInfo(*info), shape._replace(after=after))


def _event(fields: tuple[Any, ...]) -> Message:
    return event_message(EventInfo(*fields))


def _shown(data: bytes) -> bytes:
    """Return a value, or a note if it has pointers, which the reader could not resolve."""
    return TOO_LARGE_TO_SHOW if MARK in data else bounded(data)


def _workflow_values(body: WorkflowBody, info: WorkflowInfo, read: Read) -> tuple[bytes, bytes]:
    given = composed(_parts(body.parts), read) if body.parts else read(body.input)
    result = TOO_LARGE_TO_SHOW if info.has_results else read(info.result)
    if body.results is not None and _is_small(body.results):
        result = as_list(list(enumerate(body.results)), read)
    return given, result


def _parts(rows: Iterable[tuple[Any, ...]]) -> Parts:
    parts = [Part(*row) for row in rows]
    return tuple(
        part._replace(value=_parts(part.value)) if isinstance(part.value, tuple) else part
        for part in parts
    )


def _flow_input(given: FlowInput, read: Read) -> bytes:
    """Return the input of a workflow's task, as `coord task get` shows it."""
    part = workflow_pb2.WorkflowPart(items=map(read, given.items))
    for node, is_list, results in given.before:
        shown = part.inputs.add(node=node, is_list=is_list, left_out=results is None)
        for result in results or ():
            shown.results.add(result=_read_result(result, read))
    for argument in given.arguments:
        put_argument(Argument(*argument), part.arguments.add(), read)
    payload, part.workflow_input = read(given.payload), read(given.of_workflow)
    if given.parts and given.arguments:
        part.workflow_input = composed(_parts(given.parts), read)
    elif given.parts:
        payload = composed(_parts(given.parts), read)
    return input_in(part, payload)


def _argument_names(given: FlowInput) -> list[str]:
    if given.arguments:
        arguments = [Argument(*one) for one in given.arguments]
        return [name for name, _ in grouped([(one.name, one.in_list, None) for one in arguments])]
    return [""] * (len(given.before) or bool(given.items or given.is_value))


def _read_result(result: Value | None, read: Read) -> bytes | None:
    return None if result is None else read(result)
