"""Resumes and forks of simulated workflows, in the profile `resume`.

All draws come from a separate stream, and other profiles draw nothing.

Checked in the final state: a node never gets a second task for the same work, a resume never takes
back a result from before the stop, and a fork has the results of its source, but none of the fork
point or of a node that depends on it. `chaos.checkers.flow_history` checks the order of events."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from random import Random
from typing import Any, Final

from chaos.sim.plan import SimPlan
from chaos.sim.workloads.scheduling import QUEUE
from coord.core.state import State
from coord.core.tasks.records import Task
from coord.core.workflows.queries.views import EventInfo, WorkflowInfo, node_results
from coord.core.workflows.state.records import EventKind
from coord.core.workflows.state.tables import flow_tables
from coord.node.codec.row import Kind
from coord.node.codec.workflows.commands import WorkflowKind
from coord.node.codec.workflows.definitions import canonical
from coord.pb import task_spec_pb2
from coord.pb import workflow_pb2 as pb

_TURNS: Final = 0.6  # share of the requests about a started workflow
_FORKS: Final = 0.2  # share of those
_TASK: Final = pb.TaskNode(task=task_spec_pb2.TaskSpec(queue=QUEUE, max_attempts=1_000))


def _after(*names: str) -> list[pb.Edge]:
    return [pb.Edge(node=name) for name in names]


_STAGE: Final = pb.WorkflowDefinition(
    name="stage",
    nodes=[pb.NodeSpec(name="a", task=_TASK), pb.NodeSpec(name="b", task=_TASK, after=_after("a"))],
)
_PIPELINE: Final = pb.WorkflowDefinition(
    name="pipeline",
    nodes=[
        pb.NodeSpec(name="a", task=_TASK),
        pb.NodeSpec(name="b", task=_TASK),
        pb.NodeSpec(name="any", task=_TASK, after=_after("a", "b"), join=1),
        pb.NodeSpec(name="map", task=_TASK, after=_after("a"), map=pb.MapSpec(over="a", window=2)),
        pb.NodeSpec(name="stage", workflow=pb.ChildNode(digest=canonical(_STAGE)[1])),
    ],
)
RESUMABLE_DEFINITIONS: Final = {one.name: one for one in (_STAGE, _PIPELINE)}


class Resuming:
    """The draws of one client."""

    def __init__(self, plan: SimPlan, number: int) -> None:
        self._rng = Random(f"resume/{plan.seed}/{number}")
        self.is_on = plan.has("resume")

    def next_request(self, workflow_id: str, value: int) -> tuple[Kind, Any] | None:
        """Draw a redrive, a retry or a fork of a workflow, or nothing."""
        rng = self._rng
        if not self.is_on or rng.random() >= _TURNS:
            return None
        node, what = rng.choice("ab"), rng.random()
        if what < _FORKS:
            fork = pb.ForkWorkflowRequest(id=workflow_id, node=node, new_id=f"fork{value}")
            return WorkflowKind.FORK_WORKFLOW, fork
        if what < 2 * _FORKS:
            retry = pb.ControlNodeRequest(id=workflow_id, node=node, control=pb.NODE_CONTROL_RETRY)
            return WorkflowKind.CONTROL_NODE, retry
        return WorkflowKind.REDRIVE_WORKFLOW, pb.RedriveWorkflowRequest(id=workflow_id)


def was_resumed(state: State, task: Task, revisions: range) -> bool:
    """Return whether the workflow of a task was resumed at one of these revisions. Its stop has
    then cancelled the task, which ends a lease early."""
    tables = flow_tables(state)
    log = () if task.flow is None else tables.workflows[task.flow.workflow].log
    return any(one in revisions and tables.events[one].kind == EventKind.REDRIVEN for one in log)


def resume_mistakes(state: State, flow: WorkflowInfo, events: Sequence[EventInfo]) -> Iterator[str]:
    """Yield what a resume or a fork has done wrong."""
    if flow.resumes:
        yield from _repeated_work(state, flow, events)
    if flow.forked_from:
        yield from _wrong_inheritance(state, flow, events)


def _repeated_work(state: State, flow: WorkflowInfo, events: Sequence[EventInfo]) -> Iterator[str]:
    tables = flow_tables(state)
    workflow = tables.workflows[flow.create_revision]
    specs = tables.graph(workflow).nodes
    places = Counter([state.tasks[serial].flow for serial in workflow.made])
    for place, count in places.items():
        if place is not None and place.unit >= 0 and count > 1 and specs[place.node].loop is None:
            yield f"{specs[place.node].name} has {count} tasks for the same work"
    kept: set[str] = set()
    is_stopping = False
    for event in events:
        is_stopping = event.kind == "STOPPING" or (is_stopping and event.kind != "REDRIVEN")
        if event.kind == "DONE" and not is_stopping:
            kept.add(event.node)
        elif event.kind == "REOPENED" and event.node in kept:
            yield f"{event.node} runs again although it had succeeded"


def _wrong_inheritance(
    state: State, flow: WorkflowInfo, events: Sequence[EventInfo]
) -> Iterator[str]:
    later = {flow.forked_at}
    for spec in flow_tables(state).definitions["", flow.digest].definition.nodes:
        if any(edge.node in later for edge in spec.after):
            later.add(spec.name)
    for event in [one for one in events if one.kind == "INHERITED"]:
        results = [node_results(state, one, event.node) for one in (flow.id, flow.forked_from)]
        if event.node in later:
            yield f"{event.node} is inherited although it comes after the fork point"
        elif event.detail == "DONE" and results[0] != results[1]:
            yield f"{event.node} has another result than in {flow.forked_from}"
