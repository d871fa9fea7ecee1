"""Workflows: requests to commands, replies to responses."""

from __future__ import annotations

from functools import partial
from typing import Any, Final

from google.protobuf.message import Message

from coord.codec.deployments import app_version_in
from coord.codec.lookup import Lookup, header_only
from coord.codec.row import MAX_PARTS, Kind, KindRow
from coord.codec.tasks.specs import parent_in
from coord.codec.workflows.definitions import (
    canonical,
    canonical_at_level_7,
    definition_in,
    facts_in,
    items_in,
)
from coord.core.base.limits import LIMITS
from coord.core.workflows.commands import (
    ControlNode,
    ControlWorkflow,
    Decide,
    DefinitionPut,
    DeleteDefinition,
    ForkWorkflow,
    NodeChanged,
    PutDefinition,
    RedriveWorkflow,
    SignalWorkflow,
    StartWorkflow,
    UpgradeWorkflow,
    WorkflowChanged,
    WorkflowRedriven,
    WorkflowSignalled,
    WorkflowStarted,
    WorkflowUpgraded,
)
from coord.core.workflows.states import RESUME_LEVEL
from coord.pb import workflow_pb2 as pb

_LEVEL: Final = 6


class WorkflowKind(Kind):
    """The commands about workflows."""

    PUT_DEFINITION = 160
    DELETE_DEFINITION = 161
    START_WORKFLOW = 162
    SIGNAL_WORKFLOW = 163
    DECIDE = 164
    CONTROL_WORKFLOW = 165
    CONTROL_NODE = 166
    UPGRADE_WORKFLOW = 167
    REDRIVE_WORKFLOW = 170
    FORK_WORKFLOW = 171


def _put(m: pb.PutDefinitionRequest) -> PutDefinition:
    earlier = partial(canonical_at_level_7, m.definition)
    return PutDefinition(definition_in(m.definition), *canonical(m.definition), earlier)


def _delete(m: pb.DeleteDefinitionRequest) -> DeleteDefinition:
    return DeleteDefinition(m.digest)


def _start(m: pb.StartWorkflowRequest) -> StartWorkflow:
    facts = facts_in(m.attributes)
    return StartWorkflow(
        m.id, m.definition, m.input, facts, m.retention_ms, parent_in(m), app_version_in(m)
    )


def _signal(m: pb.SignalWorkflowRequest) -> SignalWorkflow:
    signal = m.signal
    return SignalWorkflow(m.id, signal.name, signal.value, signal.id)


def _decide(m: pb.DecideRequest) -> Decide:
    return Decide(m.id, m.node, m.approve, m.answer, m.by)


def _control(m: pb.ControlWorkflowRequest) -> ControlWorkflow:
    return ControlWorkflow(m.id, m.control, m.reason, m.grace_ms)


def _control_node(m: pb.ControlNodeRequest) -> ControlNode:
    facts, items = facts_in(m.facts), items_in(m.items)
    return ControlNode(m.id, m.node, m.control, m.result, facts, m.reason, items)


def _upgrade(m: pb.UpgradeWorkflowRequest) -> UpgradeWorkflow:
    return UpgradeWorkflow(m.id, m.definition, app_version_in(m))


def _redrive(m: pb.RedriveWorkflowRequest) -> RedriveWorkflow:
    return RedriveWorkflow(m.id, m.reason)


def _fork(m: pb.ForkWorkflowRequest) -> ForkWorkflow:
    given = m.input if m.HasField("input") else None
    return ForkWorkflow(m.id, m.node, m.new_id, given, m.definition, app_version_in(m))


def _redriven(command: Any, reply: WorkflowRedriven, lookup: Lookup) -> Message:
    return pb.RedriveWorkflowResponse(redriven=reply.redriven)


def _was_put(command: Any, reply: DefinitionPut, lookup: Lookup) -> Message:
    return pb.PutDefinitionResponse(digest=reply.digest, version=reply.version)


def _started(command: Any, reply: WorkflowStarted, lookup: Lookup) -> Message:
    return pb.StartWorkflowResponse(id=reply.id, existed=reply.existed)


def _signalled(command: Any, reply: WorkflowSignalled, lookup: Lookup) -> Message:
    return pb.SignalWorkflowResponse(existed=reply.existed)


def _decided(command: Any, reply: NodeChanged, lookup: Lookup) -> Message:
    return pb.DecideResponse(state=pb.NodeState.Name(reply.state))


def _controlled(command: Any, reply: WorkflowChanged, lookup: Lookup) -> Message:
    return pb.ControlWorkflowResponse(state=pb.WorkflowState.Name(reply.state))


def _node_controlled(command: Any, reply: NodeChanged, lookup: Lookup) -> Message:
    return pb.ControlNodeResponse(state=pb.NodeState.Name(reply.state))


def _upgraded(command: Any, reply: WorkflowUpgraded, lookup: Lookup) -> Message:
    return pb.UpgradeWorkflowResponse(digest=reply.digest)


K = WorkflowKind

ROWS: Final = (
    KindRow(
        K.PUT_DEFINITION,
        pb.PutDefinitionRequest,
        PutDefinition,
        _put,
        _was_put,
        _LEVEL,
        max_parts=4 * LIMITS.max_workflow_edges,
    ),
    KindRow(
        K.DELETE_DEFINITION,
        pb.DeleteDefinitionRequest,
        DeleteDefinition,
        _delete,
        header_only(pb.DeleteDefinitionResponse),
        _LEVEL,
    ),
    KindRow(K.START_WORKFLOW, pb.StartWorkflowRequest, StartWorkflow, _start, _started, _LEVEL),
    KindRow(
        K.SIGNAL_WORKFLOW, pb.SignalWorkflowRequest, SignalWorkflow, _signal, _signalled, _LEVEL
    ),
    KindRow(K.DECIDE, pb.DecideRequest, Decide, _decide, _decided, _LEVEL),
    KindRow(
        K.CONTROL_WORKFLOW,
        pb.ControlWorkflowRequest,
        ControlWorkflow,
        _control,
        _controlled,
        _LEVEL,
    ),
    KindRow(
        K.CONTROL_NODE,
        pb.ControlNodeRequest,
        ControlNode,
        _control_node,
        _node_controlled,
        _LEVEL,
        max_parts=LIMITS.max_map_items + MAX_PARTS,
    ),
    KindRow(
        K.UPGRADE_WORKFLOW, pb.UpgradeWorkflowRequest, UpgradeWorkflow, _upgrade, _upgraded, _LEVEL
    ),
    KindRow(
        K.REDRIVE_WORKFLOW,
        pb.RedriveWorkflowRequest,
        RedriveWorkflow,
        _redrive,
        _redriven,
        RESUME_LEVEL,
    ),
    KindRow(K.FORK_WORKFLOW, pb.ForkWorkflowRequest, ForkWorkflow, _fork, _started, RESUME_LEVEL),
)
