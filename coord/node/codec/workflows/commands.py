"""Workflows: requests to commands, replies to responses."""

from __future__ import annotations

from functools import partial
from typing import Final

from google.protobuf.message import Message

from coord.core.base.levels import RESUME_LEVEL, VALUES_LEVEL, WORKFLOW_LEVEL
from coord.core.base.limits import LIMITS
from coord.core.workflows.operations.approvals import Decide
from coord.core.workflows.operations.common import NodeChanged
from coord.core.workflows.operations.control import (
    ControlNode,
    ControlWorkflow,
    SignalWorkflow,
    WorkflowChanged,
    WorkflowSignalled,
)
from coord.core.workflows.operations.definitions import (
    DefinitionPut,
    DeleteDefinition,
    PutDefinition,
)
from coord.core.workflows.operations.fork import ForkWorkflow
from coord.core.workflows.operations.redrive import RedriveWorkflow, WorkflowRedriven
from coord.core.workflows.operations.start import StartWorkflow, WorkflowStarted
from coord.core.workflows.operations.supply import SupplyValues
from coord.core.workflows.operations.upgrade import UpgradeWorkflow, WorkflowUpgraded
from coord.core.workflows.queries.forks import warning_of_fork
from coord.node.codec.deployments import app_version_in
from coord.node.codec.lookup import Lookup, header_only
from coord.node.codec.row import MAX_PARTS, Kind, row_of
from coord.node.codec.tasks.specs import parent_in, receipt_in
from coord.node.codec.tasks.traces import trace_in
from coord.node.codec.workflows.definitions import (
    canonical,
    canonical_before_level,
    definition_in,
    facts_in,
    items_in,
)
from coord.pb import workflow_pb2 as pb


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
    SUPPLY_VALUES = 231


def _put(m: pb.PutDefinitionRequest) -> PutDefinition:
    earlier = partial(canonical_before_level, m.definition)
    return PutDefinition(
        definition_in(m.definition), *canonical(m.definition), earlier, m.is_spared
    )


def _started(command: StartWorkflow, reply: WorkflowStarted, lookup: Lookup) -> Message:
    return pb.StartWorkflowResponse(
        id=reply.id, existed=reply.existed, create_revision=reply.revision
    )


def _forked(command: ForkWorkflow, reply: WorkflowStarted, lookup: Lookup) -> Message:
    warning = warning_of_fork(lookup.state, reply.revision)
    return pb.StartWorkflowResponse(
        id=reply.id, existed=reply.existed, warning=warning, create_revision=reply.revision
    )


def _start(m: pb.StartWorkflowRequest) -> StartWorkflow:
    facts = facts_in(m.attributes)
    return StartWorkflow(
        m.id,
        m.definition,
        m.input,
        facts,
        m.retention_ms,
        parent_in(m),
        app_version_in(m),
        trace_in(m.trace),
    )


def _signal(m: pb.SignalWorkflowRequest) -> SignalWorkflow:
    signal = m.signal
    return SignalWorkflow(m.id, signal.name, signal.value, signal.id, receipt_in(m), m.expected)


def _control_node(m: pb.ControlNodeRequest) -> ControlNode:
    facts, items = facts_in(m.facts), items_in(m.items)
    return ControlNode(m.id, m.node, m.control, m.result, facts, m.reason, items, m.expected)


def _upgrade(m: pb.UpgradeWorkflowRequest) -> UpgradeWorkflow:
    return UpgradeWorkflow(m.id, m.definition, app_version_in(m))


def _fork(m: pb.ForkWorkflowRequest) -> ForkWorkflow:
    given = m.input if m.HasField("input") else None
    return ForkWorkflow(
        m.id,
        m.node,
        m.new_id,
        given,
        m.definition,
        app_version_in(m),
        tuple(m.values),
        trace_in(m.trace),
    )


K = WorkflowKind

ROWS: Final = (
    row_of(
        K.PUT_DEFINITION,
        PutDefinition,
        _put,
        reply=DefinitionPut,
        level=WORKFLOW_LEVEL,
        max_parts=4 * LIMITS.max_workflow_edges,
    ),
    row_of(K.DELETE_DEFINITION, DeleteDefinition, level=WORKFLOW_LEVEL),
    row_of(K.START_WORKFLOW, StartWorkflow, _start, _started, level=WORKFLOW_LEVEL),
    row_of(
        K.SIGNAL_WORKFLOW, SignalWorkflow, _signal, reply=WorkflowSignalled, level=WORKFLOW_LEVEL
    ),
    row_of(K.DECIDE, Decide, reply=NodeChanged, level=WORKFLOW_LEVEL),
    row_of(K.CONTROL_WORKFLOW, ControlWorkflow, reply=WorkflowChanged, level=WORKFLOW_LEVEL),
    row_of(
        K.CONTROL_NODE,
        ControlNode,
        _control_node,
        reply=NodeChanged,
        level=WORKFLOW_LEVEL,
        max_parts=LIMITS.max_map_items + MAX_PARTS,
    ),
    row_of(
        K.UPGRADE_WORKFLOW, UpgradeWorkflow, _upgrade, reply=WorkflowUpgraded, level=WORKFLOW_LEVEL
    ),
    row_of(K.REDRIVE_WORKFLOW, RedriveWorkflow, reply=WorkflowRedriven, level=RESUME_LEVEL),
    row_of(K.FORK_WORKFLOW, ForkWorkflow, _fork, _forked, level=RESUME_LEVEL),
    row_of(
        K.SUPPLY_VALUES,
        SupplyValues,
        encode=header_only(pb.SupplyValuesResponse),
        request=pb.SupplyValuesRequest,
        level=VALUES_LEVEL,
    ),
)
