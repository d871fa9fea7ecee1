"""Trace contexts: the message and the core's form."""

from __future__ import annotations

from coord.core.base.traces import stored_trace, trace_seed
from coord.core.state import State
from coord.core.tasks.records import Task
from coord.core.workflows.state.tables import flow_tables
from coord.pb.common_pb2 import TraceContext
from coord.pb.task_pb2 import ClaimedTask


def trace_in(m: TraceContext) -> str:
    """Return the stored form of a context; "" if it is absent or malformed."""
    traceparent = m.traceparent
    return stored_trace(traceparent, m.tracestate) if traceparent else ""


def show_trace(state: State, task: Task, claimed: ClaimedTask) -> None:
    """Add what a worker needs to place an attempt in the trace of its run."""
    if task.lease is not None:
        claimed.queued_ms = task.lease.queued_ms
    trace, serial, created_ms = task.trace, task.serial, task.submitted_wall_ms
    if task.flow is not None:
        workflow = flow_tables(state).workflows[state.task_tables.flows.outermost(task)]
        trace, serial, created_ms = workflow.trace, workflow.serial, workflow.started_wall_ms
    if trace:
        claimed.trace.traceparent, _, claimed.trace.tracestate = trace.partition(" ")
    else:
        claimed.trace_seed = trace_seed(serial, created_ms)
