"""The public names of `agentnode`, including those of the client that most applications need."""

from agentnode.base.durations import days, hours, minutes, permille, seconds
from agentnode.base.service_classes import service
from agentnode.config import WorkerConfig
from agentnode.errors import (
    ApprovalRejectedError,
    ClusterUnreachableError,
    InsideStepError,
    InvalidMessageError,
    NotConnectedError,
    Overloaded,
    PermanentError,
    ReplayError,
    RetryLater,
    ServiceFault,
    SideEffectNotDoneError,
    StepFailedError,
    StepRunningError,
    TaskCancelledError,
    TaskSuspended,
    UnfinishedSideEffectError,
    WaitTimeoutError,
)
from agentnode.handler.board import BlockingTaskBoard, TaskBoard
from agentnode.handler.child_handles import BlockingChildHandle, ChildHandle
from agentnode.handler.commands import ExecResult
from agentnode.handler.context import AsyncTaskContext, TaskContext
from agentnode.handler.current import current_context
from agentnode.handler.locks import TaskLockGrant
from agentnode.handler.messages import Message
from agentnode.handler.registry import Registry
from agentnode.handler.results import Item, Result, Results
from agentnode.handler.workspaces import FileSnapshot
from agentnode.hosting.agent import Agent, Context
from agentnode.replay.calls.events import Event
from agentnode.runners.command import ExecRunner
from agentnode.runners.in_process import RegistryRunner
from agentnode.sdk.budgets import Budget, WorkflowBudget, micro
from agentnode.sdk.events import QueueEvent
from agentnode.sdk.function import TaskFunction
from agentnode.sdk.handles import Handle, as_completed, gather
from agentnode.sdk.keys import key
from agentnode.sdk.middleware.operation import Operation
from agentnode.sdk.nodes import Node, approve, delay, wait_for
from agentnode.sdk.options import Concurrency, Debounce, FunctionOptions, Retry
from agentnode.sdk.workflow import WorkflowFunction
from agentnode.sdk.workflow_end import WorkflowEnd
from agentnode.sdk.workflow_handle import WorkflowHandle
from agentnode.worker.worker import Worker
from coord.client import (
    Client,
    CoordError,
    FailedPreconditionError,
    InvalidArgumentError,
    LimitBudget,
    NewMessage,
    NodeState,
    NotFoundError,
    OutputChunk,
    OutputEnd,
    OutputGap,
    OutputReset,
    Rate,
    TaskFailedError,
    TaskState,
    WorkflowFailedError,
)
from coord.workflow.builder import each
from coord.workflow.problems import DefinitionWarning

__all__ = [
    "Agent",
    "ApprovalRejectedError",
    "AsyncTaskContext",
    "BlockingChildHandle",
    "BlockingTaskBoard",
    "Budget",
    "ChildHandle",
    "Client",
    "ClusterUnreachableError",
    "Concurrency",
    "Context",
    "CoordError",
    "Debounce",
    "DefinitionWarning",
    "Event",
    "ExecResult",
    "ExecRunner",
    "FailedPreconditionError",
    "FileSnapshot",
    "FunctionOptions",
    "Handle",
    "InsideStepError",
    "InvalidArgumentError",
    "InvalidMessageError",
    "Item",
    "LimitBudget",
    "Message",
    "NewMessage",
    "Node",
    "NodeState",
    "NotConnectedError",
    "NotFoundError",
    "Operation",
    "OutputChunk",
    "OutputEnd",
    "OutputGap",
    "OutputReset",
    "Overloaded",
    "PermanentError",
    "QueueEvent",
    "Rate",
    "Registry",
    "RegistryRunner",
    "ReplayError",
    "Result",
    "Results",
    "Retry",
    "RetryLater",
    "ServiceFault",
    "SideEffectNotDoneError",
    "StepFailedError",
    "StepRunningError",
    "TaskBoard",
    "TaskCancelledError",
    "TaskContext",
    "TaskFailedError",
    "TaskFunction",
    "TaskLockGrant",
    "TaskState",
    "TaskSuspended",
    "UnfinishedSideEffectError",
    "WaitTimeoutError",
    "Worker",
    "WorkerConfig",
    "WorkflowBudget",
    "WorkflowEnd",
    "WorkflowFailedError",
    "WorkflowFunction",
    "WorkflowHandle",
    "approve",
    "as_completed",
    "current_context",
    "days",
    "delay",
    "each",
    "gather",
    "hours",
    "key",
    "micro",
    "minutes",
    "permille",
    "seconds",
    "service",
    "wait_for",
]
