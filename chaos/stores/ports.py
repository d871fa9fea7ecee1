"""The interface of a store as workloads need it. `coord.client.Client` implements it, and so do the
stores in memory for testing the checkers."""

from __future__ import annotations

import builtins
from collections.abc import Mapping, Sequence
from types import TracebackType
from typing import Protocol, Self

from coord.client import (
    ClaimedTask,
    Delivery,
    Fence,
    HeartbeatItem,
    ItemResult,
    KeyLease,
    KeyValue,
    LimitInfo,
    LockGrant,
    LockHolder,
    MessagePage,
    NodeState,
    Published,
    StartedWorkflow,
    StoredDefinition,
    SubmittedTask,
    Task,
    TaskHandle,
    TaskSpec,
    TaskState,
    TopicInfo,
    TxnResult,
    WatchEvent,
    WorkerInfo,
    Workflow,
    WorkflowEvent,
    WorkflowState,
)
from coord.client.kv import Compare, Key, Op
from coord.pb import workflow_pb2 as pb


class WatchPort(Protocol):
    async def next_batch(self) -> list[WatchEvent]: ...

    def close(self) -> None: ...


class LeasesPort(Protocol):
    async def grant(self, ttl_ms: int) -> KeyLease: ...

    async def keep_alive(self, lease_id: int) -> int: ...


class KvPort(Protocol):
    async def get(self, key: Key) -> KeyValue | None: ...

    async def get_prefix(self, prefix: Key) -> list[KeyValue]: ...

    async def put(
        self, key: Key, value: Key, *, lease: int = 0, fence: Fence | None = None
    ) -> int: ...

    def watch(self, key: Key, *, prefix: bool, revision: int) -> WatchPort: ...

    async def txn(
        self,
        compare: Sequence[Compare] = (),
        success: Sequence[Op] = (),
        failure: Sequence[Op] = (),
    ) -> TxnResult: ...


class LocksPort(Protocol):
    async def acquire(
        self, name: str, *, ttl_ms: int = 0, wait_ms: int = 0
    ) -> LockGrant | None: ...

    async def release(self, grant: LockGrant) -> None: ...

    async def release_by_token(self, name: str, fencing_token: int) -> None: ...


class SemaphoresPort(Protocol):
    async def acquire(
        self, name: str, limit: int, *, permits: int = 1, wait_ms: int = 0
    ) -> LockGrant | None: ...


class ElectionsPort(Protocol):
    async def campaign(self, name: str, *, wait_ms: int | None = None) -> LockGrant | None: ...

    async def leader(self, name: str) -> LockHolder | None: ...


class TopicsPort(Protocol):
    async def subscribe(
        self,
        topic: str,
        subscription: str,
        *,
        ack_wait_ms: int,
        max_deliveries: int,
        backoff_ms: int,
        max_backoff_ms: int,
        ordered: bool,
    ) -> bool: ...

    async def publish(
        self, topic: str, value: bytes, *, key: str, message_id: str
    ) -> Published: ...

    async def read(
        self, topic: str, offset: int, *, limit: int = 100, wait_ms: int = 0
    ) -> MessagePage: ...

    async def fetch(
        self, topic: str, subscription: str, max_messages: int, *, wait_ms: int
    ) -> list[Delivery]: ...

    async def ack(self, delivery: Delivery, /) -> None: ...

    async def nack(self, delivery: Delivery, /) -> None: ...

    async def get(self, topic: str) -> TopicInfo: ...


class ApprovalView(Protocol):
    @property
    def task_id(self) -> str: ...

    @property
    def name(self) -> str: ...


class TasksPort(Protocol):
    async def approvals(self) -> Sequence[ApprovalView]: ...

    async def decide(self, task_id: str, name: str, *, approve: bool) -> int: ...

    async def submit(
        self,
        queue: str,
        payload: bytes = b"",
        *,
        idempotency_key: str = "",
        max_attempts: int = 0,
        backoff_initial_ms: int = 0,
        backoff_max_ms: int = 0,
        resources: Mapping[str, int] | None = None,
        limits: Mapping[str, int] | None = None,
        concurrency_key: str = "",
        concurrency_limit: int = 0,
    ) -> SubmittedTask: ...

    async def claim(
        self,
        queues: Sequence[str],
        *,
        max_tasks: int = 1,
        lease_ttl_ms: int = 15_000,
        wait_ms: int = 0,
    ) -> list[ClaimedTask]: ...

    async def heartbeat(self, items: Sequence[HeartbeatItem]) -> builtins.list[ItemResult]: ...

    async def complete(self, task: ClaimedTask | TaskHandle, result: bytes = b"") -> ItemResult: ...

    async def fail(
        self, task: ClaimedTask | TaskHandle, error: str, *, retryable: bool = True
    ) -> ItemResult: ...

    async def list(
        self, queue: str = "", states: Sequence[TaskState] = (), limit: int = 100, after: str = ""
    ) -> builtins.list[Task]: ...


class ScheduleView(Protocol):
    @property
    def next_unix_ms(self) -> tuple[int, ...]: ...

    @property
    def started(self) -> int: ...

    @property
    def missed(self) -> int: ...


class SchedulesPort(Protocol):
    async def put(
        self, name: str, *, every_ms: int, task: TaskSpec, catch_up_ms: int, jitter_ms: int
    ) -> str: ...

    async def get(self, name: str) -> ScheduleView: ...

    async def delete(self, name: str) -> None: ...


class LimitsPort(Protocol):
    async def set(self, name: str, *, slots: int | None = None) -> None: ...

    async def get(self, name: str) -> LimitInfo: ...


class WorkersPort(Protocol):
    async def offer(self, *, resources: Mapping[str, int] | None = None) -> None: ...

    async def list(self) -> builtins.list[WorkerInfo]: ...


class WorkflowsPort(Protocol):
    async def put(self, definition: pb.WorkflowDefinition) -> StoredDefinition: ...

    async def start(
        self,
        definition: str,
        input: object = b"",  # noqa: A002 - it is called so everywhere
        *,
        workflow_id: str = "",
    ) -> StartedWorkflow: ...

    async def get(self, workflow_id: str) -> Workflow: ...

    async def list(
        self, name: str = "", state: WorkflowState = WorkflowState.UNKNOWN, *, limit: int = 100
    ) -> builtins.list[Workflow]: ...

    async def history(self, workflow_id: str) -> builtins.list[WorkflowEvent]: ...

    async def signal(
        self, workflow_id: str, name: str, value: object = None, *, signal_id: str = ""
    ) -> bool: ...

    async def decide(
        self, workflow_id: str, node: str, *, approve: bool, by: str = ""
    ) -> NodeState: ...

    async def pause(self, workflow_id: str) -> WorkflowState: ...

    async def resume(self, workflow_id: str) -> WorkflowState: ...

    async def cancel(self, workflow_id: str) -> WorkflowState: ...


class StoreClient(Protocol):
    """One connection to the store, used as an async context manager."""

    @property
    def kv(self) -> KvPort: ...

    @property
    def leases(self) -> LeasesPort: ...

    @property
    def locks(self) -> LocksPort: ...

    @property
    def semaphores(self) -> SemaphoresPort: ...

    @property
    def elections(self) -> ElectionsPort: ...

    @property
    def topics(self) -> TopicsPort: ...

    @property
    def tasks(self) -> TasksPort: ...

    @property
    def limits(self) -> LimitsPort: ...

    @property
    def schedules(self) -> SchedulesPort: ...

    @property
    def workers(self) -> WorkersPort: ...

    @property
    def workflows(self) -> WorkflowsPort: ...

    async def open_session(self) -> int: ...

    async def __aenter__(self) -> Self: ...

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None: ...
