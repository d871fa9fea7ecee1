"""The gRPC methods of workflows."""

from __future__ import annotations

from coord.client.transport.channel import ClientMethod
from coord.pb import workflow_pb2 as pb

_SERVICE = "/coord.v1.Workflows/"
PUT_DEFINITION = ClientMethod(
    _SERVICE + "PutDefinition", pb.PutDefinitionRequest, pb.PutDefinitionResponse
)
GET_DEFINITION = ClientMethod(
    _SERVICE + "GetDefinition", pb.GetDefinitionRequest, pb.GetDefinitionResponse, alone=True
)
LIST_DEFINITIONS = ClientMethod(
    _SERVICE + "ListDefinitions", pb.ListDefinitionsRequest, pb.ListDefinitionsResponse, alone=True
)
DELETE_DEFINITION = ClientMethod(
    _SERVICE + "DeleteDefinition", pb.DeleteDefinitionRequest, pb.DeleteDefinitionResponse
)
START_WORKFLOW = ClientMethod(_SERVICE + "Start", pb.StartWorkflowRequest, pb.StartWorkflowResponse)
GET_WORKFLOW = ClientMethod(
    _SERVICE + "Get", pb.GetWorkflowRequest, pb.GetWorkflowResponse, alone=True
)
LIST_WORKFLOWS = ClientMethod(
    _SERVICE + "List", pb.ListWorkflowsRequest, pb.ListWorkflowsResponse, alone=True
)
# Shared: workflows that end together are heard of together, and their callers go on together.
WAIT_WORKFLOW = ClientMethod(_SERVICE + "Wait", pb.WaitWorkflowRequest, pb.GetWorkflowResponse)
NODE_RESULTS = ClientMethod(
    _SERVICE + "Results", pb.NodeResultsRequest, pb.NodeResultsResponse, alone=True
)
HISTORY = ClientMethod(_SERVICE + "History", pb.HistoryRequest, pb.HistoryResponse, alone=True)
EXPLAIN_WORKFLOW = ClientMethod(
    _SERVICE + "Explain", pb.ExplainWorkflowRequest, pb.ExplainWorkflowResponse, alone=True
)
SIGNAL_WORKFLOW = ClientMethod(
    _SERVICE + "Signal", pb.SignalWorkflowRequest, pb.SignalWorkflowResponse
)
DECIDE = ClientMethod(_SERVICE + "Decide", pb.DecideRequest, pb.DecideResponse)
CONTROL_WORKFLOW = ClientMethod(
    _SERVICE + "Control", pb.ControlWorkflowRequest, pb.ControlWorkflowResponse
)
CONTROL_NODE = ClientMethod(_SERVICE + "ControlNode", pb.ControlNodeRequest, pb.ControlNodeResponse)
UPGRADE_WORKFLOW = ClientMethod(
    _SERVICE + "Upgrade", pb.UpgradeWorkflowRequest, pb.UpgradeWorkflowResponse
)
REDRIVE_WORKFLOW = ClientMethod(
    _SERVICE + "Redrive", pb.RedriveWorkflowRequest, pb.RedriveWorkflowResponse
)
FORK_WORKFLOW = ClientMethod(_SERVICE + "Fork", pb.ForkWorkflowRequest, pb.StartWorkflowResponse)
LIST_APPROVALS = ClientMethod(
    _SERVICE + "ListApprovals", pb.ListApprovalsRequest, pb.ListApprovalsResponse, alone=True
)
