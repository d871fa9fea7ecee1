"""Workflows of a store in memory. `chaos.handlers.memory` does their tasks."""

from __future__ import annotations

import asyncio
import builtins
import json
from collections.abc import Mapping
from typing import Final, Protocol

from chaos.checkers.workflows import expected
from coord.client import (
    FailedPreconditionError,
    NodeState,
    NotFoundError,
    StartedWorkflow,
    StoredDefinition,
    Workflow,
    WorkflowEdge,
    WorkflowEvent,
    WorkflowNode,
    WorkflowState,
)
from coord.pb import workflow_pb2 as pb
from coord.workflow.digest import digest_of

_LATENCY_S: Final = 0.001
_EDGES: Final = ("success", "failure", "done", "skipped")
_HOLD: Final = {"DONE": (0, 2), "FAILED": (1, 2), "CANCELLED": (1, 2), "SKIPPED": (3,), "": ()}


class StoredFlow:
    """A workflow that was given a number."""

    hold: Mapping[str, tuple[int, ...]] = _HOLD

    def __init__(self, workflow_id: str, definition: pb.WorkflowDefinition, number: int) -> None:
        self.workflow_id, self.name, self._number = workflow_id, definition.name, number
        self.nodes = {node.name: node for node in definition.nodes}
        self.opened: list[str] = []
        self.ends: dict[str, str] = {}
        self.events: list[tuple[str, str]] = [("STARTED", "")]
        self.state = WorkflowState.RUNNING
        self.signals: dict[str, int] = {}  # that nobody has taken, by their ids
        self.known_signals: set[str] = set()
        self.taken: list[int] = []
        self.approved: bool | None = None

    @property
    def is_over(self) -> bool:
        return self.state is not WorkflowState.RUNNING

    @property
    def given(self) -> int:
        """The number on which it works, which may come with signals."""
        return sum(self.taken) if self.taken else self._number

    @property
    def waiting(self) -> list[str]:
        """The nodes that may still open."""
        left = [name for name in self.nodes if name not in self.ends and name not in self.opened]
        return [] if self.is_over else left

    @property
    def open_nodes(self) -> list[str]:
        return [name for name in self.opened if name not in self.ends]

    def note(self, kind: str, node: str = "") -> None:
        self.events.append((kind, node))

    def join_holds(self, name: str, join: int = 0) -> bool:
        """Return whether so many edges of a node hold; 0: as many as its definition says."""
        after = self.nodes[name].after
        held = sum(edge.on in self.hold[self.ends.get(edge.node, "")] for edge in after)
        return held >= min(len(after), join or self.nodes[name].join or len(after))

    def condition_holds(self, when: pb.Condition) -> bool:
        """Return whether the condition of a node holds: one fact, or the opposite of that."""
        match when.WhichOneof("is"):
            case None:
                return True
            case "not":
                return not self.condition_holds(getattr(when, "not"))
            case _:
                facts = {"odd": self.given % 2 == 1, "approved": self.approved}
                if when.fact.comparison == pb.COMPARISON_PRESENT:
                    return facts[when.fact.name] is not None
                return facts[when.fact.name] == when.fact.value.flag

    def open(self, name: str) -> None:
        self.opened.append(name)
        self.note("OPENED", name)

    def end(self, name: str, how: str) -> None:
        """End a node, and the nodes that can no longer open."""
        self.ends[name] = how
        self.note(how, name)
        for node in self.waiting:
            if node not in self.ends and not self._may_hold(node):
                is_hurt = any(self.ends.get(one.node) == "FAILED" for one in self.nodes[node].after)
                self.end(node, "FAILED" if is_hurt else "SKIPPED")

    def has_failed(self) -> bool:
        """Return whether a node has failed, and no other one goes on without it."""
        return any(
            how == "FAILED" and not any(self._takes_up(node, name) for node in self.nodes.values())
            for name, how in self.ends.items()
        )

    def _takes_up(self, node: pb.NodeSpec, failed: str) -> bool:
        return 0 < node.join < len(node.after) and failed in {edge.node for edge in node.after}

    def _may_hold(self, name: str) -> bool:
        after = self.nodes[name].after
        left = [
            edge
            for edge in after
            if edge.node not in self.ends or edge.on in self.hold[self.ends[edge.node]]
        ]
        return len(left) >= (self.nodes[name].join or len(after))

    def to_undo(self) -> list[str]:
        """Return the nodes that are to be undone, in the order of their ends."""
        return [
            name
            for name, how in self.ends.items()
            if how == "DONE" and self.nodes[name].HasField("compensate")
        ]

    def finish(self, state: WorkflowState) -> None:
        self.state = state
        self.note("ENDED")


class FlowStore(Protocol):
    """What is asked of the store."""

    flows: dict[str, StoredFlow]

    def start_flow(self, flow: StoredFlow) -> bool: ...

    def may_open(self, flow: StoredFlow, node: str) -> bool: ...

    def take_signal(self, flow: StoredFlow) -> bool: ...

    def end_node(self, flow: StoredFlow, node: str, how: str) -> None: ...

    def stop_flow(self, flow: StoredFlow, goal: WorkflowState) -> None: ...


def advance(store: FlowStore, flow: StoredFlow) -> None:
    """Let a workflow go on: a node opens, and those that are done end."""
    ready = [name for name in flow.waiting if store.may_open(flow, name)]
    for name in ready[-1:]:
        if flow.condition_holds(flow.nodes[name].when):
            flow.open(name)
        else:
            store.end_node(flow, name, "SKIPPED")
    for name in flow.open_nodes:
        how = _end_of(store, flow, name)
        if how and not flow.is_over:
            store.end_node(flow, name, how)
    if flow.is_over:
        return
    if flow.has_failed():
        store.stop_flow(flow, WorkflowState.FAILED)
    elif len(flow.ends) == len(flow.nodes):
        flow.finish(WorkflowState.COMPLETED)


def _end_of(store: FlowStore, flow: StoredFlow, name: str) -> str:
    """Return how an open node ends now; empty: it does not."""
    spec = flow.nodes[name]
    match spec.WhichOneof("does"):
        case "wait":
            return "DONE" if not spec.wait.signals or store.take_signal(flow) else ""
        case "approve":
            return "" if flow.approved is None else "DONE"
        case "workflow":
            child_id = f"{flow.workflow_id}/{name}"
            if child_id not in store.flows:
                definition = _definitions[spec.workflow.digest]
                store.start_flow(StoredFlow(child_id, definition, flow.given))
                return ""
            ends = {WorkflowState.COMPLETED: "DONE", WorkflowState.FAILED: "FAILED"}
            return ends.get(store.flows[child_id].state, "")
        case _:
            fails = name == "add" and expected(flow.name, flow.given)[0] == "FAILED"
            return "FAILED" if fails else "DONE"


_definitions: Final[dict[str, pb.WorkflowDefinition]] = {}  # by digest, so they never differ


class MemoryWorkflows:
    def __init__(self, store: FlowStore) -> None:
        self._store = store

    async def put(self, definition: pb.WorkflowDefinition) -> StoredDefinition:
        await asyncio.sleep(_LATENCY_S)
        digest = digest_of(definition)
        _definitions[digest] = definition
        return StoredDefinition(digest, 1)

    async def start(
        self,
        definition: str,
        input: object = b"",  # noqa: A002 - it is called so everywhere
        *,
        workflow_id: str = "",
    ) -> StartedWorkflow:
        await asyncio.sleep(_LATENCY_S)
        assert isinstance(input, int)
        flow = StoredFlow(workflow_id, _definitions[definition], input)
        return StartedWorkflow(workflow_id, self._store.start_flow(flow))

    async def get(self, workflow_id: str) -> Workflow:
        await asyncio.sleep(_LATENCY_S)
        return _shown(self._flow(workflow_id))

    async def list(
        self, name: str = "", state: WorkflowState = WorkflowState.UNKNOWN, *, limit: int = 100
    ) -> builtins.list[Workflow]:
        await asyncio.sleep(_LATENCY_S)
        return [_shown(flow) for flow in self._store.flows.values() if flow.state is state]

    async def signal(
        self, workflow_id: str, name: str, value: object = None, *, signal_id: str = ""
    ) -> bool:
        await asyncio.sleep(_LATENCY_S)
        assert isinstance(value, int)
        flow = self._going(workflow_id)
        is_new = signal_id not in flow.known_signals
        if is_new:
            flow.known_signals.add(signal_id)
            flow.signals[signal_id] = value
        return is_new

    async def decide(
        self, workflow_id: str, node: str, *, approve: bool, by: str = ""
    ) -> NodeState:
        await asyncio.sleep(_LATENCY_S)
        self._going(workflow_id).approved = approve
        return NodeState.DONE

    async def pause(self, workflow_id: str) -> WorkflowState:
        await asyncio.sleep(_LATENCY_S)
        return self._going(workflow_id).state

    async def resume(self, workflow_id: str) -> WorkflowState:
        return await self.pause(workflow_id)

    async def cancel(self, workflow_id: str) -> WorkflowState:
        await asyncio.sleep(_LATENCY_S)
        flow = self._going(workflow_id)
        self._store.stop_flow(flow, WorkflowState.CANCELLED)
        return flow.state

    async def history(self, workflow_id: str) -> builtins.list[WorkflowEvent]:
        events = enumerate(self._flow(workflow_id).events, 1)
        return [WorkflowEvent(at, at, 0, kind, node, "", 0, "") for at, (kind, node) in events]

    def _going(self, workflow_id: str) -> StoredFlow:
        flow = self._flow(workflow_id)
        if flow.is_over:
            raise FailedPreconditionError("it has ended", "WORKFLOW_ENDED")
        return flow

    def _flow(self, workflow_id: str) -> StoredFlow:
        flow = self._store.flows.get(workflow_id)
        if flow is None:
            raise NotFoundError("no such workflow", "WORKFLOW_NOT_FOUND")
        return flow


def _shown(flow: StoredFlow) -> Workflow:
    is_done = flow.state is WorkflowState.COMPLETED
    result = expected(flow.name, flow.given)[1] if is_done else None
    attributes: Mapping[str, str | int | bool] = {}
    return Workflow(
        workflow_id=flow.workflow_id,
        name=flow.name,
        digest="",
        state=flow.state,
        nodes=tuple(
            WorkflowNode(
                name,
                NodeState[flow.ends.get(name, "BLOCKED")],
                live=int(name in flow.open_nodes),
                after=tuple(WorkflowEdge(edge.node, _EDGES[edge.on]) for edge in node.after),
                join=node.join,
            )
            for name, node in flow.nodes.items()
        ),
        result=b"" if result is None else json.dumps(result).encode(),
        has_results=False,
        output="",
        error="",
        started_unix_ms=0,
        ended_unix_ms=0,
        deadline_unix_ms=0,
        parent_id="",
        started_by="",
        attributes=attributes,
        create_revision=0,
        mod_revision=0,
        node_count=len(flow.nodes),
        nodes_ended=len(flow.ends),
    )
