"""The spans of a worker: the time in the queue, the attempt, and its steps and effects."""

from __future__ import annotations

import re
from collections.abc import Mapping
from contextlib import AbstractContextManager, nullcontext
from typing import TYPE_CHECKING, Any, Final

from agentnode.base.held import HeldTask
from agentnode.base.logs import get_logger
from agentnode.base.ports import ClaimedTask
from coord.common.tracing.active import active_tracer
from coord.common.tracing.conventions import messaging, model_call
from coord.common.tracing.export import ExportError, export_from_environment

if TYPE_CHECKING:
    from coord.common.tracing.spans import Span, Tracer

# By the event that the worker logs. Any other event means that the lease was lost.
_OUTCOMES: Final = {
    "task committed": "completed",
    "task failed": "failed",
    "task waits": "suspended",
    "task restarted": "restarted",
    "task given back": "released",
    "task passed on": "released",
    "task parked": "released",
}
_ERROR_TYPE: Final = re.compile(r"([A-Z]\w*): ")


def start_export(*, quiet: bool = False) -> None:
    """Export spans if the OTEL_ variables ask for it. A worker runs even if that is impossible."""
    try:
        export_from_environment("agentnode")
    except ExportError as error:
        if not quiet:
            get_logger("agentnode").warning("traces are not exported", why=str(error))


def attempt_span(tracer: Tracer, held: HeldTask, worker: str) -> Span:
    """Record the time that a task was queued, and start the span of its attempt."""
    claim, name = held.claim, f"process {held.claim.queue}"
    sender = parent = tracer.remote(claim.traceparent, claim.tracestate)
    if parent is None and claim.trace_seed:
        parent = tracer.root(claim.trace_seed, name)
    about = _attributes_of(claim)
    if parent is not None:
        queued = {**about, "messaging.destination.name": claim.queue}
        tracer.start(f"queue {claim.queue}", queued, parent=parent, age_ms=claim.queued_ms).end()
    attributes = {**messaging("process", claim.queue), **about, "messaging.client.id": worker}
    linked = sender is not None
    held.span = tracer.start(name, attributes, kind="CONSUMER", parent=parent, linked=linked)
    return held.span


def _attributes_of(claim: ClaimedTask) -> dict[str, str | int | bool]:
    found: dict[str, str | int | bool] = {
        "messaging.message.id": claim.task_id,
        "coord.task.type": claim.type,
        "coord.task.attempt": claim.attempt,
    }
    place = claim.workflow
    if place is not None:
        found["coord.workflow.id"], found["coord.workflow.node"] = place.workflow_id, place.node
        if place.HasField("index"):
            found["coord.workflow.item"] = place.index
        if place.iteration:
            found["coord.workflow.iteration"] = place.iteration
        if place.compensates:
            found["coord.workflow.compensates"] = True
    return found


def note_ending(span: Span, event: str, facts: Mapping[str, object]) -> None:
    """Record how an attempt ended, from what the worker logs about it."""
    outcome = _OUTCOMES.get(event, "lost")
    span.set({"coord.task.outcome": outcome})
    if outcome == "failed":
        error = str(facts["error"])
        kind = _ERROR_TYPE.match(error)
        span.fail(kind[1] if kind else "_OTHER", error)
    elif outcome == "lost":
        span.fail("lease_lost", str(facts.get("reason", event)))


def call_span(held: HeldTask, kind: str, name: str, key: str) -> Span | None:
    """Start the span of a step or effect that really runs. Without a `name`, the call is internal
    and gets no span of its own. A thread that the handler started has no current span, so its calls
    go under the attempt."""
    tracer = active_tracer()
    if tracer is None or held.span is None:
        return None
    parent = None if tracer.is_in_span else held.span
    if not name:
        return None if parent is None else parent.borrowed()
    attributes = {"messaging.message.id": held.claim.task_id, "coord.step.name": name}
    if key:
        attributes["coord.step.key"] = key
    return tracer.start(f"{kind} {name}", attributes, parent=parent)


def note_model_call(held: HeldTask, call: Mapping[str, Any], requested_model: str) -> None:
    """Record the span of a model call that has just ended."""
    if held.span is not None and (tracer := active_tracer()) is not None:
        name, attributes = model_call(call, requested_model)
        parent, age_ms = None if tracer.is_in_span else held.span, call.get("latency_ms", 0)
        tracer.start(name, attributes, kind="CLIENT", parent=parent, age_ms=age_ms).end()


def message_headers(held: HeldTask) -> dict[str, str]:
    """Return the header with which the messages of an attempt carry its trace."""
    traceparent = claim_for_subprocess(held).traceparent
    return {"traceparent": traceparent} if traceparent else {}


def note_message(held: HeldTask, mailbox: str, headers: Mapping[str, str]) -> None:
    """Record in the trace of a message's sender that this task has received it."""
    tracer = active_tracer()
    sender = None if tracer is None else tracer.remote(headers.get("traceparent", ""), "")
    if tracer is not None and sender is not None:
        attributes = {**messaging("receive", mailbox), "coord.task.id": held.claim.task_id}
        tracer.start(f"receive {mailbox}", attributes, kind="CONSUMER", parent=sender).end()


def claim_for_subprocess(held: HeldTask) -> ClaimedTask:
    """Return the claim with the context that another process continues."""
    if held.span is None:
        return held.claim
    traceparent, tracestate = held.span.headers
    return held.claim._replace(traceparent=traceparent, tracestate=tracestate)


def continued(held: HeldTask) -> AbstractContextManager[object]:
    """Make the worker's attempt the current span in the process of a handler."""
    tracer = active_tracer()
    if tracer is not None:
        held.span = tracer.remote(held.claim.traceparent, held.claim.tracestate)
    return held.span or nullcontext()


def trace_variables(held: HeldTask) -> dict[str, str]:
    """Return the environment variables that carry the context to a command."""
    claim = claim_for_subprocess(held)
    if not claim.traceparent:
        return {}
    return {"TRACEPARENT": claim.traceparent, "TRACESTATE": claim.tracestate}
