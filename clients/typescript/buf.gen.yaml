# `npm run generate` writes src/gen/. To call another method, add it here and export its service in src/protocol.ts.
version: v2
clean: true
plugins:
  - local: protoc-gen-es
    out: src/gen
    include_imports: true
    opt: [target=ts, import_extension=js]
inputs:
  - directory: ../../proto
    types:
      - coord.v1.Auth.GetRoots
      - coord.v1.Blobs.Read
      - coord.v1.Blobs.Write
      - coord.v1.Cluster.NodeStatus
      - coord.v1.ErrorInfo
      - coord.v1.ErrorStatus
      - coord.v1.Fences.Txn
      - coord.v1.History.Get
      - coord.v1.History.Status
      - coord.v1.Journal.Read
      - coord.v1.Journal.RetryChild
      - coord.v1.Journal.Write
      - coord.v1.Locks.Acquire
      - coord.v1.Locks.Enter
      - coord.v1.Locks.Exit
      - coord.v1.Locks.Get
      - coord.v1.Output.Emit
      - coord.v1.Output.Follow
      - coord.v1.Output.Read
      - coord.v1.Scheduling.SetWorker
      - coord.v1.Sessions.Close
      - coord.v1.Sessions.KeepAlive
      - coord.v1.Sessions.Open
      - coord.v1.Stream.Calls
      - coord.v1.TaskTypes.Declare
      - coord.v1.Tasks.Cancel
      - coord.v1.Tasks.Claim
      - coord.v1.Tasks.Complete
      - coord.v1.Tasks.Fail
      - coord.v1.Tasks.Find
      - coord.v1.Tasks.Heartbeat
      - coord.v1.Tasks.Pause
      - coord.v1.Tasks.Release
      - coord.v1.Tasks.Submit
      - coord.v1.Tasks.Wait
      - coord.v1.Waits.DecideApproval
      - coord.v1.Waits.ListApprovals
      - coord.v1.Waits.RequestApproval
      - coord.v1.Waits.Signal
      - coord.v1.Waits.Suspend
      - etcdserverpb.KV.Range
      - etcdserverpb.KV.Txn
    exclude_types:
      - coord.v1.WorkflowInfo
      - coord.v1.WorkflowNode
      - coord.v1.WorkflowEvent
      - coord.v1.RecordedResults
