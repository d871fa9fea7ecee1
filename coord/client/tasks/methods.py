"""The gRPC methods for tasks and queues."""

from __future__ import annotations

from coord.client.transport.channel import ClientMethod
from coord.pb import journal_pb2, output_pb2, wait_pb2
from coord.pb import task_pb2 as pb

_SERVICE = "/coord.v1.Tasks/"
SUBMIT = ClientMethod(_SERVICE + "Submit", pb.SubmitRequest, pb.SubmitResponse)
CLAIM = ClientMethod(_SERVICE + "Claim", pb.ClaimRequest, pb.ClaimResponse)
HEARTBEAT = ClientMethod(_SERVICE + "Heartbeat", pb.HeartbeatRequest, pb.HeartbeatResponse)
COMPLETE = ClientMethod(_SERVICE + "Complete", pb.CompleteRequest, pb.CompleteResponse)
FAIL = ClientMethod(_SERVICE + "Fail", pb.FailRequest, pb.FailResponse)
RELEASE = ClientMethod(_SERVICE + "Release", pb.ReleaseRequest, pb.ReleaseResponse)
GET_TASK = ClientMethod(_SERVICE + "Get", pb.GetTaskRequest, pb.GetTaskResponse)
WAIT_TASKS = ClientMethod(_SERVICE + "Wait", pb.WaitTasksRequest, pb.WaitTasksResponse, alone=True)
# One task is not large, so callers that wait for one each share a stream: they hear of ends that
# come together in one message, and go on together.
WAIT_TASK = ClientMethod(_SERVICE + "Wait", pb.WaitTasksRequest, pb.WaitTasksResponse)
LIST_TASKS = ClientMethod(_SERVICE + "List", pb.ListTasksRequest, pb.ListTasksResponse, alone=True)
CANCEL_TASK = ClientMethod(_SERVICE + "Cancel", pb.CancelTaskRequest, pb.CancelTaskResponse)
RETRY_TASK = ClientMethod(_SERVICE + "Retry", pb.RetryTaskRequest, pb.RetryTaskResponse)
REDRIVE = ClientMethod(_SERVICE + "Redrive", pb.RedriveRequest, pb.RedriveResponse)
EXPLAIN = ClientMethod(_SERVICE + "Explain", pb.ExplainTaskRequest, pb.ExplainTaskResponse)
LIST_QUEUES = ClientMethod(
    _SERVICE + "ListQueues", pb.ListQueuesRequest, pb.ListQueuesResponse, alone=True
)
QUEUE_STATS = ClientMethod(_SERVICE + "QueueStats", pb.QueueStatsRequest, pb.QueueStatsResponse)
PAUSE_QUEUE = ClientMethod(_SERVICE + "PauseQueue", pb.PauseQueueRequest, pb.PauseQueueResponse)
SET_QUEUE = ClientMethod(_SERVICE + "SetQueue", pb.SetQueueRequest, pb.SetQueueResponse)
DELETE_QUEUE = ClientMethod(_SERVICE + "DeleteQueue", pb.DeleteQueueRequest, pb.DeleteQueueResponse)
EMIT = ClientMethod("/coord.v1.Output/Emit", output_pb2.EmitRequest, output_pb2.EmitResponse)
SUSPEND = ClientMethod("/coord.v1.Waits/Suspend", wait_pb2.SuspendRequest, wait_pb2.SuspendResponse)
SIGNAL = ClientMethod("/coord.v1.Waits/Signal", wait_pb2.SignalRequest, wait_pb2.SignalResponse)
FORK_TASK = ClientMethod(
    "/coord.v1.Journal/Fork", journal_pb2.ForkTaskRequest, journal_pb2.ForkTaskResponse
)
