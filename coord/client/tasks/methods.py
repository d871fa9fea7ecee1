"""The gRPC methods for tasks that several modules call."""

from __future__ import annotations

from coord.client.transport.channel import ClientMethod
from coord.pb import output_pb2, wait_pb2
from coord.pb import task_pb2 as pb

_SERVICE = "/coord.v1.Tasks/"
CLAIM = ClientMethod(_SERVICE + "Claim", pb.ClaimRequest, pb.ClaimResponse)
HEARTBEAT = ClientMethod(
    _SERVICE + "Heartbeat",
    pb.HeartbeatRequest,
    pb.HeartbeatResponse,
    compressible=("items", "checkpoint"),
)
COMPLETE = ClientMethod(
    _SERVICE + "Complete", pb.CompleteRequest, pb.CompleteResponse, compressible=("items", "result")
)
FAIL = ClientMethod(_SERVICE + "Fail", pb.FailRequest, pb.FailResponse)
RELEASE = ClientMethod(_SERVICE + "Release", pb.ReleaseRequest, pb.ReleaseResponse)
EMIT = ClientMethod("/coord.v1.Output/Emit", output_pb2.EmitRequest, output_pb2.EmitResponse)
FIND_TASK = ClientMethod("/coord.v1.Tasks/Find", pb.FindTaskRequest, pb.FindTaskResponse)
GET_TASK = ClientMethod("/coord.v1.Tasks/Get", pb.GetTaskRequest, pb.GetTaskResponse)
CANCEL_TASK = ClientMethod(_SERVICE + "Cancel", pb.CancelTaskRequest, pb.CancelTaskResponse)
SIGNAL = ClientMethod(
    "/coord.v1.Waits/Signal",
    wait_pb2.SignalRequest,
    wait_pb2.SignalResponse,
    compressible=("", "value"),
)
