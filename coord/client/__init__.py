"""The asynchronous client of the coordination store. `coord.client.sync` offers the same API with
blocking calls.

    async with Client("127.0.0.1:7400,127.0.0.1:7401") as client:
        await client.tasks.submit("emails", b"...")
        async with client.locks.lock("report") as grant:
            ...  # pass grant.fencing_token to the protected resource

Every failed call raises a CoordError. A DefiniteError means that the operation did not take effect;
an IndefiniteError means that it may have.
"""

from __future__ import annotations
from coord.backup.manifest import BackupInfo
from coord.backup.manifest import Manifest
from coord.client.auth_types import AuditPage
from coord.client.auth_types import AuditRecord
from coord.client.auth_types import Binding
from coord.client.auth_types import CallerIdentity
from coord.client.auth_types import NewToken
from coord.client.auth_types import Role
from coord.client.auth_types import Rule
from coord.client.auth_types import TokenInfo
from coord.client.auth_types import User
from coord.client.blob_types import BlobInfo
from coord.client.bulk.types import BulkAction
from coord.client.bulk.types import BulkFailure
from coord.client.bulk.types import BulkPlan
from coord.client.bulk.types import BulkProgress
from coord.client.bulk.types import TaskFilter
from coord.client.bulk.types import WorkflowFilter
from coord.client.client import Client
from coord.client.cluster_types import BackupStatus
from coord.client.cluster_types import ClusterStatus
from coord.client.cluster_types import FeatureLevel
from coord.client.cluster_types import LeaderTransfer
from coord.client.cluster_types import Member
from coord.client.cluster_types import MemberStatus
from coord.client.cluster_types import NamespaceQuota
from coord.client.cluster_types import NodeDiagnosis
from coord.client.cluster_types import NodeDigest
from coord.client.cluster_types import NodeStatus
from coord.client.cluster_types import Quota
from coord.client.cluster_types import ResourceUsage
from coord.client.deployment_types import AppVersion
from coord.client.deployment_types import Deployment
from coord.client.deployment_types import UpgradeResult
from coord.client.family_types import Child
from coord.client.family_types import Parent
from coord.client.family_types import Relatives
from coord.client.history.types import HistoryGap
from coord.client.history.types import HistoryStatus
from coord.client.history.types import Run
from coord.client.history.types import RunAttempt
from coord.client.history.types import RunDetails
from coord.client.history.types import RunPage
from coord.client.journal_types import Handover
from coord.client.journal_types import JournalEntry
from coord.client.journal_types import JournalResult
from coord.client.journal_types import JournalState
from coord.client.journal_types import JournalWrite
from coord.client.keys.leases import HeldLease
from coord.client.keys.leases import KeyLease
from coord.client.keys.leases import LeaseInfo
from coord.client.keys.watch import Watch
from coord.client.keys.watch import WatchEvent
from coord.client.kv import Compare
from coord.client.kv import Delete
from coord.client.kv import Get
from coord.client.kv import Put
from coord.client.kv import Txn
from coord.client.kv import prefix_end
from coord.client.locks import LockExplanation
from coord.client.locks import LockGrant
from coord.client.locks import LockSet
from coord.client.locks import WaitLink
from coord.client.output_types import OutputChunk
from coord.client.output_types import OutputEnd
from coord.client.output_types import OutputEvent
from coord.client.output_types import OutputGap
from coord.client.output_types import OutputReset
from coord.client.primitives.barriers import BarrierPass
from coord.client.primitives.fences import Fence
from coord.client.scheduling_types import ActivityPoint
from coord.client.scheduling_types import Blocker
from coord.client.scheduling_types import Breaker
from coord.client.scheduling_types import Budget
from coord.client.scheduling_types import Charges
from coord.client.scheduling_types import LimitInfo
from coord.client.scheduling_types import LimitKey
from coord.client.scheduling_types import QueueForWorker
from coord.client.scheduling_types import QueueStats
from coord.client.scheduling_types import Rate
from coord.client.scheduling_types import ResourceInfo
from coord.client.scheduling_types import WorkerExplanation
from coord.client.scheduling_types import WorkerInfo
from coord.client.task_spec import TaskOptions
from coord.client.task_spec import TaskSpec
from coord.client.tasks.work import Work
from coord.client.transport.endpoints import DEFAULT_ENDPOINTS
from coord.client.transport.errors import BackupFailedError
from coord.client.transport.errors import BusyError
from coord.client.transport.errors import ClientClosedError
from coord.client.transport.errors import CoordError
from coord.client.transport.errors import DeadlineError
from coord.client.transport.errors import DefiniteError
from coord.client.transport.errors import FailedPreconditionError
from coord.client.transport.errors import IndefiniteError
from coord.client.transport.errors import InternalError
from coord.client.transport.errors import InvalidArgumentError
from coord.client.transport.errors import LockNotAcquiredError
from coord.client.transport.errors import NoLeaderError
from coord.client.transport.errors import NotFoundError
from coord.client.transport.errors import OutcomeUnknownError
from coord.client.transport.errors import PermissionDeniedError
from coord.client.transport.errors import ResourceExhaustedError
from coord.client.transport.errors import RevisionError
from coord.client.transport.errors import SessionExpiredError
from coord.client.transport.errors import StaleFencingTokenError
from coord.client.transport.errors import TaskFailedError
from coord.client.transport.errors import TooStaleError
from coord.client.transport.errors import UnauthenticatedError
from coord.client.transport.errors import UnavailableError
from coord.client.transport.errors import UnimplementedError
from coord.client.transport.errors import ValueLostError
from coord.client.transport.errors import WorkflowFailedError
from coord.client.transport.stale import Stale
from coord.client.types import ClaimedTask
from coord.client.types import ConcurrencyStrategy
from coord.client.types import DeleteResult
from coord.client.types import EndingTask
from coord.client.types import ErrorClass
from coord.client.types import FairnessCharge
from coord.client.types import Gang
from coord.client.types import HeartbeatItem
from coord.client.types import ItemResult
from coord.client.types import KeyValue
from coord.client.types import KeyVersion
from coord.client.types import LockHolder
from coord.client.types import LockInfo
from coord.client.types import LockWaiter
from coord.client.types import LostTask
from coord.client.types import OnExhausted
from coord.client.types import OrderPolicy
from coord.client.types import PayloadForm
from coord.client.types import PlacementPolicy
from coord.client.types import PutResult
from coord.client.types import QueueInfo
from coord.client.types import RangeResult
from coord.client.types import RetentionPolicy
from coord.client.types import SessionInfo
from coord.client.types import SubmittedTask
from coord.client.types import Task
from coord.client.types import TaskExplanation
from coord.client.types import TaskHandle
from coord.client.types import TaskPage
from coord.client.types import TaskState
from coord.client.types import TxnResult
from coord.client.workflow_types import Between
from coord.client.workflow_types import DefinitionInfo
from coord.client.workflow_types import NodeReason
from coord.client.workflow_types import NodeState
from coord.client.workflow_types import PendingDecision
from coord.client.workflow_types import StartedWorkflow
from coord.client.workflow_types import StoredDefinition
from coord.client.workflow_types import Workflow
from coord.client.workflow_types import WorkflowEdge
from coord.client.workflow_types import WorkflowEvent
from coord.client.workflow_types import WorkflowExplanation
from coord.client.workflow_types import WorkflowNode
from coord.client.workflow_types import WorkflowState
from coord.moved import former_names
from coord.security.credentials import Credentials
from typing import TYPE_CHECKING
import coord.client.transport.fork_support
import sys


__all__ = [
    "DEFAULT_ENDPOINTS",
    "ActivityPoint",
    "AppVersion",
    "AuditPage",
    "AuditRecord",
    "BackupFailedError",
    "BackupInfo",
    "BackupStatus",
    "BarrierPass",
    "Between",
    "Binding",
    "BlobInfo",
    "Blocker",
    "Breaker",
    "Budget",
    "BulkAction",
    "BulkFailure",
    "BulkPlan",
    "BulkProgress",
    "BusyError",
    "CallerIdentity",
    "Charges",
    "Child",
    "ClaimedTask",
    "Client",
    "ClientClosedError",
    "ClusterStatus",
    "Compare",
    "ConcurrencyStrategy",
    "CoordError",
    "Credentials",
    "DeadlineError",
    "DefiniteError",
    "DefinitionInfo",
    "Delete",
    "DeleteResult",
    "Deployment",
    "EndingTask",
    "ErrorClass",
    "FailedPreconditionError",
    "FairnessCharge",
    "FeatureLevel",
    "Fence",
    "Gang",
    "Get",
    "Handover",
    "HeartbeatItem",
    "HeldLease",
    "HistoryGap",
    "HistoryStatus",
    "IndefiniteError",
    "InternalError",
    "InvalidArgumentError",
    "ItemResult",
    "JournalEntry",
    "JournalResult",
    "JournalState",
    "JournalWrite",
    "KeyLease",
    "KeyValue",
    "KeyVersion",
    "LeaderTransfer",
    "LeaseInfo",
    "LimitInfo",
    "LimitKey",
    "LockExplanation",
    "LockGrant",
    "LockHolder",
    "LockInfo",
    "LockNotAcquiredError",
    "LockSet",
    "LockWaiter",
    "LostTask",
    "Manifest",
    "Member",
    "MemberStatus",
    "NamespaceQuota",
    "NewToken",
    "NoLeaderError",
    "NodeDiagnosis",
    "NodeDigest",
    "NodeReason",
    "NodeState",
    "NodeStatus",
    "NotFoundError",
    "OnExhausted",
    "OrderPolicy",
    "OutcomeUnknownError",
    "OutputChunk",
    "OutputEnd",
    "OutputEvent",
    "OutputGap",
    "OutputReset",
    "Parent",
    "PayloadForm",
    "PendingDecision",
    "PermissionDeniedError",
    "PlacementPolicy",
    "Put",
    "PutResult",
    "QueueForWorker",
    "QueueInfo",
    "QueueStats",
    "Quota",
    "RangeResult",
    "Rate",
    "Relatives",
    "ResourceExhaustedError",
    "ResourceInfo",
    "ResourceUsage",
    "RetentionPolicy",
    "RevisionError",
    "Role",
    "Rule",
    "Run",
    "RunAttempt",
    "RunDetails",
    "RunPage",
    "SessionExpiredError",
    "SessionInfo",
    "Stale",
    "StaleFencingTokenError",
    "StartedWorkflow",
    "StoredDefinition",
    "SubmittedTask",
    "Task",
    "TaskExplanation",
    "TaskFailedError",
    "TaskFilter",
    "TaskHandle",
    "TaskOptions",
    "TaskPage",
    "TaskSpec",
    "TaskState",
    "TokenInfo",
    "TooStaleError",
    "Txn",
    "TxnResult",
    "UnauthenticatedError",
    "UnavailableError",
    "UnimplementedError",
    "UpgradeResult",
    "User",
    "ValueLostError",
    "WaitLink",
    "Watch",
    "WatchEvent",
    "Work",
    "WorkerExplanation",
    "WorkerInfo",
    "Workflow",
    "WorkflowEdge",
    "WorkflowEvent",
    "WorkflowExplanation",
    "WorkflowFailedError",
    "WorkflowFilter",
    "WorkflowNode",
    "WorkflowState",
    "prefix_end",
]

if not TYPE_CHECKING:  # type checkers would accept every name
    __getattr__ = former_names(__name__)
    sys.modules["coord.client.types"].__getattr__ = former_names("coord.client.types")
del TYPE_CHECKING, former_names
