"""Messages of workflows as the types of the client, and back."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final

from coord.client.deployment_types import AppVersion
from coord.client.tasks.convert import lead_from
from coord.client.workflow_types import (
    Between,
    DefinitionInfo,
    FactValue,
    NodeReason,
    NodeState,
    PendingDecision,
    Workflow,
    WorkflowEdge,
    WorkflowEvent,
    WorkflowExplanation,
    WorkflowNode,
    WorkflowState,
)
from coord.pb import deployment_pb2
from coord.pb import workflow_pb2 as pb

_ENDS: Final = {
    number: name.removeprefix("EDGE_KIND_").lower() for name, number in pb.EdgeKind.items()
}


def facts_from(facts: Mapping[str, pb.FactValue]) -> dict[str, FactValue]:
    """Return facts or attributes, in order of their names."""
    found: dict[str, FactValue] = {}
    for name in sorted(facts):
        kind = facts[name].WhichOneof("value")
        if kind is not None:
            found[name] = getattr(facts[name], kind)
    return found


def fact_messages(
    facts: Mapping[str, FactValue] | None, *, floats: bool = False
) -> dict[str, pb.FactValue]:
    """Return attributes as messages or, with `floats`, facts. Raises TypeError for a value that is
    none."""
    return {
        name: pb.FactValue(real=value)
        if floats and isinstance(value, float)
        else _fact(name, value)
        for name, value in (facts or {}).items()
    }


def search_messages(
    attributes: Mapping[str, FactValue | Between] | None,
) -> tuple[dict[str, pb.FactValue], dict[str, pb.FactRange]]:
    """Return which attributes must be equal, and which in a range."""
    equal: dict[str, pb.FactValue] = {}
    ranges: dict[str, pb.FactRange] = {}
    for name, wanted in (attributes or {}).items():
        if isinstance(wanted, Between):
            low, high = [None if one is None else _fact(name, one) for one in wanted]
            ranges[name] = pb.FactRange(low=low, high=high)
        else:
            equal[name] = _fact(name, wanted)
    return equal, ranges


def _fact(name: str, value: object) -> pb.FactValue:
    if isinstance(value, bool):
        return pb.FactValue(flag=value)
    if isinstance(value, int):
        return pb.FactValue(number=value)
    if isinstance(value, str):
        return pb.FactValue(text=value)
    raise TypeError(f"{name!r} must be a string, an integer or a bool, not {value!r}")


def version_message(version: AppVersion | None) -> deployment_pb2.AppVersion | None:
    """Return a version as a message."""
    if version is None:
        return None
    return deployment_pb2.AppVersion(name=version.name, queues=version.queues, types=version.types)


def workflow_from(info: pb.WorkflowInfo, nodes: Iterable[pb.WorkflowNode] = ()) -> Workflow:
    """Return a workflow with these nodes."""
    return Workflow(
        workflow_id=info.id,
        name=info.name,
        digest=info.digest,
        state=WorkflowState(info.state),
        nodes=tuple([_node(node) for node in nodes]),
        result=info.result,
        has_results=info.has_results,
        output=info.output,
        error=info.error,
        started_unix_ms=info.started_unix_ms,
        ended_unix_ms=info.ended_unix_ms,
        deadline_unix_ms=info.deadline_unix_ms,
        parent_id=info.parent_id,
        started_by=info.started_by,
        attributes=facts_from(info.attributes),
        create_revision=info.create_revision,
        mod_revision=info.mod_revision,
        node_count=info.node_count,
        nodes_ended=info.nodes_ended,
        handlers=tuple([_node(one) for one in info.handlers]),
        concurrency_key=info.concurrency_key,
        fairness_key=info.fairness_key,
        queued=info.queued,
        blocks_key=info.blocks_key,
        version=info.version,
        no_result=info.no_result,
        input=info.input,
        forked_from=info.forked_from,
        forked_at=info.forked_at,
        resumes=info.resumes,
        stuck=info.stuck,
        trace_id=info.trace_id,
    )


def _node(node: pb.WorkflowNode) -> WorkflowNode:
    return WorkflowNode(
        name=node.name,
        state=NodeState(node.state),
        task_ids=tuple(node.task_ids),
        attempts=node.attempts,
        facts=facts_from(node.facts),
        error=node.error,
        total=node.total,
        done=node.done,
        failed=node.failed,
        live=node.live,
        workflow_id=node.workflow_id,
        iteration=node.iteration,
        after=_edges(node),
        join=node.join,
        kind=node.kind,
        added_by=node.added_by,
        asks=node.asks,
        decisions=dict(sorted(node.decisions.items())),
        quorum=node.quorum,
        question=node.question,
        request_id=node.request_id,
        cancelled=node.cancelled,
    )


def definition_from(
    info: pb.DefinitionInfo, definition: pb.WorkflowDefinition | None = None
) -> DefinitionInfo:
    """Return what is known of a definition."""
    return DefinitionInfo(
        info.name, info.version, info.digest, info.running, info.create_revision, definition
    )


def event_from(event: pb.WorkflowEvent) -> WorkflowEvent:
    """Return an event of a history."""
    values: Any = {field.name: getattr(event, field.name) for field in event.DESCRIPTOR.fields}
    return WorkflowEvent(**values)


def pending_from(one: pb.PendingDecision) -> PendingDecision:
    """Return a node that waits for a person."""
    values: Any = {field.name: getattr(one, field.name) for field in one.DESCRIPTOR.fields}
    lists = {"roles": tuple(one.roles), "approved_by": tuple(one.approved_by)}
    return PendingDecision(**(values | lists))


def explanation_from(reply: pb.ExplainWorkflowResponse) -> WorkflowExplanation:
    """Return the explanation of a workflow."""
    nodes = [
        NodeReason(one.node, NodeState(one.state), one.reason, tuple(one.waits_for))
        for one in reply.nodes
    ]
    lead = lead_from(reply.lead)
    leads = {one.node: lead_from(one.lead) for one in reversed(reply.nodes)}
    return WorkflowExplanation(WorkflowState(reply.state), reply.summary, tuple(nodes), lead, leads)


def nodes_of(definition: pb.WorkflowDefinition) -> tuple[WorkflowNode, ...]:
    """Return the nodes of a definition, which have no state yet."""
    return tuple([_planned(node) for node in definition.nodes])


def _planned(node: pb.NodeSpec) -> WorkflowNode:
    kind = node.WhichOneof("does") or "task"
    if kind == "task" or node.HasField("loop"):
        kind = "map" if node.HasField("map") else "loop" if node.HasField("loop") else "task"
    return WorkflowNode(node.name, NodeState.UNKNOWN, after=_edges(node), join=node.join, kind=kind)


def _edges(node: pb.NodeSpec | pb.WorkflowNode) -> tuple[WorkflowEdge, ...]:
    return tuple([WorkflowEdge(edge.node, _ENDS.get(edge.on, "")) for edge in node.after])
