"""Trace contexts: the message and the core's form."""

from __future__ import annotations

import re
from typing import Final

from coord.core.base.traces import BAGGAGE_MARK, trace_seed
from coord.core.state import State
from coord.core.tasks.records import Task
from coord.core.workflows.state.tables import flow_tables
from coord.pb.common_pb2 import TraceContext
from coord.pb.task_pb2 import ClaimedTask

_MAX_HEADER: Final = 512
_MAX_BAGGAGE: Final = 256
_TRACEPARENT: Final = re.compile(
    r"(?!ff)([0-9a-f]{2})(-(?!0{32})[0-9a-f]{32}-(?!0{16})[0-9a-f]{16}-[0-9a-f]{2})(-.*)?"
)


def stored_trace(traceparent: str, tracestate: str) -> str:
    """Return the stored form of two headers. A later version is read as version 00."""
    if len(traceparent) > _MAX_HEADER:
        return ""
    found = _TRACEPARENT.fullmatch(traceparent.strip(" \t"))
    if found is None or (found[1] == "00" and found[3]):
        return ""
    is_valid = 0 < len(tracestate) <= _MAX_HEADER and tracestate.isascii()
    return (
        f"00{found[2]} {tracestate}" if is_valid and tracestate.isprintable() else f"00{found[2]}"
    )


def trace_in(m: TraceContext) -> str:
    """Return the stored form of a context; "" if it is absent or malformed."""
    traceparent, baggage = m.traceparent, m.baggage
    trace = stored_trace(traceparent, m.tracestate) if traceparent else ""
    is_valid = 0 < len(baggage) <= _MAX_BAGGAGE and baggage.isascii() and baggage.isprintable()
    return trace + BAGGAGE_MARK + baggage if is_valid else trace


def show_trace(state: State, task: Task, claimed: ClaimedTask) -> None:
    """Add what a worker needs to place an attempt in the trace of its run."""
    if task.lease is not None:
        claimed.queued_ms = task.lease.queued_ms
    trace, serial, created_ms = task.trace, task.serial, task.submitted_wall_ms
    if task.flow is not None:
        workflow = flow_tables(state).workflows[state.task_tables.flows.outermost(task)]
        trace, serial, created_ms = workflow.trace, workflow.serial, workflow.started_wall_ms
    if BAGGAGE_MARK in trace:
        trace, _, claimed.baggage = trace.partition(BAGGAGE_MARK)
    if trace:
        claimed.trace.traceparent, _, claimed.trace.tracestate = trace.partition(" ")
    else:
        claimed.trace_seed = trace_seed(serial, created_ms)
