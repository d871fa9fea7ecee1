"""Exit handlers and the compensation of child workflows in simulated clusters.

Checked from the history of each workflow: after every ending, exactly the handlers that it calls
for run, once each and one after the other, and none runs at any other time. A workflow that did not
complete leaves no completed child uncompensated.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from chaos.sim.workloads.scheduling import QUEUE
from coord.core.workflows.queries.views import EventInfo, NodeInfo, WorkflowInfo
from coord.core.workflows.state.records import TERMINAL, NodeState, WorkflowState
from coord.node.codec.workflows.definitions import canonical
from coord.pb import task_spec_pb2
from coord.pb import workflow_pb2 as pb

_TASK: Final = pb.TaskNode(task=task_spec_pb2.TaskSpec(queue=QUEUE, max_attempts=1_000))
_BOOKING: Final = pb.WorkflowDefinition(
    name="booking", nodes=[pb.NodeSpec(name="book", task=_TASK, compensate=_TASK)], on_exit=_TASK
)
_SAGA: Final = pb.WorkflowDefinition(
    name="saga",
    deadline_ms=8_000,
    nodes=[
        pb.NodeSpec(name="booking", workflow=pb.ChildNode(digest=canonical(_BOOKING)[1])),
        pb.NodeSpec(name="pay", task=_TASK, after=[pb.Edge(node="booking")]),
    ],
    on_failure=_TASK,
    on_exit=_TASK,
)
CLEANUP_DEFINITIONS: Final = {one.name: one for one in (_BOOKING, _SAGA)}
_HANDLERS: Final = {"booking": ("on_exit",), "saga": ("on_failure", "on_exit")}


def cleanup_mistakes(
    flow: WorkflowInfo, nodes: Sequence[NodeInfo], events: Sequence[EventInfo]
) -> Iterator[str]:
    """Yield what is wrong with the cleanup of a workflow whose evaluation is up to date."""
    yield from _handler_mistakes(flow, events)
    has_failed = flow.state in TERMINAL and flow.state is not WorkflowState.COMPLETED
    if flow.name == "saga" and has_failed and nodes[0].state is NodeState.DONE:
        yield "its completed child was not compensated"


def _handler_mistakes(flow: WorkflowInfo, events: Sequence[EventInfo]) -> Iterator[str]:
    due: list[str] = []
    running = ""
    for event in events:
        if event.kind == "HANDLER_STARTED":
            if running or due[:1] != [event.detail]:
                yield f"the handler {event.detail} starts out of turn"
            running, due = event.detail, due[1:]
        elif event.kind in {"HANDLER_DONE", "HANDLER_FAILED"}:
            if event.detail != running:
                yield f"the handler {event.detail} ends without having started"
            running = ""
        elif event.kind == "ENDED":
            if running or due:
                yield f"it ends again before the handler {running or due[0]} has finished"
            skipped = "on_failure" if event.detail == "COMPLETED" else ""
            due = [name for name in _HANDLERS.get(flow.name, ()) if name != skipped]
    if due and not running:
        yield f"the handler {due[0]} never starts"
