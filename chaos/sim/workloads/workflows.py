"""Workflows in simulated clusters.

Clients start them, send signals, decide, pause, resume and cancel, and commit facts, items and
nodes with the tasks that they get. Some of these tasks compete with plain ones for limits and
concurrency keys. All draws come from a separate stream.

Checked, beside what the core counts anew while it runs (`coord.core.workflows.invariants`): every
acknowledged start and signal is there at the end, and the history of every workflow fits its graph
(`chaos.checkers.flow_history`).
"""

from __future__ import annotations

from collections.abc import Iterator
from random import Random
from typing import Any, Final

from chaos.checkers.flow_history import SeenEvent, SeenNode, judge
from chaos.sim.invariants import Violation
from chaos.sim.plan import SimPlan
from chaos.sim.workloads.cleanup import CLEANUP_DEFINITIONS, cleanup_mistakes
from chaos.sim.workloads.resumes import RESUMABLE_DEFINITIONS, Resuming, resume_mistakes
from chaos.sim.workloads.scheduling import KEYS, QUEUE
from coord.core.base.refusal import Rejected
from coord.core.base.values import inline_only
from coord.core.state import State
from coord.core.workflows.definitions.model import Node, Wait
from coord.core.workflows.queries.views import get_workflow, history, node_results, workflow_nodes
from coord.core.workflows.state.tables import flow_tables
from coord.node.codec.row import Kind
from coord.node.codec.workflows.commands import WorkflowKind
from coord.node.codec.workflows.definitions import canonical
from coord.pb import task_spec_pb2
from coord.pb import workflow_pb2 as pb
from coord.pb.scheduling_pb2 import Needs

_TURNS: Final = 0.25  # share of the operations of a client
_FAILS: Final = 0.15  # share of the tasks of workflows that fail for good
_RECENT: Final = 6  # workflows that clients deal with
_ALL: Final = 1_000_000
_CONTROLS: Final = (
    pb.WORKFLOW_CONTROL_PAUSE,
    pb.WORKFLOW_CONTROL_RESUME,
    pb.WORKFLOW_CONTROL_RESUME,
    pb.WORKFLOW_CONTROL_CANCEL,
)


def _task(needs: Needs | None = None) -> pb.TaskNode:
    return pb.TaskNode(task=task_spec_pb2.TaskSpec(queue=QUEUE, max_attempts=1_000, needs=needs))


_TASK: Final = _task()
_LIMITED: Final = _task(Needs(limits={"api": 1}, fairness_key="a"))
_KEYED: Final = _task(Needs(concurrency_key="two", concurrency_limit=KEYS["two"]))


def _after(*names: str, on: pb.EdgeKind = pb.EDGE_KIND_SUCCESS) -> list[pb.Edge]:
    return [pb.Edge(node=name, on=on) for name in names]


def _fact(node: str, name: str, value: pb.FactValue) -> pb.Condition:
    comparison = pb.COMPARISON_GREATER_OR_EQUAL if value.number else pb.COMPARISON_EQUAL
    return pb.Condition(
        fact=pb.Condition.Fact(node=node, name=name, comparison=comparison, value=value)
    )


_GRAPH: Final = pb.WorkflowDefinition(
    name="graph",
    nodes=[
        pb.NodeSpec(name="a", task=_TASK, compensate=_TASK),
        pb.NodeSpec(name="b", task=_LIMITED, compensate=_TASK),
        pb.NodeSpec(name="any", task=_TASK, after=_after("a", "b"), join=1),
        pb.NodeSpec(name="mend", task=_TASK, after=_after("b", on=pb.EDGE_KIND_FAILURE)),
        pb.NodeSpec(name="none", task=_TASK, after=_after("mend", on=pb.EDGE_KIND_SKIPPED)),
        pb.NodeSpec(
            name="map",
            task=_KEYED,
            after=_after("a"),
            map=pb.MapSpec(over="a", window=2, tolerate_permille=500),
            compensate=_TASK,
        ),
        pb.NodeSpec(name="all", task=_TASK, after=_after("any", "map")),
    ],
)
_WAIT: Final = pb.WaitNode(signals=["go"], timeout_ms=2_000, on_timeout=pb.ON_TIMEOUT_GO_ON)
_PEOPLE: Final = pb.WorkflowDefinition(
    name="people",
    deadline_ms=6_000,
    nodes=[
        pb.NodeSpec(name="gate", wait=_WAIT),
        pb.NodeSpec(name="other gate", wait=_WAIT),
        pb.NodeSpec(
            name="ask",
            approve=pb.ApprovalNode(timeout_ms=1_500, on_timeout=pb.ON_TIMEOUT_APPROVE),
            after=_after("gate"),
        ),
        pb.NodeSpec(
            name="act",
            task=_TASK,
            after=_after("ask"),
            when=_fact("ask", "approved", pb.FactValue(flag=True)),
        ),
        pb.NodeSpec(name="else", task=_TASK, after=_after("act", on=pb.EDGE_KIND_SKIPPED)),
    ],
)
_LOOP: Final = pb.WorkflowDefinition(
    name="loop",
    nodes=[
        pb.NodeSpec(
            name="again",
            task=_LIMITED,
            loop=pb.LoopSpec(until=_fact("again", "n", pb.FactValue(number=3)), max_iterations=4),
            compensate=_TASK,
        ),
        pb.NodeSpec(
            name="inner",
            workflow=pb.ChildNode(digest=canonical(_GRAPH)[1]),
            after=_after("again", on=pb.EDGE_KIND_DONE),
        ),
    ],
)
DEFINITIONS: Final = {one.name: one for one in (_GRAPH, _PEOPLE, _LOOP)}
_CONDITIONAL: Final = {
    (one.name, node.name)
    for one in DEFINITIONS.values()
    for node in one.nodes
    if node.when.WhichOneof("is")
}


def _go(signal_id: str) -> pb.WorkflowSignal:
    return pb.WorkflowSignal(name="go", id=signal_id, value=signal_id.encode())


class Flows:
    """What all clients know of workflows, and what was accepted."""

    def __init__(self) -> None:
        self.defined: set[str] = set()
        self.started: dict[str, str] = {}  # names of definitions by id
        self.signalled: dict[tuple[str, str], None] = {}  # workflow, id of the signal

    def check_state(self, state: State) -> None:
        """Check all workflows in the final state."""
        tables = flow_tables(state)
        for workflow_id in self.started:
            if ("", workflow_id) not in tables.by_name:
                raise Violation(f"the acknowledged workflow {workflow_id} was lost")
        for workflow_id, signal_id in self.signalled:
            box = tables.workflows[tables.by_name["", workflow_id]].mailbox
            if box is None or signal_id not in box.by_id:
                raise Violation(f"the accepted signal {signal_id} of {workflow_id} was lost")
        if not tables.left:  # otherwise they are not up to date
            for _, workflow_id in [one.name for one in tables.workflows.values()]:
                for wrong in mistakes(state, workflow_id):
                    raise Violation(f"workflow {workflow_id}: {wrong}")


def mistakes(state: State, workflow_id: str) -> Iterator[str]:
    """Yield what the history of a workflow does not say as its graph wants it."""
    flow, nodes = get_workflow(state, workflow_id), workflow_nodes(state, workflow_id, _ALL)
    found = history(state, workflow_id, 0, _ALL)
    assert not isinstance(flow, Rejected)
    assert not isinstance(nodes, Rejected)
    assert not isinstance(found, Rejected)
    tables = flow_tables(state)
    graph = tables.graph(tables.workflows[tables.by_name["", workflow_id]])
    seen = [
        SeenNode(
            spec.name,
            spec.after,
            spec.join,
            (flow.name, spec.name) in _CONDITIONAL,
            node.live,
            _taken(state, workflow_id, spec),
        )
        for spec, node in zip(graph.nodes, nodes[0], strict=True)
    ]
    events = [SeenEvent(event.kind, event.node, event.detail) for event in found[0]]
    yield from resume_mistakes(state, flow, found[0])
    yield from cleanup_mistakes(flow, nodes[0], found[0])
    is_held = flow.queued and flow.state.name == "RUNNING"  # nothing opens, as in a pause
    yield from judge("PAUSED" if is_held else flow.state.name, seen, events)


def _taken(state: State, workflow_id: str, spec: Node) -> list[str]:
    """Return the signals that a node has taken. Their values are their ids."""
    if not isinstance(spec.does, Wait):
        return []
    found = node_results(state, workflow_id, spec.name)
    assert not isinstance(found, Rejected)
    return [inline_only(result).decode() for _, result in found[0] if result]


class Flowing:
    """The draws of one client."""

    def __init__(self, plan: SimPlan, number: int, flows: Flows) -> None:
        self._rng = Random(f"flows/{plan.seed}/{number}")
        self._kept = plan.workflows
        self._flows = flows
        self._definitions = DEFINITIONS | CLEANUP_DEFINITIONS
        self._resuming = Resuming(plan, number)
        if self._resuming.is_on:
            self._definitions = {**RESUMABLE_DEFINITIONS, "graph": _GRAPH}
        self._plain: set[str] = set()  # tasks that are in no workflow, or commit nothing

    def acts(self) -> bool:
        """Return whether the next operation of the client is about workflows."""
        return self._rng.random() < _TURNS

    def works(self) -> bool:
        """Return whether the next operation is about a task, in a plan with a share for that."""
        return self._kept > 0 and self._rng.random() < self._kept

    def next_request(self, value: int) -> tuple[Kind, Any]:
        """Return the next request about a workflow. `value`: a number of its own."""
        rng, flows = self._rng, self._flows
        missing = sorted(self._definitions.keys() - flows.defined)
        if missing:
            request = pb.PutDefinitionRequest(definition=self._definitions[rng.choice(missing)])
            return WorkflowKind.PUT_DEFINITION, request
        if not flows.started or rng.random() < 0.35:
            name = rng.choice(sorted(self._definitions))
            return WorkflowKind.START_WORKFLOW, pb.StartWorkflowRequest(
                id=f"f{value}", definition=name
            )
        workflow_id = rng.choice(list(flows.started)[-_RECENT:])
        if (drawn := self._resuming.next_request(workflow_id, value)) is not None:
            return drawn
        what = rng.random()
        if what < 0.4:
            signal = _go(f"{rng.choice((value, value // 10 * 10))}")
            return WorkflowKind.SIGNAL_WORKFLOW, pb.SignalWorkflowRequest(
                id=workflow_id, signal=signal
            )
        if what < 0.6:
            approve = rng.random() < 0.6
            return WorkflowKind.DECIDE, pb.DecideRequest(
                id=workflow_id, node="ask", approve=approve, by=f"u{value}"
            )
        return WorkflowKind.CONTROL_WORKFLOW, pb.ControlWorkflowRequest(
            id=workflow_id, control=rng.choice(_CONTROLS), grace_ms=rng.choice((0, 300))
        )

    def done(self, request: Any) -> None:
        """Note what the cluster has accepted."""
        if isinstance(request, pb.PutDefinitionRequest):
            self._flows.defined.add(request.definition.name)
        elif isinstance(request, pb.StartWorkflowRequest):
            self._flows.started[request.id] = request.definition
        elif isinstance(request, pb.ForkWorkflowRequest):
            self._flows.started[request.new_id] = self._flows.started[request.id]
        elif isinstance(request, pb.SignalWorkflowRequest):
            self._flows.signalled[request.id, request.signal.id] = None

    def fails(self, task_id: str) -> bool:
        """Return whether a task that no client has submitted fails for good."""
        return task_id not in self._plain and self._rng.random() < _FAILS

    def commit(self, task_id: str, value: int) -> pb.Commit | None:
        """Return what a task that no client has submitted commits, if anything."""
        rng = self._rng
        if task_id in self._plain or rng.random() < 0.2:
            return None
        self._plain.add(task_id)  # if this is refused, the next attempt commits nothing
        commit = pb.Commit(facts={"n": pb.FactValue(number=rng.randint(1, 4))})
        commit.items.extend([pb.MapItem(payload=b"%d" % at) for at in range(rng.choice((0, 2, 5)))])
        if rng.random() < 0.2:
            commit.children.append(pb.NodeSpec(name="x", task=_TASK))
            commit.children.append(pb.NodeSpec(name="y", task=_TASK, after=_after("x")))
        if rng.random() < 0.2:
            commit.signals.append(_go(f"c{value}"))
        return commit
