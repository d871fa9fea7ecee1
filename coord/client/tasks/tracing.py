"""The producer spans of submits, starts and forks. Their context travels with the request."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import TYPE_CHECKING, Final, NamedTuple, TypeVar

from coord.client.types import SubmittedTask
from coord.client.workflow_types import StartedWorkflow
from coord.common.tracing.active import active_tracer
from coord.common.tracing.baggage import outgoing_baggage
from coord.common.tracing.conventions import messaging
from coord.pb import task_pb2 as pb
from coord.pb.common_pb2 import TraceContext

if TYPE_CHECKING:
    from coord.common.tracing.spans import Span

_Tasks = TypeVar("_Tasks", bound=Sequence[SubmittedTask])
_NO_TRACE: Final = TraceContext()


class TracedSpec(NamedTuple):
    """A task in a batch that callers with different spans share."""

    spec: pb.TaskSpec
    trace: TraceContext


Item = pb.TaskSpec | TracedSpec


def with_trace(specs: Sequence[pb.TaskSpec], trace: TraceContext | None) -> Sequence[Item]:
    """Return tasks as the items of a batch."""
    return specs if trace is None else [TracedSpec(spec, trace) for spec in specs]


def split_traces(items: Sequence[Item]) -> tuple[Sequence[pb.TaskSpec], Sequence[TraceContext]]:
    """Return the `tasks` and the `traces` of a request."""
    if TracedSpec not in map(type, items):
        return items, ()  # type: ignore[return-value]
    pairs = [one if isinstance(one, TracedSpec) else TracedSpec(one, _NO_TRACE) for one in items]
    traces = [one.trace for one in pairs]
    is_shared = all(one is traces[0] for one in traces)
    return [one.spec for one in pairs], traces[:1] if is_shared else traces


async def traced_send(
    specs: Sequence[pb.TaskSpec], send: Callable[[TraceContext | None], Awaitable[_Tasks]]
) -> _Tasks:
    """Call `send` in a span, if this process traces. `specs` is empty for a fork."""
    tracer = active_tracer()
    if tracer is None:
        return await send(_context_of(None))
    queue = _common({spec.queue for spec in specs})
    attributes = messaging("send", queue)
    if kind := _common({spec.type for spec in specs}):
        attributes["coord.task.type"] = kind
    if len(specs) > 1:
        attributes["messaging.batch.message_count"] = len(specs)
    with tracer.start(f"send {queue}".rstrip(), attributes, kind="PRODUCER") as span:
        tasks = await send(_context_of(span))
        if len(tasks) == 1:
            span.set({"messaging.message.id": tasks[0].task_id, "coord.existed": tasks[0].existed})
        return tasks


async def traced_start(
    name: str, start: Callable[[TraceContext | None], Awaitable[StartedWorkflow]]
) -> StartedWorkflow:
    """Do the same as `traced_send` for a workflow. `name` is empty for a fork."""
    tracer = active_tracer()
    if tracer is None:
        return await start(_context_of(None))
    attributes = {"gen_ai.operation.name": "invoke_workflow"}
    if name:
        attributes["gen_ai.workflow.name"] = name
    with tracer.start(f"invoke_workflow {name}".rstrip(), attributes, kind="PRODUCER") as span:
        started = await start(_context_of(span))
        span.set({"coord.workflow.id": started.workflow_id, "coord.existed": started.existed})
        return started


def _common(values: set[str]) -> str:
    return values.pop() if len(values) == 1 else ""


def _context_of(span: Span | None) -> TraceContext | None:
    traceparent, tracestate = ("", "") if span is None else span.headers
    baggage = outgoing_baggage.get()
    if not traceparent and not baggage:
        return None
    return TraceContext(traceparent=traceparent, tracestate=tracestate, baggage=baggage or None)
