"""One request of every command kind with every field set, and what it decodes to.

Old builds have written the golden entry of `tests/golden` from `SAMPLES`. So fields that came later
are set in samples of their own, in `LATER_FIELDS`."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from google.protobuf.message import Message

from coord.core.attachments.commands import DeleteBlob, WriteBlob
from coord.core.attachments.linking import LinkBlobs
from coord.core.auth.audit import RecordAudit
from coord.core.auth.records import AuditNote, Binding, Rule
from coord.core.auth.tokens import CreateToken, RevokeCertificate, RevokeToken, UseJoinToken
from coord.core.auth.users import Bootstrap, DeleteRole, DeleteUser, PutRole, PutUser
from coord.core.backups.commands import (
    AdvanceBackupSchedule,
    ConfirmMove,
    RecordBackup,
    SwitchBackupBranch,
    UpdateBackupPolicy,
)
from coord.core.base.access import Principal, Span
from coord.core.base.request import RequestId
from coord.core.base.values import ZSTD, Compressed
from coord.core.batch import Command
from coord.core.boards.commands import WriteBoard
from coord.core.boards.watches import WatchBoard
from coord.core.bulk.commands import BulkTasks, BulkWorkflows
from coord.core.cache.domain import ClearCache
from coord.core.children.controls import PauseTask
from coord.core.children.retrying import RetryChild
from coord.core.cluster.commands import RaiseLevel, ResumeCluster, SetDiskQuota, SetQuota
from coord.core.costs.domain import SetCostLabel, SubtractCosts
from coord.core.deployments.commands import MoveRuns, RetireRelease, SetDeployment
from coord.core.erasure.commands import Erase
from coord.core.extensions.domain import EvictRuns
from coord.core.fences import Fence, FencedTxn
from coord.core.history.commands import ConfigureHistory, EraseRuns, SetQueueHistory
from coord.core.idle_queues.domain import SetIdleQueueRetention
from coord.core.journal.calls import JournalCall
from coord.core.journal.commands import JournalItem, WriteJournal
from coord.core.journal.forking import ForkTask
from coord.core.journal.resolving import ResolveTask
from coord.core.journal.sealing import SealJournals
from coord.core.kv.comparisons import CompareResult, CompareTarget, KvCompare
from coord.core.kv.lease_commands import GrantLease, RenewLease, RevokeLease
from coord.core.kv.reads import KvRange, SortOrder, SortTarget
from coord.core.kv.transactions import KvTxn
from coord.core.kv.writes import KvCompact, KvDelete, KvPut
from coord.core.locks.commands import (
    AcquireLock,
    CancelLockWait,
    JoinLock,
    LeaveLock,
    RefreshLock,
    ReleaseLock,
    SetLockValue,
)
from coord.core.mailboxes.receiving import OpenMailbox, ReceiveMessage, ReturnMessage
from coord.core.mailboxes.sending import ReplyToRequest, SendMessage
from coord.core.mailboxes.settings import SetAgent, SetMember
from coord.core.preconditions import FINGERPRINTS
from coord.core.run_locks.commands import EnterLock, ExitLock
from coord.core.scheduling.commands import DeleteLimit, DrainWorker, PauseLimit, SetLimit, SetWorker
from coord.core.scheduling.needs import Demands, Needs, Op, Term
from coord.core.scheduling.overrides import SetKeyBudget
from coord.core.scheduling.versions import AppVersion
from coord.core.sessions.commands import CloseSession, KeepAlive, OpenSession
from coord.core.tasks.attempts.model_calls import ReportedCall
from coord.core.tasks.attempts.spending import Charges
from coord.core.tasks.commands.claim import ClaimTasks
from coord.core.tasks.commands.limits import ChargeTask, ReturnLimit, TakeLimit
from coord.core.tasks.commands.match import MatchTasks, WaitingClaim
from coord.core.tasks.commands.priority import SetTaskPriority
from coord.core.tasks.commands.queues import (
    DeleteQueue,
    PauseQueue,
    RedriveQueue,
    SetNamespaceQuota,
    SetQueue,
)
from coord.core.tasks.commands.reports import (
    CompleteItem,
    CompleteTasks,
    FailItem,
    FailTasks,
    HeartbeatItem,
    HeartbeatTasks,
    ReleaseItem,
    ReleaseTasks,
)
from coord.core.tasks.commands.submit import CancelTask, RetryTask, SubmitTasks
from coord.core.tasks.declared import records as declared
from coord.core.tasks.declared.commands import DeclareTaskTypes
from coord.core.tasks.family import Parent
from coord.core.tasks.flows import Commit, CommittedAck
from coord.core.tasks.mail import Receipt, Restart
from coord.core.tasks.spec import TaskSpec
from coord.core.topics.commands import DeleteTopic, Publish, PutTopic
from coord.core.topics.consuming import Acknowledge, Fetch, RedriveMessages, Subscribe, Unsubscribe
from coord.core.topics.delivery import Ack
from coord.core.topics.records import NewMessage
from coord.core.waits.approvals import DecideApproval, RequestApproval, WithdrawApproval
from coord.core.waits.commands import SignalTask, WaitTask
from coord.core.workflows.operations.control import SignalWorkflow
from coord.core.workflows.operations.fork import ForkWorkflow
from coord.core.workflows.operations.start import StartWorkflow
from coord.core.workflows.operations.upgrade import UpgradeWorkflow
from coord.node.codec.kinds import CommandKind as K
from coord.pb import (
    auth_pb2,
    backup_pb2,
    blob_pb2,
    board_pb2,
    bulk_pb2,
    cluster_pb2,
    common_pb2,
    deployment_pb2,
    erasure_pb2,
    fence_pb2,
    history_pb2,
    journal_pb2,
    lock_pb2,
    mailbox_pb2,
    scheduling_pb2,
    session_pb2,
    task_pb2,
    task_type_pb2,
    topic_pb2,
    wait_pb2,
    workflow_pb2,
)
from coord.pb import etcd_rpc_pb2 as etcd
from coord.pb.workflow_pb2 import StartWorkflowRequest
from tests.support.schedule_samples import DECLARER_FIELDS, OTHER_SCHEDULE_FIELDS, SCHEDULE_SAMPLES
from tests.support.workflow_samples import (
    CLEANUP_SAMPLE,
    DECISION_SAMPLE,
    KEYS_SAMPLE,
    LATER_FIELDS_6,
    LATER_FIELDS_7,
    MAP_SAMPLES,
    WORKFLOW_SAMPLES,
)

HEADER = common_pb2.RequestHeader(session_id=5, sequence=9, acked_below=8)
K_OVERLOAD = task_pb2.ErrorClass.ERROR_CLASS_OVERLOAD
K_COST = task_pb2.OrderPolicy.ORDER_POLICY_COST
K_TIME = task_pb2.FairnessCharge.FAIRNESS_CHARGE_TIME
K_DROP = task_pb2.RetentionPolicy.RETENTION_POLICY_DROP_RESULTS_OLDEST
IDENTITY = RequestId(5, 9, 8)
_HASH = bytes(range(32))

_TRACE = {"traceparent": f"00-{'a' * 32}-{'b' * 16}-01", "tracestate": "k=v"}
_TRACE_VALUE = " ".join(_TRACE.values())
_SPEC = task_pb2.TaskSpec(
    queue="q",
    payload=b"\x00\xffp",
    priority=-7,
    idempotency_key="once",
    type="count",
    delay_ms=1,
    not_before_unix_ms=2,
    max_attempts=4,
    backoff_initial_ms=5,
    backoff_max_ms=6,
    backoff_multiplier_permille=1_500,
    attempt_timeout_ms=8,
    progress_timeout_ms=9,
    total_timeout_ms=10,
    retention_ms=11,
    labels={"a": "1", "b": "ü"},
)
_SPEC_VALUE = TaskSpec(
    queue="q",
    payload=b"\x00\xffp",
    priority=-7,
    idempotency_key="once",
    type="count",
    delay_ms=1,
    not_before_unix_ms=2,
    max_attempts=4,
    backoff_initial_ms=5,
    backoff_max_ms=6,
    backoff_multiplier_permille=1_500,
    attempt_timeout_ms=8,
    progress_timeout_ms=9,
    total_timeout_ms=10,
    retention_ms=11,
    labels={"a": "1", "b": "ü"},
)

RANGE = etcd.RangeRequest(
    key=b"a",
    range_end=b"b",
    limit=3,
    revision=4,
    sort_order=etcd.RangeRequest.DESCEND,
    sort_target=etcd.RangeRequest.MOD,
    serializable=True,
    keys_only=True,
    count_only=True,
    min_mod_revision=5,
    max_mod_revision=6,
    min_create_revision=7,
    max_create_revision=8,
)
RANGE_VALUE = KvRange(b"a", b"b", 3, 4, SortOrder.DESCEND, SortTarget.MOD, True, True, 5, 6, 7, 8)
_PUT = etcd.PutRequest(
    key=b"k", value=b"v", lease=2, prev_kv=True, ignore_value=True, ignore_lease=True
)
_PUT_VALUE = KvPut(b"k", b"v", 2, True, True, True)
_DELETE = etcd.DeleteRangeRequest(key=b"k", range_end=b"\0", prev_kv=True)
_DELETE_VALUE = KvDelete(b"k", b"\0", True)
_TXN = etcd.TxnRequest(
    compare=[
        etcd.Compare(key=b"a", target=0, result=0, version=3),
        etcd.Compare(key=b"b", target=1, result=1, create_revision=4),
        etcd.Compare(key=b"c", target=2, result=2, mod_revision=5, range_end=b"d"),
        etcd.Compare(key=b"d", target=3, result=3, value=b"w"),
        etcd.Compare(key=b"e", target=4, result=0, lease=6),
        etcd.Compare(key=b"f", target=0, result=0, value=b"another member of the union"),
    ],
    success=[etcd.RequestOp(request_range=RANGE), etcd.RequestOp(request_put=_PUT)],
    failure=[
        etcd.RequestOp(request_delete_range=_DELETE),
        etcd.RequestOp(
            request_txn=etcd.TxnRequest(success=[etcd.RequestOp(request_put=_PUT)]),
        ),
    ],
)
_TXN_VALUE = KvTxn(
    [
        KvCompare(b"a", CompareTarget.VERSION, CompareResult.EQUAL, 3),
        KvCompare(b"b", CompareTarget.CREATE, CompareResult.GREATER, 4),
        KvCompare(b"c", CompareTarget.MOD, CompareResult.LESS, 5, b"d"),
        KvCompare(b"d", CompareTarget.VALUE, CompareResult.NOT_EQUAL, b"w"),
        KvCompare(b"e", CompareTarget.LEASE, CompareResult.EQUAL, 6),
        KvCompare(b"f", CompareTarget.VERSION, CompareResult.EQUAL, 0),
    ],
    [RANGE_VALUE, _PUT_VALUE],
    [_DELETE_VALUE, KvTxn([], [_PUT_VALUE], [])],
)

_RECEIPT = Receipt("t", "i")
_RECEIPTED: Any = {"header": HEADER, "receipt": _RECEIPT._asdict()}
_MAIL_CALL = JournalCall("t1", 2, "k")
_MAIL_COMMIT: Any = {"messages": [{"topic": "t"}], "acks": [CommittedAck("t", "s", 1, 2)._asdict()]}
TOPIC_SETTINGS: Any = {
    "max_age_ms": 1,
    "max_messages": 2,
    "max_bytes": 3,
    "reject_when_full": True,
    "drop_acknowledged": True,
    "dedupe_ms": 4,
    "expire_after_ms": 5,
}
SUBSCRIPTION_SETTINGS: Any = {
    "ack_wait_ms": 100,
    "max_deliveries": 2,
    "backoff_ms": 3,
    "max_backoff_ms": 4,
    "max_pending": 5,
    "ordered": True,
    "dead_letter_ms": 6,
}
ACK = topic_pb2.Ack(offset=1, token=2, kind=topic_pb2.ACK_KIND_NACK, delay_ms=3, error="e")

SAMPLES: dict[K, tuple[Message, Command]] = {
    K.OPEN_SESSION: (
        session_pb2.OpenSessionRequest(
            ttl_ms=5_000,
            nonce=b"n" * 8,
            kind="worker",
            name="host:1",
            labels={"gpu": "a"},
            queues=["q", "r"],
            slots=4,
        ),
        OpenSession(5_000, b"n" * 8, "worker", "host:1", {"gpu": "a"}, ("q", "r"), 4),
    ),
    K.KEEP_ALIVE: (session_pb2.KeepAliveRequest(session_id=5), KeepAlive(5)),
    K.CLOSE_SESSION: (session_pb2.CloseSessionRequest(session_id=5), CloseSession(5)),
    K.SUBMIT_TASKS: (
        task_pb2.SubmitRequest(header=HEADER, tasks=[_SPEC, task_pb2.TaskSpec(queue="r")]),
        SubmitTasks([_SPEC_VALUE, TaskSpec("r", b"")]),
    ),
    K.CLAIM_TASKS: (
        task_pb2.ClaimRequest(
            header=HEADER, queues=["q", "r"], max_tasks=3, lease_ttl_ms=500, wait_ms=9, worker="w"
        ),
        ClaimTasks(("q", "r"), 3, 500, "w"),
    ),
    K.HEARTBEAT_TASKS: (
        task_pb2.HeartbeatRequest(
            header=HEADER,
            items=[
                task_pb2.HeartbeatItem(
                    task_id="t1", fencing_token=2, checkpoint=b"c", progress_permille=30
                ),
                task_pb2.HeartbeatItem(
                    task_id="t2", fencing_token=3, checkpoint=b"", progress_permille=0
                ),
                task_pb2.HeartbeatItem(task_id="t3", fencing_token=4),
            ],
        ),
        HeartbeatTasks(
            [
                HeartbeatItem("t1", 2, b"c", 30),
                HeartbeatItem("t2", 3, b"", 0),
                HeartbeatItem("t3", 4, None, None),
            ]
        ),
    ),
    K.COMPLETE_TASKS: (
        task_pb2.CompleteRequest(
            header=HEADER,
            items=[task_pb2.CompleteItem(task_id="t1", fencing_token=2, result=b"r")],
        ),
        CompleteTasks([CompleteItem("t1", 2, b"r")]),
    ),
    K.FAIL_TASKS: (
        task_pb2.FailRequest(
            header=HEADER,
            items=[
                task_pb2.FailItem(
                    task_id="t1", fencing_token=2, error="e", retryable=True, retry_after_ms=0
                ),
                task_pb2.FailItem(task_id="t2", fencing_token=2, error="f"),
            ],
        ),
        FailTasks([FailItem("t1", 2, "e", True, 0), FailItem("t2", 2, "f", False, None)]),
    ),
    K.RELEASE_TASKS: (
        task_pb2.ReleaseRequest(
            header=HEADER,
            items=[task_pb2.ReleaseItem(task_id="t1", fencing_token=2, delay_ms=3)],
        ),
        ReleaseTasks([ReleaseItem("t1", 2, 3)]),
    ),
    K.CANCEL_TASK: (
        task_pb2.CancelTaskRequest(header=HEADER, task_id="t1", reason="why"),
        CancelTask("t1", "why"),
    ),
    K.RETRY_TASK: (
        task_pb2.RetryTaskRequest(header=HEADER, task_id="t1"),
        RetryTask("t1"),
    ),
    K.REDRIVE_QUEUE: (
        task_pb2.RedriveRequest(header=HEADER, queue="q", limit=7),
        RedriveQueue("q", 7),
    ),
    K.PAUSE_QUEUE: (
        task_pb2.PauseQueueRequest(header=HEADER, queue="q", paused=True),
        PauseQueue("q", True),
    ),
    K.SET_QUEUE: (
        task_pb2.SetQueueRequest(
            header=HEADER, queue="q", quota_tasks=5, quota_bytes=0, policy=K_DROP
        ),
        SetQueue("q", 5, 0, 2),
    ),
    K.CLEAR_CACHE: (
        task_pb2.ClearCacheRequest(header=HEADER, queue="q", type="kind", payload=b"p"),
        ClearCache("q", "kind", b"p"),
    ),
    K.DELETE_QUEUE: (
        task_pb2.DeleteQueueRequest(header=HEADER, queue="q", force=True, limit=7),
        DeleteQueue("q", True, 7),
    ),
    K.RESUME_CLUSTER: (cluster_pb2.ResumeClusterRequest(header=HEADER), ResumeCluster()),
    K.SET_QUOTA: (cluster_pb2.SetQuotaRequest(limit_bytes=1 << 30), SetQuota(1 << 30)),
    K.SET_DISK_QUOTA: (cluster_pb2.SetDiskQuotaRequest(limit_bytes=1 << 30), SetDiskQuota(1 << 30)),
    K.SET_IDLE_QUEUE_RETENTION: (
        cluster_pb2.SetIdleQueueRetentionRequest(retention_ms=5_000),
        SetIdleQueueRetention(5_000),
    ),
    K.ACQUIRE_LOCK: (
        lock_pb2.AcquireLockRequest(header=HEADER, name="l", holder="h", ttl_ms=500, wait_ms=7),
        AcquireLock("l", "h", 500, 7),
    ),
    K.RELEASE_LOCK: (
        lock_pb2.ReleaseLockRequest(header=HEADER, name="l", fencing_token=3),
        ReleaseLock("l", 3),
    ),
    K.REFRESH_LOCK: (
        lock_pb2.RefreshLockRequest(header=HEADER, name="l", fencing_token=3),
        RefreshLock("l", 3),
    ),
    K.JOIN_LOCK: (
        lock_pb2.JoinLockRequest(
            header=HEADER,
            kind="semaphore",
            name="l",
            holder="h",
            ttl_ms=500,
            wait_ms=7,
            permits=2,
            limit=3,
            value=b"v",
        ),
        JoinLock("semaphore", "l", "h", 500, 7, 2, 3, b"v"),
    ),
    K.LEAVE_LOCK: (
        lock_pb2.LeaveLockRequest(header=HEADER, kind="group", name="l", holder="h", release=True),
        LeaveLock("group", "l", "h", True),
    ),
    K.SET_LOCK_VALUE: (
        lock_pb2.SetLockValueRequest(header=HEADER, name="l", fencing_token=3, value=b"v"),
        SetLockValue("l", 3, b"v"),
    ),
    K.FENCED_TXN: (
        fence_pb2.FencedTxnRequest(
            header=HEADER,
            fences=[{"task_id": "t1", "fencing_token": 2}, {"name": "l", "fencing_token": 3}],
            txn={"success": [{"request_put": {"key": b"k", "value": b"v"}}]},
            own=["a/"],
            disown=["b/"],
        ),
        FencedTxn(
            [Fence("t1", "", 2), Fence("", "l", 3)],
            KvTxn([], [KvPut(b"k", b"v")], []),
            ["a/"],
            ["b/"],
        ),
    ),
    K.CANCEL_LOCK_WAIT: (
        lock_pb2.CancelWaitRequest(header=HEADER, name="l", holder="h"),
        CancelLockWait("l", "h"),
    ),
    K.KV_PUT: (_PUT, _PUT_VALUE),
    K.KV_DELETE: (_DELETE, _DELETE_VALUE),
    K.KV_TXN: (_TXN, _TXN_VALUE),
    K.KV_COMPACT: (etcd.CompactionRequest(revision=4, physical=True), KvCompact(4)),
    K.GRANT_LEASE: (etcd.LeaseGrantRequest(TTL=5, ID=7), GrantLease(5, 7)),
    K.RENEW_LEASE: (etcd.LeaseKeepAliveRequest(ID=7), RenewLease(7)),
    K.REVOKE_LEASE: (etcd.LeaseRevokeRequest(ID=7), RevokeLease(7)),
    K.RAISE_LEVEL: (cluster_pb2.RaiseLevelRequest(level=1), RaiseLevel(1)),
    K.SET_LIMIT: (
        scheduling_pb2.SetLimitRequest(
            header=HEADER,
            name="l",
            slots=2,
            rate=scheduling_pb2.Rate(count=3, period_ms=4, burst=5),
            budget=scheduling_pb2.Budget(amount=6, period_ms=7),
            breaker=scheduling_pb2.Breaker(
                failures_permille=8, min_calls=9, open_ms=10, window_ms=110
            ),
        ),
        SetLimit("l", 2, True, 3, 4, 5, 6, 7, True, 8, 9, 10, 110),
    ),
    K.SET_KEY_BUDGET: (
        scheduling_pb2.SetKeyBudgetRequest(header=HEADER, name="l", key="k", amount=3),
        SetKeyBudget("l", "k", 3),
    ),
    K.PAUSE_TASK: (
        task_pb2.PauseTaskRequest(header=HEADER, task_id="t1", resume=True),
        PauseTask("t1", True),
    ),
    K.SET_TASK_PRIORITY: (
        task_pb2.SetTaskPriorityRequest(header=HEADER, task_id="t1", priority=-3),
        SetTaskPriority("t1", -3),
    ),
    K.DELETE_LIMIT: (
        scheduling_pb2.DeleteLimitRequest(header=HEADER, name="l"),
        DeleteLimit("l"),
    ),
    K.PAUSE_LIMIT: (
        scheduling_pb2.PauseLimitRequest(header=HEADER, name="l", for_ms=7),
        PauseLimit("l", 7),
    ),
    K.SET_WORKER: (
        scheduling_pb2.SetWorkerRequest(
            header=HEADER, types=["t", "u"], labels={"gpu": "a"}, resources={"gpu": 2}, slots=0
        ),
        SetWorker(("t", "u"), {"gpu": "a"}, {"gpu": 2}, 0),
    ),
    K.TAKE_LIMIT: (
        scheduling_pb2.TakeLimitRequest(
            header=HEADER, task_id="t1", fencing_token=2, use=3, name="l", cost=4, wait_ms=5
        ),
        TakeLimit("t1", 2, "l", 3, 4),
    ),
    K.RETURN_LIMIT: (
        scheduling_pb2.ReturnLimitRequest(
            header=HEADER,
            task_id="t1",
            fencing_token=2,
            name="l",
            use=3,
            outcome=scheduling_pb2.USE_OUTCOME_FAULT,
            charge=4,
        ),
        ReturnLimit("t1", 2, "l", 3, 2, 4),
    ),
    K.RECORD_BACKUP: (
        backup_pb2.RecordBackupRequest(header=HEADER, revision=1, created_unix_ms=2, node_id="n"),
        RecordBackup(1, 2, "n"),
    ),
    K.EVICT_RUNS: (
        cluster_pb2.EvictRunsRequest(header=HEADER, memory_bytes=1, disk_bytes=2),
        EvictRuns(1, 2),
    ),
    K.ADVANCE_BACKUP_SCHEDULE: (
        backup_pb2.AdvanceBackupScheduleRequest(header=HEADER, series="s", slot_unix_ms=3),
        AdvanceBackupSchedule("s", 3),
    ),
    K.SWITCH_BACKUP_BRANCH: (
        backup_pb2.SwitchBackupBranchRequest(
            header=HEADER, branch="b", term=2, previous_end=3, floor=1
        ),
        SwitchBackupBranch("b", 2, 3, 1),
    ),
    K.UPDATE_BACKUP_POLICY: (
        backup_pb2.UpdateBackupPolicyRequest(
            header=HEADER,
            is_scheduled=True,
            is_encrypted=True,
            last_file="f",
            destination="d",
            sites={"n": "s"},
            moved_at=3,
        ),
        UpdateBackupPolicy(True, True, "f", "d", {"n": "s"}, 3),
    ),
    K.CONFIRM_MOVE: (backup_pb2.ConfirmMoveRequest(header=HEADER), ConfirmMove()),
    K.BULK_TASKS: (
        bulk_pb2.BulkTasksRequest(
            header=HEADER,
            action=1,
            ids=["t1"],
            revision=3,
            queue="q",
            states=[2],
            reason="r",
            unchanged_since=4,
            priority=5,
        ),
        BulkTasks(1, ("t1",), 3, "q", (2,), "r", 4, 5),
    ),
    K.BULK_WORKFLOWS: (
        bulk_pb2.BulkWorkflowsRequest(
            header=HEADER, action=1, ids=["w"], revision=3, name="n", states=[2], reason="r"
        ),
        BulkWorkflows(1, ("w",), 3, "n", (2,), "r"),
    ),
    K.CONFIGURE_HISTORY: (
        history_pb2.ConfigureHistoryRequest(
            header=HEADER, enabled=True, retention_ms=5_000, budget_bytes=1 << 21
        ),
        ConfigureHistory(True, 5_000, 1 << 21),
    ),
    K.SUBTRACT_COSTS: (
        history_pb2.SubtractCostsRequest(
            header=HEADER,
            namespace="n",
            sums=[{"queue": "q", "digest": b"d", "unix_ms": 3, "amounts": [1, 2]}],
        ),
        SubtractCosts("n", (("q", b"d", 3, (1, 2)),)),
    ),
    K.SET_COST_LABEL: (
        history_pb2.SetCostLabelRequest(header=HEADER, label="tenant", enabled=True),
        SetCostLabel("tenant", True),
    ),
    K.SET_QUEUE_HISTORY: (
        history_pb2.SetQueueHistoryRequest(header=HEADER, queue="q", enabled=True),
        SetQueueHistory("q", True),
    ),
    K.ERASE: (
        erasure_pb2.EraseRequest(
            header=HEADER,
            step="remove",
            kind="tasks",
            keys=["1"],
            labels={"a": "b"},
            everything=True,
        ),
        Erase("remove", "tasks", ("1",), {"a": "b"}, True),
    ),
    K.ERASE_RUNS: (
        history_pb2.EraseRunsRequest(header=HEADER, task_id="t1", queue="q"),
        EraseRuns("t1", queue="q"),
    ),
    **SCHEDULE_SAMPLES,
    K.DECLARE_TASK_TYPES: (
        task_type_pb2.DeclareTaskTypesRequest(
            header=HEADER,
            queue="q",
            version="2",
            fingerprint="f",
            types=[
                task_type_pb2.TaskType(
                    name="t",
                    aliases=["u"],
                    description="d",
                    payload_schema="{}",
                    result_schema="true",
                    options=task_pb2.TaskSpec(priority=1),
                    rate_limit="q/t",
                    unlisted=True,
                    computed=["labels.a"],
                    parameters=[
                        task_type_pb2.TaskParameter(
                            name="a", required=True, keyword_only=True, list_depth=1
                        )
                    ],
                    from_arguments=[
                        task_type_pb2.ArgumentOption(
                            option="fairness_key",
                            path=[task_type_pb2.ArgumentStep(names=["a"], fallback="x")],
                            is_uuid=True,
                            spellings={"r": "R"},
                        )
                    ],
                )
            ],
        ),
        DeclareTaskTypes(
            "q",
            "2",
            "f",
            (
                declared.TaskType(
                    "t",
                    TaskSpec("", b"", priority=1),
                    declared.Binding(
                        (declared.Parameter("a", True, True, 1),),
                        (
                            declared.ArgumentOption(
                                "fairness_key",
                                (declared.ArgumentStep(("a",), "x"),),
                                True,
                                (("r", "R"),),
                            ),
                        ),
                    ),
                    ("u",),
                    "q/t",
                    "d",
                    "{}",
                    "true",
                    True,
                    computed=("labels.a",),
                ),
            ),
        ),
    ),
    K.SET_DEPLOYMENT: (
        deployment_pb2.SetDeploymentRequest(header=HEADER, version="2", share=10),
        SetDeployment("2", 10),
    ),
    K.MOVE_RUNS: (
        deployment_pb2.MoveRunsRequest(header=HEADER, source="2", target="1", workflow_id="w"),
        MoveRuns("2", "1", "w"),
    ),
    K.RETIRE_RELEASE: (
        deployment_pb2.RetireReleaseRequest(header=HEADER, release="0123456789abcdef", undo=True),
        RetireRelease("0123456789abcdef", True),
    ),
    K.PUT_TOPIC: (
        topic_pb2.PutTopicRequest(header=HEADER, topic="t", settings=TOPIC_SETTINGS),
        PutTopic("t", TOPIC_SETTINGS),
    ),
    K.SEND_MESSAGE: (
        mailbox_pb2.SendMessageRequest(
            header=HEADER,
            mailbox="m",
            value=b"v",
            key="k",
            headers={"a": "b"},
            expected_offset=3,
            reply_within_ms=4,
            call=_MAIL_CALL._asdict(),
        ),
        SendMessage("m", "", "", b"v", "k", "", {"a": "b"}, 3, 4, _MAIL_CALL),
    ),
    K.OPEN_MAILBOX: (mailbox_pb2.OpenMailboxRequest(header=HEADER, mailbox="m"), OpenMailbox("m")),
    K.RECEIVE_MESSAGE: (
        mailbox_pb2.ReceiveMessageRequest(header=HEADER, mailbox="m", call=_MAIL_CALL._asdict()),
        ReceiveMessage("m", _MAIL_CALL),
    ),
    K.RETURN_MESSAGE: (
        mailbox_pb2.ReturnMessageRequest(
            header=HEADER, mailbox="m", received_as="r", call=_MAIL_CALL._asdict()
        ),
        ReturnMessage("m", "r", _MAIL_CALL),
    ),
    K.REPLY_TO_REQUEST: (
        mailbox_pb2.ReplyMessageRequest(
            header=HEADER, mailbox="m", request_id=3, value=b"v", call=_MAIL_CALL._asdict()
        ),
        ReplyToRequest("m", 3, b"v", _MAIL_CALL),
    ),
    K.SET_GROUP_MEMBER: (
        mailbox_pb2.SetGroupMemberRequest(header=HEADER, group="g", mailbox="m"),
        SetMember("g", "m"),
    ),
    K.SET_MAILBOX_AGENT: (
        mailbox_pb2.SetMailboxAgentRequest(header=HEADER, name="a", task={"queue": "q"}),
        SetAgent("a", TaskSpec("q", b"")),
    ),
    K.DELETE_TOPIC: (
        topic_pb2.DeleteTopicRequest(header=HEADER, topic="t", force=True),
        DeleteTopic("t", force=True),
    ),
    K.PUBLISH: (
        topic_pb2.PublishRequest(
            header=HEADER,
            messages=[
                topic_pb2.NewMessage(
                    topic="t",
                    value=b"v",
                    key="k",
                    message_id="m",
                    headers={"a": "b"},
                    expected_offset=3,
                    must_exist=True,
                )
            ],
        ),
        Publish([NewMessage("t", b"v", "k", "m", {"a": "b"}, 3, True)]),
    ),
    K.SUBSCRIBE: (
        topic_pb2.SubscribeRequest(
            header=HEADER, topic="t", subscription="s", settings=SUBSCRIPTION_SETTINGS, offset=7
        ),
        Subscribe("t", "s", SUBSCRIPTION_SETTINGS, 7),
    ),
    K.UNSUBSCRIBE: (
        topic_pb2.UnsubscribeRequest(header=HEADER, topic="t", subscription="s"),
        Unsubscribe("t", "s"),
    ),
    K.FETCH_MESSAGES: (
        topic_pb2.FetchRequest(
            header=HEADER,
            topic="t",
            subscription="s",
            max_messages=4,
            wait_ms=5,
            acks=[ACK],
            accept_pointers=True,
        ),
        Fetch("t", "s", 4, [Ack(1, 2, 1, 3, "e")], 5),
    ),
    K.ACKNOWLEDGE: (
        topic_pb2.AcknowledgeRequest(header=HEADER, topic="t", subscription="s", acks=[ACK]),
        Acknowledge("t", "s", [Ack(1, 2, 1, 3, "e")]),
    ),
    K.REDRIVE_MESSAGES: (
        topic_pb2.RedriveMessagesRequest(
            header=HEADER, topic="t", subscription="s", offsets=[3], discard=True
        ),
        RedriveMessages("t", "s", (3,), discard=True),
    ),
    K.WRITE_BOARD: (
        board_pb2.WriteBoardRequest(
            header=HEADER, board="b", key="k", value=b"v", expected_version=0
        ),
        WriteBoard("b", "", "k", b"v", expected_version=0),
    ),
    K.WATCH_BOARD: (
        board_pb2.WatchBoardRequest(
            header=HEADER,
            workflow_id="w",
            key="k",
            version=3,
            task_id="t1",
            fencing_token=2,
            signal="$board:s",
            cancel=True,
        ),
        WatchBoard("", "w", "k", 3, "t1", 2, "$board:s", True),
    ),
    K.WRITE_BLOB: (
        blob_pb2.WriteBlobRequest(
            header=HEADER, upload=3, offset=4, data=b"d", last=True, name="n"
        ),
        WriteBlob(3, 4, b"d", True, "n"),
    ),
    K.DELETE_BLOB: (
        blob_pb2.DeleteBlobRequest(header=HEADER, name="n", task_id="t1"),
        DeleteBlob("n", "t1"),
    ),
    K.LINK_BLOBS: (
        blob_pb2.LinkBlobsRequest(
            header=HEADER, task_id="t1", fencing_token=2, names=["a" * 64], source_task_id="t3"
        ),
        LinkBlobs("t1", 2, ("a" * 64,), "t3"),
    ),
    K.CHARGE: (
        scheduling_pb2.ChargeRequest(
            header=HEADER,
            task_id="t1",
            fencing_token=2,
            charges=scheduling_pb2.Charges(new={"l": 3}, replayed={"m": 4}),
        ),
        ChargeTask("t1", 2, Charges((("l", 3),), (("m", 4),))),
    ),
    K.DRAIN_WORKER: (
        scheduling_pb2.DrainWorkerRequest(header=HEADER, session_id=4, draining=True),
        DrainWorker(4, True),
    ),
    K.MATCH_TASKS: (
        task_pb2.MatchRequest(
            queue="q",
            claims=[
                task_pb2.WaitingClaim(
                    session_id=3,
                    sequence=4,
                    acked_below=2,
                    request=task_pb2.ClaimRequest(
                        queues=["q"], max_tasks=2, lease_ttl_ms=500, worker="w"
                    ).SerializeToString(),
                )
            ],
        ),
        MatchTasks("q", (WaitingClaim(RequestId(3, 4, 2), ClaimTasks(("q",), 2, 500, "w")),)),
    ),
    K.FORK_TASK: (
        journal_pb2.ForkTaskRequest(
            header=HEADER, task_id="t1", after=2, payload=b"p", idempotency_key="k"
        ),
        ForkTask("t1", 2, b"p", "k"),
    ),
    K.RESOLVE_TASK: (
        journal_pb2.ResolveTaskRequest(
            header=HEADER, task_id="t1", note=3, rerun=True, discard=[1, 2], signals=["go"]
        ),
        ResolveTask("t1", 3, True, (1, 2), ("go",)),
    ),
    K.RETRY_CHILD: (
        journal_pb2.RetryChildRequest(
            header=HEADER,
            task_id="t1",
            fencing_token=2,
            child_id="t3",
            handled=True,
            cancelled=True,
        ),
        RetryChild("t1", 2, "t3", True, True),
    ),
    K.SEAL_JOURNALS: (
        journal_pb2.SealJournalsRequest(header=HEADER, serials=[1, 2]),
        SealJournals((1, 2)),
    ),
    K.WRITE_JOURNAL: (
        journal_pb2.WriteJournalRequest(
            header=HEADER,
            items=[
                journal_pb2.JournalItem(
                    task_id="t1",
                    fencing_token=2,
                    state=journal_pb2.JOURNAL_STATE_STEP,
                    key="ü",
                    outcome=b"o",
                ),
                journal_pb2.JournalItem(
                    task_id="t1",
                    fencing_token=2,
                    state=journal_pb2.JOURNAL_STATE_EFFECT_BEGUN,
                    key="k",
                    repeatable=True,
                ),
            ],
        ),
        WriteJournal(
            [
                JournalItem("t1", 2, "ü", 1, b"o"),
                JournalItem("t1", 2, "k", 2, repeatable=True),
            ]
        ),
    ),
    K.WAIT_TASK: (
        wait_pb2.SuspendRequest(
            header=HEADER,
            task_id="t1",
            fencing_token=2,
            key="w",
            signals=["a", "b"],
            timeout_ms=7,
            keep_concurrency=True,
        ),
        WaitTask("t1", 2, "w", ("a", "b"), 7, True),
    ),
    K.REQUEST_APPROVAL: (
        wait_pb2.RequestApprovalRequest(
            header=HEADER,
            call=_MAIL_CALL._asdict(),
            name="n",
            content=b"1",
            summary="s",
            roles=["r"],
            timeout_ms=5,
        ),
        RequestApproval("n", b"1", "s", ("r",), 5, _MAIL_CALL),
    ),
    K.WITHDRAW_APPROVAL: (
        wait_pb2.WithdrawApprovalRequest(header=HEADER, call=_MAIL_CALL._asdict(), reopen=True),
        WithdrawApproval(True, _MAIL_CALL),
    ),
    K.ENTER_LOCK: (
        lock_pb2.EnterLockRequest(
            header=HEADER,
            call=_MAIL_CALL._asdict(),
            name="l",
            shared=True,
            wait_ms=5,
            survives_restore=True,
        ),
        EnterLock("l", True, 5, _MAIL_CALL, True),
    ),
    K.EXIT_LOCK: (
        lock_pb2.ExitLockRequest(header=HEADER, call=_MAIL_CALL._asdict(), block=7),
        ExitLock(7, _MAIL_CALL),
    ),
    K.DECIDE_APPROVAL: (
        wait_pb2.DecideApprovalRequest(
            header=HEADER, task_id="t1", name="n", approve=True, request_id=7, by="b", reason="r"
        ),
        DecideApproval("t1", "n", True, 7, "b", "r"),
    ),
    K.SIGNAL_TASK: (
        wait_pb2.SignalRequest(header=HEADER, task_id="t1", name="go", value=b"v", signal_id="one"),
        SignalTask("t1", "go", b"v", "one"),
    ),
    K.PUT_USER: (
        auth_pb2.PutUserRequest(
            header=HEADER,
            name="ann",
            bindings=[auth_pb2.Binding(role="reader", namespace="*"), auth_pb2.Binding(role="r")],
            disabled=True,
            password_hash="$argon2id$x",
            only_new=True,
            expected_revision=7,
        ),
        PutUser("ann", (Binding("reader", "*"), Binding("r", "")), True, "$argon2id$x", True, 7),
    ),
    K.DELETE_USER: (auth_pb2.DeleteUserRequest(header=HEADER, name="ann"), DeleteUser("ann")),
    K.PUT_ROLE: (
        auth_pb2.PutRoleRequest(
            header=HEADER,
            name="r",
            rules=[
                auth_pb2.Rule(verb="read", thing="key", first=b"a", end=b"\xff"),
                auth_pb2.Rule(verb="work", thing="queue"),
            ],
            expected_revision=7,
        ),
        PutRole(
            "r",
            (Rule("read", "key", Span(b"a", b"\xff")), Rule("work", "queue", Span(b"", None))),
            7,
        ),
    ),
    K.DELETE_ROLE: (auth_pb2.DeleteRoleRequest(header=HEADER, name="r"), DeleteRole("r")),
    K.CREATE_TOKEN: (
        auth_pb2.CreateTokenRequest(
            header=HEADER,
            secret_hash=_HASH,
            user="ann",
            ttl_ms=7,
            note="of the build",
            roles=["r"],
            node_id="n4",
            task_id="t9",
            fencing_token=8,
            login=True,
        ),
        CreateToken(_HASH, "ann", 7, "of the build", ("r",), "n4", "t9", 8, True),
    ),
    K.REVOKE_TOKEN: (auth_pb2.RevokeTokenRequest(header=HEADER, id="k5"), RevokeToken("k5")),
    K.USE_JOIN_TOKEN: (
        auth_pb2.UseJoinTokenRequest(secret_hash=_HASH, node_id="n4", key_hash=_HASH),
        UseJoinToken(_HASH, "n4", _HASH),
    ),
    K.REVOKE_CERTIFICATE: (
        auth_pb2.RevokeCertificateRequest(header=HEADER, serial="serial=0A:bC", until_unix_ms=6),
        RevokeCertificate("abc", 6),
    ),
    K.BOOTSTRAP: (auth_pb2.BootstrapRequest(secret_hash=_HASH), Bootstrap(_HASH)),
    K.RECORD_AUDIT: (
        auth_pb2.RecordAuditRequest(
            notes=[
                auth_pb2.AuditNote(
                    principal="user:ann",
                    user="ann",
                    action="coord.v1.Tasks/Get",
                    subject="t9",
                    outcome="PERMISSION_DENIED",
                    times=3,
                )
            ]
        ),
        RecordAudit(
            (AuditNote("user:ann", "ann", "coord.v1.Tasks/Get", "t9", "PERMISSION_DENIED", 3),)
        ),
    ),
    K.SET_NAMESPACE_QUOTA: (
        cluster_pb2.SetNamespaceQuotaRequest(namespace="team", limit_tasks=5, limit_bytes=6),
        SetNamespaceQuota("team", 5, 6),
    ),
    **WORKFLOW_SAMPLES,
}
"""Message and command of every kind. Not all of them would pass validation."""

_NEEDS = scheduling_pb2.Needs(
    requirements=[
        scheduling_pb2.Requirement(label="zone", op=scheduling_pb2.LABEL_OP_IN, values=["a", "b"]),
        scheduling_pb2.Requirement(label="gpu", op=scheduling_pb2.LABEL_OP_EXISTS),
    ],
    resources={"memory": 3, "gpu": 1},
    limits={"tokens": 50, "api": 1},
    concurrency_key="user",
    concurrency_limit=2,
    fairness_key="tenant",
)
_NEEDS_VALUE = Needs(
    Demands(
        (Term("zone", Op.IN, ("a", "b")), Term("gpu", Op.EXISTS, ())),
        (("gpu", 1), ("memory", 3)),
        (("api", 1), ("tokens", 50)),
    ),
    "user",
    2,
    "tenant",
)

_RETRIED = task_pb2.TaskSpec(
    queue="q",
    schedule_to_start_timeout_ms=5,
    retry_jitter_permille=6,
    on_exhausted=task_pb2.OnExhausted.ON_EXHAUSTED_PAUSE,
)
_REPLACING = scheduling_pb2.Needs(
    limits={"api": 1},
    concurrency_key="user",
    concurrency_limit=1,
    concurrency_strategy=scheduling_pb2.CONCURRENCY_STRATEGY_REPLACE,
)
_REPLACING_VALUE = Needs(Demands((), (), (("api", 1),)), "user", 1, "", 3)
_STICKING = scheduling_pb2.Needs(limits={"api": 1}, affinity_key="user", affinity_wait_ms=500)
_STICKING_VALUE = Needs(Demands((), (), (("api", 1),)), affinity_key="user", affinity_wait_ms=500)

LATER_FIELDS: list[tuple[K, Message, Command]] = [
    (
        K.KEEP_ALIVE,
        session_pb2.KeepAliveRequest(
            session_id=5, report=session_pb2.SlotReport(stuck_task_ids=["t1", "t2"])
        ),
        KeepAlive(5, ("t1", "t2")),
    ),
    (
        K.SUBMIT_TASKS,
        task_pb2.SubmitRequest(
            header=HEADER, tasks=[task_pb2.TaskSpec(queue="q", max_lost_leases=7, needs=_NEEDS)]
        ),
        SubmitTasks([TaskSpec("q", b"", max_lost_leases=7, needs=_NEEDS_VALUE)]),
    ),
    (
        K.COMPLETE_TASKS,
        task_pb2.CompleteRequest(
            header=HEADER,
            items=[task_pb2.CompleteItem(task_id="t1", fencing_token=2, charges={"tokens": 9})],
        ),
        CompleteTasks([CompleteItem("t1", 2, b"", {"tokens": 9})]),
    ),
    (
        K.FAIL_TASKS,
        task_pb2.FailRequest(
            header=HEADER,
            items=[
                task_pb2.FailItem(
                    task_id="t1", fencing_token=2, charges={"tokens": 9, "api": 0}, fault=True
                )
            ],
        ),
        FailTasks([FailItem("t1", 2, "", False, None, {"api": 0, "tokens": 9}, True)]),
    ),
    (
        K.RELEASE_TASKS,
        task_pb2.ReleaseRequest(
            header=HEADER,
            items=[task_pb2.ReleaseItem(task_id="t1", fencing_token=2, reason="no GPU")],
        ),
        ReleaseTasks([ReleaseItem("t1", 2, 0, "no GPU")]),
    ),
    (
        K.SET_QUEUE,
        task_pb2.SetQueueRequest(header=HEADER, queue="q", weights={"a": 3, "": 2}),
        SetQueue("q", weights={"": 2, "a": 3}),
    ),
    (
        K.SUBMIT_TASKS,
        task_pb2.SubmitRequest(header=HEADER, tasks=[_RETRIED], refuse_infeasible=True),
        SubmitTasks(
            [
                TaskSpec(
                    "q",
                    b"",
                    schedule_to_start_timeout_ms=5,
                    retry_jitter_permille=6,
                    on_exhausted=1,
                )
            ],
            True,
        ),
    ),
    (
        K.FAIL_TASKS,
        task_pb2.FailRequest(
            header=HEADER,
            items=[task_pb2.FailItem(task_id="t1", fencing_token=2, error_class=K_OVERLOAD)],
        ),
        FailTasks([FailItem("t1", 2, "", False, error_class=3)]),
    ),
    (
        K.SET_QUEUE,
        task_pb2.SetQueueRequest(header=HEADER, queue="q", retries_per_minute=7),
        SetQueue("q", retries_per_minute=7),
    ),
    (
        K.SUBMIT_TASKS,
        task_pb2.SubmitRequest(
            header=HEADER, tasks=[task_pb2.TaskSpec(queue="q", needs=_REPLACING)]
        ),
        SubmitTasks([TaskSpec("q", b"", needs=_REPLACING_VALUE)]),
    ),
    (
        K.SET_QUEUE,
        task_pb2.SetQueueRequest(
            header=HEADER,
            queue="q",
            order=K_COST,
            ageing_ms=9,
            speeds=[2, 4],
            fairness_charge=K_TIME,
        ),
        SetQueue("q", order=3, ageing_ms=9, speeds=(2, 4), fairness_charge=2),
    ),
    (
        K.SUBMIT_TASKS,
        task_pb2.SubmitRequest(
            header=HEADER,
            tasks=[task_pb2.TaskSpec(queue="q", deadline_ms=5, weight=6, size=7)],
        ),
        SubmitTasks([TaskSpec("q", b"", deadline_ms=5, weight=6, size=7)]),
    ),
    (
        K.SUBMIT_TASKS,
        task_pb2.SubmitRequest(
            header=HEADER, tasks=[task_pb2.TaskSpec(queue="q", needs=_STICKING)]
        ),
        SubmitTasks([TaskSpec("q", b"", needs=_STICKING_VALUE)]),
    ),
    (
        K.SET_QUEUE,
        task_pb2.SetQueueRequest(
            header=HEADER,
            queue="q",
            placement=task_pb2.PlacementPolicy.PLACEMENT_POLICY_RANDOM,
            placement_seed=8,
        ),
        SetQueue("q", placement=5, placement_seed=8),
    ),
    (
        K.SUBMIT_TASKS,
        task_pb2.SubmitRequest(header=HEADER, tasks=[task_pb2.TaskSpec(queue="q")], gang=True),
        SubmitTasks([TaskSpec("q", b"")], gang=True),
    ),
    (
        K.SET_LIMIT,
        scheduling_pb2.SetLimitRequest(header=HEADER, name="l", slots=2, by="user"),
        SetLimit("l", 2, by="user"),
    ),
    (
        K.PAUSE_LIMIT,
        scheduling_pb2.PauseLimitRequest(header=HEADER, name="l", for_ms=7, key="k"),
        PauseLimit("l", 7, "k"),
    ),
]
"""Requests with the fields that older builds do not know, in the order in which they came."""

LATER_FIELDS_5: list[tuple[K, Message, Command]] = [
    (
        K.MATCH_TASKS,
        task_pb2.MatchRequest(
            queue="q",
            claims=[task_pb2.WaitingClaim(session_id=3, sequence=4, principal="token:k5")],
        ),
        MatchTasks(
            "q", (WaitingClaim(RequestId(3, 4, 0), ClaimTasks((), 0, 0), Principal("token", "k5")),)
        ),
    ),
]
"""Those that came with feature level 5."""


def _with_compressed(**fields: Any) -> common_pb2.RequestHeader:
    """The usual header, with the first value compressed and a second one that does not exist."""
    header = common_pb2.RequestHeader(compressed=[fields, {"index": 1}])
    header.MergeFrom(HEADER)
    return header


LATER_FIELDS_8: list[tuple[K, Message, Command]] = [
    *OTHER_SCHEDULE_FIELDS,
    (
        K.SIGNAL_TASK,
        wait_pb2.SignalRequest(
            header=_with_compressed(size=2_000, crc32=7, key=bytes(32)),
            task_id="t1",
            name="go",
            value=b"frame",
            signal_id="one",
        ),
        SignalTask("t1", "go", Compressed(bytes(32), 2_000, 7, ZSTD + b"frame"), "one"),
    ),
    (
        K.CLAIM_TASKS,  # only the leader reads the format, so the command does not have it
        task_pb2.ClaimRequest(
            header=HEADER, queues=["j"], max_tasks=3, lease_ttl_ms=500, worker="w", journal_format=2
        ),
        ClaimTasks(("j",), 3, 500, "w"),
    ),
    CLEANUP_SAMPLE,
    KEYS_SAMPLE,
    *MAP_SAMPLES,
    (
        K.SUBMIT_TASKS,
        task_pb2.SubmitRequest(
            header=HEADER,
            tasks=[task_pb2.TaskSpec(queue="q")],
            parent=task_pb2.Parent(task_id="t1", fencing_token=2, called=True, cleanup=True),
        ),
        SubmitTasks([TaskSpec("q", b"")], parent=Parent("t1", 2, called=True, cleanup=True)),
    ),
    (
        K.START_WORKFLOW,
        StartWorkflowRequest(
            header=HEADER,
            definition="w",
            parent=task_pb2.Parent(task_id="t1", fencing_token=2, hedged=True),
        ),
        StartWorkflow("", "w", b"", parent=Parent("t1", 2, hedged=True)),
    ),
    (
        K.WRITE_JOURNAL,
        journal_pb2.WriteJournalRequest(
            header=HEADER,
            items=[
                journal_pb2.JournalItem(
                    task_id="t1",
                    fencing_token=2,
                    state=journal_pb2.JOURNAL_STATE_STEP,
                    key="k",
                    charges=scheduling_pb2.Charges(new={"l": 3}),
                )
            ],
        ),
        WriteJournal([JournalItem("t1", 2, "k", 1, report=Charges((("l", 3),)))]),
    ),
    (
        K.WRITE_JOURNAL,
        journal_pb2.WriteJournalRequest(
            header=HEADER,
            items=[journal_pb2.JournalItem(task_id="t1", state=1, input=b"i", duration_ms=3)],
        ),
        WriteJournal([JournalItem("t1", 0, "", 1, input=b"i", duration_ms=3)]),
    ),
    (
        K.WRITE_JOURNAL,
        journal_pb2.WriteJournalRequest(
            header=HEADER, items=[journal_pb2.JournalItem(task_id="t1", state=1, marks="m")]
        ),
        WriteJournal([JournalItem("t1", 0, "", 1, marks="m")]),
    ),
    (
        K.CLAIM_TASKS,
        task_pb2.ClaimRequest(header=HEADER, queues=["d"], journal_dialect="go"),
        ClaimTasks(("d",), 0, 0, "", "go"),
    ),
    (
        K.SUBMIT_TASKS,
        task_pb2.SubmitRequest(header=HEADER, tasks=[task_pb2.TaskSpec(queue="r", payload_form=2)]),
        SubmitTasks([TaskSpec("r", b"", payload_form=2)]),
    ),
    (
        K.SUBMIT_TASKS,
        task_pb2.SubmitRequest(header=HEADER, tasks=[task_pb2.TaskSpec(queue="r", cache_ms=2)]),
        SubmitTasks([TaskSpec("r", b"", cache_ms=2)]),
    ),
    (
        K.WAIT_TASK,
        wait_pb2.SuspendRequest(
            header=HEADER, task_id="t1", fencing_token=2, timeout_ms=3, journal_length=4
        ),
        WaitTask("t1", 2, "", (), 3, journal_length=4),
    ),
    (
        K.WAIT_TASK,
        wait_pb2.SuspendRequest(
            header=HEADER, task_id="t1", key="w", timeout_ms=3, keep_alive=True, suspend_now=True
        ),
        WaitTask("t1", 0, "w", (), 3, keep_alive=True, suspend_now=True),
    ),
    (
        K.ERASE_RUNS,
        history_pb2.EraseRunsRequest(header=HEADER, workflow_id="w", name="n"),
        EraseRuns(workflow_id="w", name="n"),
    ),
    (
        K.SET_DEPLOYMENT,
        deployment_pb2.SetDeploymentRequest(header=HEADER, version="2", unset=True),
        SetDeployment("2", None),
    ),
    *[
        (
            K.WRITE_BLOB,
            blob_pb2.WriteBlobRequest(header=HEADER, last=True, **{target: "x"}),
            WriteBlob(0, 0, b"", True, **{target: "x"}),
        )
        for target in ("queue", "definition", "topic", "board", "workflow_id", "task_id")
    ],
    (
        K.WRITE_BOARD,
        board_pb2.WriteBoardRequest(
            header=HEADER,
            workflow_id="w",
            key="k",
            delete=True,
            is_update=True,
            call=journal_pb2.JournalCall(task_id="t1", fencing_token=2, key="c"),
        ),
        WriteBoard("", "w", "k", delete=True, call=JournalCall("t1", 2, "c"), is_update=True),
    ),
    (
        K.WRITE_BOARD,
        board_pb2.WriteBoardRequest(header=HEADER, board="b", clear=True),
        WriteBoard("b", "", "", clear=True),
    ),
    (
        K.WATCH_BOARD,
        board_pb2.WatchBoardRequest(
            header=HEADER, board="b", key="k", task_id="t1", signal="$board:"
        ),
        WatchBoard("b", "", "k", 0, "t1", 0, "$board:"),
    ),
    (
        K.SEND_MESSAGE,
        mailbox_pb2.SendMessageRequest(header=HEADER, group="g", message_id="i"),
        SendMessage("", "g", "", b"", message_id="i"),
    ),
    (
        K.SEND_MESSAGE,
        mailbox_pb2.SendMessageRequest(header=HEADER, topic="t"),
        SendMessage("", "", "t", b""),
    ),
    (
        K.SET_GROUP_MEMBER,
        mailbox_pb2.SetGroupMemberRequest(header=HEADER, group="g", mailbox="m", leave=True),
        SetMember("g", "m", True),
    ),
    (
        K.RELEASE_TASKS,
        task_pb2.ReleaseRequest(
            header=HEADER,
            items=[
                task_pb2.ReleaseItem(
                    task_id="t1",
                    fencing_token=2,
                    restart=task_pb2.Restart(
                        state=b"s", form="PAYLOAD_FORM_SINGLE", labels={"a": "b"}, fairness_key="t"
                    ),
                )
            ],
        ),
        ReleaseTasks([ReleaseItem("t1", 2, restart=Restart(b"s", 1, (("a", "b"),), "t"))]),
    ),
    (
        K.COMPLETE_TASKS,
        task_pb2.CompleteRequest(
            header=HEADER,
            items=[task_pb2.CompleteItem(task_id="t1", fencing_token=2, commit=_MAIL_COMMIT)],
        ),
        CompleteTasks(
            [
                CompleteItem(
                    "t1",
                    2,
                    b"",
                    commit=Commit(
                        messages=(NewMessage("t", b""),), acks=(CommittedAck("t", "s", 1, 2),)
                    ),
                )
            ]
        ),
    ),
    (
        K.REDRIVE_MESSAGES,
        topic_pb2.RedriveMessagesRequest(
            header=HEADER, topic="t", subscription="s", after_offset=3
        ),
        RedriveMessages("t", "s", after_offset=3),
    ),
    (
        K.REDRIVE_MESSAGES,
        topic_pb2.RedriveMessagesRequest(
            header=HEADER, topic="t", subscription="s", repeat_effects=True
        ),
        RedriveMessages("t", "s", repeat_effects=True),
    ),
    (
        K.RETURN_MESSAGE,
        mailbox_pb2.ReturnMessageRequest(
            header=HEADER, mailbox="m", received_as="r", call=_MAIL_CALL._asdict(), error="e"
        ),
        ReturnMessage("m", "r", _MAIL_CALL, "e"),
    ),
    (
        K.SUBMIT_TASKS,
        task_pb2.SubmitRequest(
            header=HEADER, tasks=[task_pb2.TaskSpec(queue="q")], acks=_MAIL_COMMIT["acks"]
        ),
        SubmitTasks([TaskSpec("q", b"")], acks=(CommittedAck("t", "s", 1, 2),)),
    ),
    (
        K.SUBMIT_TASKS,
        task_pb2.SubmitRequest(
            tasks=[task_pb2.TaskSpec(queue="q", debounce_ms=1, debounce_max_wait_ms=2)],
            **_RECEIPTED,
        ),
        SubmitTasks([TaskSpec("q", b"", debounce_ms=1, debounce_max_wait_ms=2)], receipt=_RECEIPT),
    ),
    (
        K.SIGNAL_TASK,
        wait_pb2.SignalRequest(task_id="t1", name="go", signal_id="one", **_RECEIPTED),
        SignalTask("t1", "go", b"", "one", _RECEIPT),
    ),
    (
        K.SIGNAL_WORKFLOW,
        workflow_pb2.SignalWorkflowRequest(id="w", signal={"name": "s", "id": "i"}, **_RECEIPTED),
        SignalWorkflow("w", "s", b"", "i", _RECEIPT),
    ),
    (
        K.SEND_MESSAGE,
        mailbox_pb2.SendMessageRequest(mailbox="m", **_RECEIPTED),
        SendMessage("m", "", "", b"", receipt=_RECEIPT),
    ),
    (
        K.SUBMIT_TASKS,
        task_pb2.SubmitRequest(
            header=HEADER,
            tasks=[task_pb2.TaskSpec(queue="q")],
            readings=[task_type_pb2.PayloadReading(index=1, binding=2, values={"delay_ms": "3"})],
        ),
        SubmitTasks(
            [TaskSpec("q", b"")], readings=(declared.PayloadReading(1, 2, {"delay_ms": "3"}),)
        ),
    ),
    (
        K.SUBSCRIBE,
        topic_pb2.SubscribeRequest(header=HEADER, topic="t", subscription="s", from_end=True),
        Subscribe("t", "s", from_end=True),
    ),
    (
        K.DELETE_BLOB,
        blob_pb2.DeleteBlobRequest(header=HEADER, name="n", workflow_id="w"),
        DeleteBlob("n", workflow_id="w"),
    ),
    *[
        (
            K.LINK_BLOBS,
            blob_pb2.LinkBlobsRequest(header=HEADER, task_id="t1", **{field: "p/"}),
            LinkBlobs("t1", 0, (), **{field: "p/"}),
        )
        for field in ("source_prefix", "target_prefix")
    ],
    (K.DELETE_BLOB, blob_pb2.DeleteBlobRequest(header=HEADER, upload=3), DeleteBlob("", upload=3)),
    (
        K.DELETE_BLOB,
        blob_pb2.DeleteBlobRequest(header=HEADER, pointer=b"p"),
        DeleteBlob("", pointer=b"p"),
    ),
    (
        K.MOVE_RUNS,
        deployment_pb2.MoveRunsRequest(header=HEADER, source="2", task_id="t1"),
        MoveRuns("2", "", task_id="t1"),
    ),
    (
        K.MOVE_RUNS,
        deployment_pb2.MoveRunsRequest(header=HEADER, target="1", task_id="t1", park=True),
        MoveRuns("", "1", task_id="t1", park=True),
    ),
    (
        K.SET_WORKER,
        scheduling_pb2.SetWorkerRequest(header=HEADER, types=["t"], version="2"),
        SetWorker(("t",), version="2"),
    ),
    (
        K.SUBMIT_TASKS,
        task_pb2.SubmitRequest(header=HEADER, tasks=[task_pb2.TaskSpec(queue="r")], version="2"),
        SubmitTasks([TaskSpec("r", b"")], version="2"),
    ),
    (
        K.RELEASE_TASKS,
        task_pb2.ReleaseRequest(
            header=HEADER,
            items=[task_pb2.ReleaseItem(task_id="t1", fencing_token=2, rejected_by="f")],
        ),
        ReleaseTasks([ReleaseItem("t1", 2, rejected_by="f")]),
    ),
    (
        K.START_WORKFLOW,
        workflow_pb2.StartWorkflowRequest(
            header=HEADER, definition="d", version=deployment_pb2.AppVersion(name="2")
        ),
        StartWorkflow("", "d", b"", version=AppVersion("2")),
    ),
    (
        K.UPGRADE_WORKFLOW,
        workflow_pb2.UpgradeWorkflowRequest(
            header=HEADER,
            id="w",
            definition="d",
            version=deployment_pb2.AppVersion(name="2", queues=["q"], types=["t"]),
        ),
        UpgradeWorkflow("w", "d", AppVersion("2", ("q",), ("t",))),
    ),
    (
        K.FORK_WORKFLOW,
        workflow_pb2.ForkWorkflowRequest(
            header=HEADER, id="w", node="a", version=deployment_pb2.AppVersion(name="2")
        ),
        ForkWorkflow("w", "a", version=AppVersion("2")),
    ),
    (
        K.SUBMIT_TASKS,
        task_pb2.SubmitRequest(
            header=HEADER, tasks=[task_pb2.TaskSpec(queue="t")], traces=[_TRACE]
        ),
        SubmitTasks([TaskSpec("t", b"")], traces=(_TRACE_VALUE,)),
    ),
    (
        K.START_WORKFLOW,
        workflow_pb2.StartWorkflowRequest(header=HEADER, definition="d", trace=_TRACE),
        StartWorkflow("", "d", b"", trace=_TRACE_VALUE),
    ),
    (
        K.FORK_WORKFLOW,
        workflow_pb2.ForkWorkflowRequest(header=HEADER, id="w", node="a", trace=_TRACE),
        ForkWorkflow("w", "a", trace=_TRACE_VALUE),
    ),
    (
        K.FORK_TASK,
        journal_pb2.ForkTaskRequest(
            header=HEADER, task_id="t1", trace={**_TRACE, "baggage": "id=7"}
        ),
        ForkTask("t1", 0, trace=f"{_TRACE_VALUE}\nid=7"),
    ),
]
"""Those that came with feature level 8."""


def all_samples() -> list[tuple[K, Message, Command]]:
    """Every sample, in no order that means something."""
    samples, conditional = _unconditional_samples(), set(FINGERPRINTS)
    for at, (kind, message, command) in enumerate(samples):
        if type(command) in conditional:
            conditional.remove(type(command))
            copy = type(message).FromString(message.SerializeToString())
            copy.expected = 7
            samples[at] = (kind, copy, replace(command, expected=7))
    return samples


def _unconditional_samples() -> list[tuple[K, Message, Command]]:
    first = [(kind, message, command) for kind, (message, command) in SAMPLES.items()]
    forced = auth_pb2.PutUserRequest()
    forced.CopyFrom(SAMPLES[K.PUT_USER][0])
    forced.name, forced.force = "bob", True
    first += [(K.PUT_USER, forced, replace(SAMPLES[K.PUT_USER][1], name="bob", force=True))]
    first += [DECISION_SAMPLE]
    first += DECLARER_FIELDS
    holding = task_pb2.SubmitRequest(header=HEADER)
    holding.tasks.add(queue="q", needs=scheduling_pb2.Needs(limits={"api": 1}, exclusive=True))
    held = TaskSpec("q", b"", needs=Needs(Demands(limits=(("api", 1),)), exclusive=True))
    first += [(K.SUBMIT_TASKS, holding, SubmitTasks([held]))]
    returned = task_pb2.ReleaseRequest(header=HEADER)
    returned.items.add(task_id="t1", fencing_token=2, cause="PAYLOAD")
    first += [(K.RELEASE_TASKS, returned, ReleaseTasks([ReleaseItem("t1", 2, cause="PAYLOAD")]))]
    coded = task_type_pb2.DeclareTaskTypesRequest(
        header=HEADER, queue="q", code="c", exclusive=True
    )
    coded.types.add(name="t", definition="m:t@1", source="s")
    defined = declared.TaskType("t", TaskSpec("", b""), definition="m:t@1", source="s")
    first += [(K.DECLARE_TASK_TYPES, coded, DeclareTaskTypes("q", "", "", (defined,), "c", True))]
    paused = task_pb2.HeartbeatRequest(header=HEADER)
    paused.items.add(task_id="t1", fencing_token=2, paused_ms=7)
    first += [(K.HEARTBEAT_TASKS, paused, HeartbeatTasks([HeartbeatItem("t1", 2, paused_ms=7)]))]
    stuck = task_pb2.HeartbeatRequest(header=HEADER)
    stuck.items.add(task_id="t1", fencing_token=2, stop_error="e")
    first += [(K.HEARTBEAT_TASKS, stuck, HeartbeatTasks([HeartbeatItem("t1", 2, stop_error="e")]))]
    priced = ReportedCall(1, True, "ask#0", "model", "maker", 2, 3, 4, 5, 6, 7, 8)
    calls = priced, priced._replace(nano_usd=0), priced._replace(nano_usd=None)
    calls += (priced._replace(kind=3, request=9, charges=(("a", 1),), estimated_tokens=10),)
    fields = [{**one._asdict(), "charges": dict(one.charges)} for one in calls]
    charges = scheduling_pb2.Charges(calls=fields)
    charge = scheduling_pb2.ChargeRequest(
        header=HEADER, task_id="t1", fencing_token=2, charges=charges
    )
    first += [(K.CHARGE, charge, ChargeTask("t1", 2, Charges(calls=calls)))]
    load = session_pb2.WorkerLoad(
        cpu_millicores=1,
        cpu_capacity_millicores=2,
        memory_bytes=3,
        memory_capacity_bytes=4,
        loop_lag_ms=5,
        slots=6,
        limited_by="cpu",
    )
    first += [(K.KEEP_ALIVE, session_pb2.KeepAliveRequest(session_id=6, load=load), KeepAlive(6))]
    foreseen: Any = {"task_id": "t1", "foreseen": "{}", "journal_length": 2, "restart_token": 3}
    keep = journal_pb2.ResolveTaskRequest(header=HEADER, **foreseen)
    first += [(K.RESOLVE_TASK, keep, ResolveTask(note=0, **foreseen))]
    ended: Any = {"task_id": "t1", "foreseen": "{}", "rerun": True, "ended_revision": 4}
    retry = journal_pb2.ResolveTaskRequest(header=HEADER, **ended)
    first += [(K.RESOLVE_TASK, retry, ResolveTask(note=0, **ended))]
    routed = task_pb2.SetQueueRequest(header=HEADER, queue="q", events_topic="e")
    first += [(K.SET_QUEUE, routed, SetQueue("q", events_topic="e"))]
    latest: Any = {"header": HEADER, "task_id": "t1", "follow_replaced": True}
    first += [(K.CANCEL_TASK, task_pb2.CancelTaskRequest(**latest), CancelTask("t1", "", True))]
    signal = wait_pb2.SignalRequest(name="go", signal_id="one", **latest)
    first += [(K.SIGNAL_TASK, signal, SignalTask("t1", "go", b"", "one", None, True))]
    plan: Any = {"monthly": True, "time_zone": "Asia/Tokyo", "hard": True}
    monthly = scheduling_pb2.SetLimitRequest(
        header=HEADER, name="l", budget={"amount": 6, **plan}, month_offsets=[9]
    )
    first += [(K.SET_LIMIT, monthly, SetLimit("l", budget=6, month_offsets=(9,), **plan))]
    admit = scheduling_pb2.TakeLimitRequest(
        header=HEADER, task_id="t1", fencing_token=2, use=3, name="l", cost=4, for_request=True
    )
    first += [(K.TAKE_LIMIT, admit, TakeLimit("t1", 2, "l", 3, 4, for_request=True))]
    checked = scheduling_pb2.SetLimitRequest(
        header=HEADER, name="l", budget={"amount": 6, "checked": True}
    )
    first += [(K.SET_LIMIT, checked, SetLimit("l", budget=6, checked=True))]
    expected = scheduling_pb2.TakeLimitRequest(
        header=HEADER, task_id="t1", fencing_token=2, use=3, name="l", cost=4, expected_cost=2
    )
    first += [(K.TAKE_LIMIT, expected, TakeLimit("t1", 2, "l", 3, 4, expected_cost=2))]
    block = scheduling_pb2.TakeLimitRequest(
        header=HEADER, task_id="t1", fencing_token=2, use=3, name="l", cost=4, itemized=True
    )
    first += [(K.TAKE_LIMIT, block, TakeLimit("t1", 2, "l", 3, 4, itemized=True))]
    paid: Any = {"paid_uses": (3,), "paid_uses_version": 4}
    charge = scheduling_pb2.ChargeRequest(
        header=HEADER, task_id="t1", fencing_token=2, charges=paid
    )
    first += [(K.CHARGE, charge, ChargeTask("t1", 2, Charges(**paid)))]
    inside: Any = {"called": True, "awaited": True, "lock_blocks": (3,)}
    call = task_pb2.SubmitRequest(
        header=HEADER,
        tasks=[task_pb2.TaskSpec(queue="q", clean_up_after_ms=4)],
        parent=task_pb2.Parent(task_id="t1", fencing_token=2, **inside),
    )
    child = TaskSpec("q", b"", clean_up_after_ms=4)
    first += [(K.SUBMIT_TASKS, call, SubmitTasks([child], parent=Parent("t1", 2, **inside)))]
    call = task_pb2.SubmitRequest(
        header=HEADER,
        tasks=[task_pb2.TaskSpec(queue="q", idempotency_key="k")],
        parent=task_pb2.Parent(task_id="t1", fencing_token=2, token_step="s"),
    )
    child, parent = TaskSpec("q", b"", idempotency_key="k"), Parent("t1", 2, token_step="s")
    first += [(K.SUBMIT_TASKS, call, SubmitTasks([child], parent=parent))]
    return first + LATER_FIELDS + LATER_FIELDS_5 + LATER_FIELDS_6 + LATER_FIELDS_7 + LATER_FIELDS_8


def raw(kind: K) -> bytes:
    """The bytes of the sample, the same in every run."""
    return bytes_of(SAMPLES[kind][0])


def bytes_of(message: Message) -> bytes:
    """The bytes of a message, the same in every run."""
    return message.SerializeToString(deterministic=True)
