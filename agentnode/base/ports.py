"""The interface that the worker needs of the cluster's client. Tests can put something else in its
place."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from typing import Any, Protocol

from coord.client import (
    Breaker,
    Charges,
    ClaimedTask,
    CoordError,
    DefiniteError,
    EndingTask,
    ErrorClass,
    Gang,
    Handover,
    HeartbeatItem,
    IndefiniteError,
    InvalidArgumentError,
    ItemResult,
    JournalEntry,
    JournalResult,
    JournalState,
    JournalWrite,
    LimitBudget,
    LimitInfo,
    LostTask,
    NewToken,
    Rate,
    StoredDefinition,
    TaskHandle,
)
from coord.client.keys.confinement import unconfined
from coord.pb.task_pb2 import Restart
from coord.pb.workflow_pb2 import Commit, WorkflowDefinition

__all__ = [
    "AuthApi",
    "BlobsApi",
    "Charges",
    "ChargesApi",
    "ClaimedTask",
    "CoordError",
    "DefiniteError",
    "DefinitionsApi",
    "EndingTask",
    "ErrorClass",
    "FlowsApi",
    "Gang",
    "Handover",
    "HeartbeatItem",
    "HeldTasksApi",
    "IndefiniteError",
    "InvalidArgumentError",
    "ItemResult",
    "JournalApi",
    "JournalEntry",
    "JournalResult",
    "JournalState",
    "JournalWrite",
    "KeyValue",
    "KvApi",
    "LimitsApi",
    "LostTask",
    "NamedLimitsApi",
    "NewToken",
    "OutputApi",
    "TasksApi",
    "WaitsApi",
    "WorkApi",
    "WorkerLimitsApi",
    "WorkersApi",
    "WorkflowsApi",
    "is_worth_repeating",
    "unconfined",
]


class KeyValue(Protocol):
    """One key and its value in the store."""

    @property
    def value(self) -> bytes: ...


class HeldTasksApi(Protocol):
    """The calls about tasks that are held."""

    async def heartbeat(
        self, items: Sequence[HeartbeatItem], *, timeout_ms: int | None = None
    ) -> Sequence[ItemResult]: ...

    async def complete(
        self, task: ClaimedTask, result: bytes, *, commit: Commit | None = None
    ) -> object: ...

    async def fail(
        self,
        task: ClaimedTask,
        error: str,
        *,
        retryable: bool = True,
        retry_after_ms: int | None = None,
        error_class: ErrorClass | None = None,
        charges: Mapping[str, int] | None = None,
        fault: bool = False,
    ) -> object: ...

    async def release(
        self,
        task: ClaimedTask,
        *,
        delay_ms: int = 0,
        reason: str = "",
        rejected_by: str = "",
        restart: Restart | None = None,
        cause: str = "",
    ) -> object: ...


class WaitsApi(Protocol):
    """The call with which a handler waits."""

    async def suspend(
        self,
        task: ClaimedTask,
        key: str,
        signals: Sequence[str],
        *,
        wait_ms: int | None,
        keep_concurrency: bool,
        journal_length: int | None,
    ) -> JournalEntry | None: ...


class FlowsApi(Protocol):
    """The call that reads what did not come with a task of a workflow."""

    async def results(
        self, workflow_id: str, node: str, *, first: int, limit: int, task: ClaimedTask
    ) -> Sequence[bytes | None]: ...


class DefinitionsApi(Protocol):
    """The call that stores the definitions of workflows."""

    async def put(self, definition: WorkflowDefinition) -> StoredDefinition: ...


class WorkflowsApi(FlowsApi, DefinitionsApi, Protocol):
    """The part of `Client.workflows` that a worker uses."""


class OutputApi(Protocol):
    """The way for what handlers emit. Any thread may use it."""

    def emit(self, task: ClaimedTask, chunk: Any, *, number: int = 0) -> None: ...


class WorkApi(HeldTasksApi, WaitsApi, OutputApi, AbstractAsyncContextManager[object], Protocol):
    """The part of `coord.client.Work` that a worker uses."""

    @property
    def in_use(self) -> int: ...

    def __aiter__(self) -> AsyncIterator[ClaimedTask]: ...

    async def connected(self) -> None: ...

    async def stop(self) -> None: ...

    def keep_slot(self, task: ClaimedTask) -> None: ...

    def lend_slot(self, task: ClaimedTask, lent: bool) -> None: ...

    def free_slot(self, task: ClaimedTask) -> None: ...


class TasksApi(Protocol):
    """The part of `Client.tasks` that a worker uses."""

    def work(
        self,
        queues: Sequence[str],
        *,
        slots: int,
        lease_ttl_ms: int,
        worker: str,
        on_lost: Callable[[LostTask], object],
        on_ending: Callable[[EndingTask], object],
        on_trouble: Callable[[CoordError], object],
        on_connected: Callable[[], object],
        on_hold: Callable[[bool], object],
        on_pause: Callable[[TaskHandle, bool], object],
    ) -> WorkApi: ...


class WorkersApi(Protocol):
    """The part of `Client.workers` that a worker uses."""

    async def offer(
        self,
        *,
        types: Sequence[str],
        labels: Mapping[str, str],
        resources: Mapping[str, int],
        version: str = "",
    ) -> object: ...


class AuthApi(Protocol):
    """The part of `Client.auth` that handlers use through their context."""

    async def create_task_token(self, task: ClaimedTask, *, roles: Sequence[str]) -> NewToken: ...


class LimitsApi(Protocol):
    """The part of `Client.limits` that handlers use through their context."""

    async def take(
        self,
        task: ClaimedTask,
        name: str,
        cost: int = 1,
        *,
        use: int,
        wait_ms: int,
        for_request: bool = False,
        itemized: bool = False,
        expected_cost: int = 0,
    ) -> bool: ...

    async def give_back(
        self, task: ClaimedTask, name: str, *, use: int, succeeded: bool | None, charge: int | None
    ) -> object: ...


class ChargesApi(Protocol):
    """The call that reports what a handler has spent."""

    async def charge(self, task: ClaimedTask, charges: Charges) -> Sequence[str]: ...


class NamedLimitsApi(Protocol):
    """The calls that define limits."""

    async def get(self, name: str) -> LimitInfo: ...

    async def set(
        self,
        name: str,
        *,
        slots: int | None = None,
        rate: Rate | None = None,
        budget: LimitBudget | None = None,
        breaker: Breaker | None = None,
        by: str = "",
    ) -> object: ...


class WorkerLimitsApi(LimitsApi, ChargesApi, NamedLimitsApi, Protocol):
    """The part of `Client.limits` that a worker uses."""


class BlobsApi(Protocol):
    """The call that uploads a large result."""

    async def upload_value(self, data: bytes, *, task_id: str) -> bytes: ...


class KvApi(Protocol):
    """The part of `Client.kv` that `agentnode.replay.journal.legacy_effects` uses."""

    async def get(self, key: str) -> KeyValue | None: ...

    async def delete(self, key: str) -> object: ...


class JournalApi(Protocol):
    """The part of `Client.journal` that handlers use through their context."""

    async def write(
        self, task: ClaimedTask, items: Sequence[JournalWrite]
    ) -> Sequence[JournalResult]: ...

    async def read(
        self, task_id: str, *, fencing_token: int, after: int, limit: int, omit_outcomes: bool
    ) -> list[JournalEntry]: ...


def is_worth_repeating(error: CoordError) -> bool:
    """Return whether the call may succeed later: nobody answered, or nobody knows whether it was
    carried out."""
    return error.retryable or isinstance(error, IndefiniteError)
