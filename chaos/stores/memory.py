"""A store in memory with the client's interface, for testing checkers and workloads.

It is correct by construction: one process, one thread, and no await within an operation. So any
anomaly that a checker finds in it is an error of the checker. `chaos.stores.broken` has its broken
variants. Leases run on the clock of the event loop. It has only the operations that workloads use.
"""

from __future__ import annotations

import asyncio
import builtins
import itertools
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from types import TracebackType
from typing import Self

from chaos.stores.flows import MemoryWorkflows, StoredFlow
from chaos.stores.keys import MemoryLeases, MemoryWatch
from chaos.stores.room import NO_NEEDS, StoredNeeds, Thing, ThingSizes, total
from chaos.stores.schedules import MemorySchedules
from chaos.stores.shares import MemoryShares, Shares
from chaos.stores.topics import MemoryTopics, StoredTopic
from coord.client import (
    ClaimedTask,
    Compare,
    Fence,
    HeartbeatItem,
    ItemResult,
    KeyValue,
    LimitInfo,
    LockGrant,
    NotFoundError,
    Put,
    ResourceInfo,
    StaleFencingTokenError,
    SubmittedTask,
    Task,
    TaskHandle,
    TaskSpec,
    TaskState,
    TxnResult,
    WatchEvent,
    WorkerInfo,
    WorkflowState,
)
from coord.client.kv import Key, Op, to_bytes
from coord.client.lost import LostEvent

LATENCY_S = 0.001
TTL_MS = 4_000


@dataclass(slots=True)
class StoredSession:
    """A session. `until` is None while its client is there to renew it."""

    session_id: int
    ttl_ms: int
    until: float | None = None


@dataclass(slots=True)
class Lock:
    """A lock. `token` 0 means that it is free. `until` is the end of its own lease, or None if it
    has none."""

    token: int = 0
    until: float | None = None
    session_id: int = 0


@dataclass(slots=True)
class StoredTask:
    task_id: str
    payload: bytes
    state: TaskState = TaskState.READY
    token: int = 0
    until: float = 0.0
    result: bytes = b""
    attempt: int = 0
    needs: StoredNeeds = NO_NEEDS
    session_id: int = 0  # of its last claim


@dataclass(slots=True)
class StoredApproval:
    task_id: str
    name: str
    approved: bool | None = None


Place = tuple[str, str]
"""A task, and the key of a step or an effect in its journal."""


@dataclass(slots=True)
class MemoryStore:
    """The state that all clients share. Broken stores override the methods below."""

    pairs: dict[bytes, KeyValue] = field(default_factory=dict)
    changes: list[WatchEvent] = field(default_factory=list)
    key_leases: dict[int, tuple[int, float]] = field(default_factory=dict)  # TTL and end
    leased: dict[int, bytes] = field(default_factory=dict)  # the key of each lease
    locks: dict[str, Lock] = field(default_factory=dict)
    shares: Shares = field(default_factory=Shares)
    topic: StoredTopic = field(default_factory=StoredTopic)
    tasks: dict[str, StoredTask] = field(default_factory=dict)
    sessions: dict[int, StoredSession] = field(default_factory=dict)
    steps: dict[Place, str] = field(default_factory=dict)  # outcomes
    effects: dict[Place, str | None] = field(default_factory=dict)  # None: nobody knows
    run_locks: dict[str, str] = field(default_factory=dict)  # the task that holds each
    approvals: dict[Place, StoredApproval] = field(default_factory=dict)
    flows: dict[str, StoredFlow] = field(default_factory=dict)
    schedules: MemorySchedules = field(default_factory=MemorySchedules)
    room: ThingSizes = field(default_factory=ThingSizes)
    revisions: itertools.count[int] = field(default_factory=lambda: itertools.count(1))
    last_revision: int = 0

    def connect(self, name: str, **options: object) -> MemoryClient:
        """Return a client for a workload."""
        ttl_ms, end_session = options.get("session_ttl_ms"), options.get("end_session", True)
        session = StoredSession(self.next_revision(), ttl_ms if isinstance(ttl_ms, int) else TTL_MS)
        self.sessions[session.session_id] = session
        return MemoryClient(self, session, ends_session=bool(end_session))

    def next_revision(self) -> int:
        self.last_revision = next(self.revisions)
        return self.last_revision

    # Key-value

    def read(self, key: bytes) -> KeyValue | None:
        return self.pairs.get(key)

    def read_prefix(self, prefix: bytes) -> list[KeyValue]:
        return [pair for key, pair in sorted(self.pairs.items()) if key.startswith(prefix)]

    def write(self, key: bytes, value: bytes) -> int:
        revision = self.next_revision()
        old = self.pairs.get(key)
        created, version = (old.create_revision, old.version + 1) if old else (revision, 1)
        self.pairs[key] = KeyValue(key, value, created, revision, version)
        self.changes.append(WatchEvent("put", revision, key, value))
        return revision

    def changes_from(self, prefix: bytes, revision: int) -> list[WatchEvent]:
        return [
            one for one in self.changes if one.revision >= revision and one.key.startswith(prefix)
        ]

    def lease_end(self, ttl_ms: int, *, renewal: bool) -> float:
        return asyncio.get_running_loop().time() + ttl_ms / 1_000

    def expire_leases(self) -> None:
        for lease_id, (_, end) in list(self.key_leases.items()):
            if end <= asyncio.get_running_loop().time():
                del self.key_leases[lease_id]
                self.pairs.pop(self.leased.pop(lease_id, b""), None)

    def holds(self, compare: Compare) -> bool:
        pair = self.pairs.get(to_bytes(compare.key))
        if compare.relation != "=":
            raise NotImplementedError(compare)
        match compare.target:
            case "value":
                return pair is not None and pair.value == to_bytes(str(compare.operand))
            case "mod":
                return (pair.mod_revision if pair else 0) == compare.operand
            case "create":
                return (pair.create_revision if pair else 0) == compare.operand
            case _:
                raise NotImplementedError(compare)

    # Sessions

    def leave(self, session: StoredSession, *, ended: bool) -> None:
        """Note that the client is gone, with or without ending its session."""
        now = asyncio.get_running_loop().time()
        session.until = now if ended else now + session.ttl_ms / 1_000

    def is_over(self, session_id: int) -> bool:
        until = self.sessions[session_id].until
        return until is not None and until <= asyncio.get_running_loop().time()

    # Locks

    def acquire(self, name: str, ttl_ms: int, session_id: int) -> int:
        """Return the token, or 0 if another session holds the lock."""
        lock = self.locks.setdefault(name, Lock())
        now = asyncio.get_running_loop().time()
        in_time = lock.until is None or now < lock.until
        if lock.token and in_time and not self.is_over(lock.session_id):
            return 0
        lock.token, lock.session_id = self.new_token(), session_id
        lock.until = now + ttl_ms / 1_000 if ttl_ms else None
        return lock.token

    def new_token(self) -> int:
        return self.next_revision()

    def release(self, name: str, token: int) -> None:
        lock = self.locks.setdefault(name, Lock())
        if lock.token != token:
            raise StaleFencingTokenError("not the holder", "STALE_FENCING_TOKEN")
        lock.token = 0

    # Tasks

    def submit(self, payload: bytes, needs: StoredNeeds = NO_NEEDS) -> tuple[StoredTask, bool]:
        for task in self.tasks.values():
            if task.payload == payload:
                return task, True
        task = StoredTask(f"t{self.next_revision()}", payload, needs=needs)
        self.tasks[task.task_id] = task
        return task, False

    def claim(
        self, max_tasks: int, lease_ttl_ms: int, session_id: int = 0
    ) -> builtins.list[StoredTask]:
        now = asyncio.get_running_loop().time()
        for task in self.tasks.values():
            if task.state is TaskState.CLAIMED and (
                task.until <= now or self.is_over(task.session_id)
            ):
                self.lose(task)
        in_use = self.in_use()
        found: builtins.list[StoredTask] = []
        for task in self.tasks.values():
            if len(found) == max_tasks:
                break
            if self.claimable(task) and self.has_room(task, session_id, in_use):
                in_use.update(task.needs.taken_from(session_id))
                found.append(task)
        for task in found:
            task.state, task.token = TaskState.CLAIMED, self.new_token()
            task.until = now + lease_ttl_ms / 1_000
            task.attempt += 1
            task.session_id = session_id
        return found

    def lose(self, task: StoredTask) -> None:
        """Take back a task whose lease is over."""
        task.state, task.token = TaskState.READY, 0

    def in_use(self) -> Counter[Thing]:
        running = [task for task in self.tasks.values() if task.state is TaskState.CLAIMED]
        return total((task.needs, task.session_id) for task in running)

    def has_room(self, task: StoredTask, session_id: int, in_use: Mapping[Thing, int]) -> bool:
        return self.room.has_room(task.needs, session_id, in_use)

    def claimable(self, task: StoredTask) -> bool:
        return task.state is TaskState.READY

    def current(self, task_id: str, token: int) -> StoredTask:
        """Return the task if the token is valid.

        Raise StaleFencingTokenError otherwise, or NotFoundError if the task is unknown, which
        happens in stores that lose tasks.
        """
        task = self.tasks.get(task_id)
        if task is None:
            raise NotFoundError("no such task", "TASK_NOT_FOUND")
        expired = task.until <= asyncio.get_running_loop().time()
        if task.state is not TaskState.CLAIMED or task.token != token or expired:
            raise StaleFencingTokenError("not the holder", "STALE_FENCING_TOKEN")
        return task

    def complete(self, task_id: str, token: int, result: bytes) -> None:
        task = self.current(task_id, token)
        task.state, task.result = TaskState.COMPLETED, result

    def fail(self, task_id: str, token: int, *, retryable: bool) -> None:
        task = self.current(task_id, token)
        task.state = TaskState.READY if retryable else TaskState.DEAD

    # Journals

    def record(self, place: Place, token: int, outcome: str) -> str:
        """Record a step, and return the outcome that counts."""
        self.current(place[0], token)
        return self.steps.setdefault(place, outcome)

    def begin(self, place: Place, token: int) -> bool:
        """Return whether an effect may happen now."""
        self.current(place[0], token)
        if place in self.effects:
            return False
        self.effects[place] = None
        return True

    # Locks and approvals of runs

    def enter(self, name: str, task_id: str, token: int) -> int:
        """Return a new token of the lock, or 0 if another task holds it."""
        self.current(task_id, token)
        return self.new_token() if self.run_locks.setdefault(name, task_id) == task_id else 0

    def exit(self, name: str, task_id: str, token: int) -> None:
        self.current(task_id, token)
        self.run_locks.pop(name, None)

    def decision(self, task_id: str, name: str) -> bool | None:
        """Request an approval, and return its decision if there is one."""
        return self.approvals.setdefault((task_id, name), StoredApproval(task_id, name)).approved

    # Workflows

    def start_flow(self, flow: StoredFlow) -> bool:
        """Return whether the workflow was started before."""
        return self.flows.setdefault(flow.workflow_id, flow) is not flow

    def may_open(self, flow: StoredFlow, node: str) -> bool:
        return flow.join_holds(node)

    def take_signal(self, flow: StoredFlow) -> bool:
        """Give the oldest signal to a node. Return whether there was one."""
        if flow.signals:
            flow.taken.append(flow.signals.pop(next(iter(flow.signals))))
            return True
        return False

    def end_node(self, flow: StoredFlow, node: str, how: str) -> None:
        flow.end(node, how)

    def stop_flow(self, flow: StoredFlow, goal: WorkflowState) -> None:
        """Cancel what is open, undo what is done, and end the workflow."""
        flow.note("STOPPING")
        for node in self.to_cancel(flow):
            flow.ends[node] = "CANCELLED"
            flow.note("CANCELLED", node)
        for node in self.order_of_undo(flow):
            flow.note("COMPENSATED", node)
        flow.finish(goal)

    def to_cancel(self, flow: StoredFlow) -> builtins.list[str]:
        return flow.open_nodes

    def order_of_undo(self, flow: StoredFlow) -> builtins.list[str]:
        return flow.to_undo()[::-1]


class MemoryKv:
    def __init__(self, store: MemoryStore) -> None:
        self._store = store

    async def get(self, key: Key) -> KeyValue | None:
        await asyncio.sleep(LATENCY_S)
        self._store.expire_leases()
        return self._store.read(to_bytes(key))

    async def get_prefix(self, prefix: Key) -> list[KeyValue]:
        await asyncio.sleep(LATENCY_S)
        self._store.expire_leases()
        return self._store.read_prefix(to_bytes(prefix))

    async def put(self, key: Key, value: Key, *, lease: int = 0, fence: Fence | None = None) -> int:
        await asyncio.sleep(LATENCY_S)
        if fence is not None:
            self._store.shares.check_fence(fence.name, fence.fencing_token, self._store.is_over)
        if lease:
            self._store.leased[lease] = to_bytes(key)
        return self._store.write(to_bytes(key), to_bytes(value))

    def watch(self, key: Key, *, prefix: bool, revision: int) -> MemoryWatch:
        return MemoryWatch(self._store, to_bytes(key), revision)

    async def txn(
        self,
        compare: Sequence[Compare] = (),
        success: Sequence[Op] = (),
        failure: Sequence[Op] = (),
    ) -> TxnResult:
        await asyncio.sleep(LATENCY_S)
        succeeded = all(self._store.holds(one) for one in compare)
        for op in success if succeeded else failure:
            if not isinstance(op, Put):
                raise NotImplementedError(op)
            self._store.write(to_bytes(op.key), to_bytes(op.value))
        return TxnResult(succeeded, self._store.last_revision)


class MemoryLocks:
    def __init__(self, store: MemoryStore, session_id: int) -> None:
        self._store, self._session_id = store, session_id
        self._holders = itertools.count()

    async def acquire(self, name: str, *, ttl_ms: int = 0, wait_ms: int = 0) -> LockGrant | None:
        loop = asyncio.get_running_loop()
        deadline = loop.time() + wait_ms / 1_000
        while not (token := self._store.acquire(name, ttl_ms, self._session_id)):
            if loop.time() >= deadline:
                return None
            await asyncio.sleep(LATENCY_S)
        holder = f"{id(self):x}/{next(self._holders)}"
        return LockGrant(name, holder, token, self._session_id, ttl_ms, LostEvent())

    async def release(self, grant: LockGrant) -> None:
        await self.release_by_token(grant.name, grant.fencing_token)

    async def release_by_token(self, name: str, fencing_token: int) -> None:
        await asyncio.sleep(LATENCY_S)
        if name in self._store.locks:
            self._store.release(name, fencing_token)
        else:
            self._store.shares.release(name, fencing_token, self._store.is_over)


class MemoryTasks:
    def __init__(self, store: MemoryStore, session_id: int) -> None:
        self._store, self._session_id = store, session_id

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
    ) -> SubmittedTask:
        await asyncio.sleep(LATENCY_S)
        needs = StoredNeeds(limits or {}, resources or {}, concurrency_key, concurrency_limit)
        task, existed = self._store.submit(payload, needs)
        return SubmittedTask(task.task_id, self._store.last_revision, existed)

    async def approvals(self) -> builtins.list[StoredApproval]:
        await asyncio.sleep(LATENCY_S)
        return [one for one in self._store.approvals.values() if one.approved is None]

    async def decide(self, task_id: str, name: str, *, approve: bool) -> int:
        await asyncio.sleep(LATENCY_S)
        self._store.approvals[task_id, name].approved = approve
        return self._store.next_revision()

    async def claim(
        self,
        queues: Sequence[str],
        *,
        max_tasks: int = 1,
        lease_ttl_ms: int = 15_000,
        wait_ms: int = 0,
    ) -> builtins.list[ClaimedTask]:
        loop = asyncio.get_running_loop()
        deadline = loop.time() + wait_ms / 1_000
        while not (found := self._store.claim(max_tasks, lease_ttl_ms, self._session_id)):
            if loop.time() >= deadline:
                return []
            await asyncio.sleep(LATENCY_S)
        return [
            ClaimedTask(
                task.task_id,
                queues[0],
                "",
                task.payload,
                task.token,
                task.attempt,
                0,
                lease_ttl_ms,
                session_id=task.session_id,
            )
            for task in found
        ]

    async def heartbeat(self, items: Sequence[HeartbeatItem]) -> builtins.list[ItemResult]:
        await asyncio.sleep(LATENCY_S)
        results = []
        for item in items:
            try:
                self._store.current(item.task_id, item.fencing_token)
                results.append(ItemResult())
            except StaleFencingTokenError as error:
                results.append(ItemResult(error))
        return results

    async def complete(self, task: ClaimedTask | TaskHandle, result: bytes = b"") -> ItemResult:
        await asyncio.sleep(LATENCY_S)
        self._store.complete(task.task_id, task.fencing_token, result)
        return ItemResult(state=TaskState.COMPLETED)

    async def fail(
        self, task: ClaimedTask | TaskHandle, error: str, *, retryable: bool = True
    ) -> ItemResult:
        await asyncio.sleep(LATENCY_S)
        self._store.fail(task.task_id, task.fencing_token, retryable=retryable)
        return ItemResult()

    async def list(
        self,
        queue: str = "",
        states: Sequence[TaskState] = (),
        limit: int = 100,
        after: str = "",
    ) -> builtins.list[Task]:
        tasks = self._store.tasks.values()
        return [_shown(task, queue) for task in tasks if not states or task.state in states] + [
            replace(_shown(StoredTask("", b""), queue), spec=spec, submitted_unix_ms=started_ms)
            for spec, started_ms in self._store.schedules.runs
        ]


class MemoryLimits:
    def __init__(self, store: MemoryStore) -> None:
        self._store = store

    async def set(self, name: str, *, slots: int | None = None) -> None:
        await asyncio.sleep(LATENCY_S)
        self._store.room.sizes["limit", name] = slots or 0

    async def get(self, name: str) -> LimitInfo:
        await asyncio.sleep(LATENCY_S)
        slots, in_use = self._store.room.sizes["limit", name], self._store.in_use()
        return LimitInfo(name, slots, in_use["limit", name], None, None, 0, None, "", 0, 0)


class MemoryWorkers:
    def __init__(self, store: MemoryStore, session_id: int) -> None:
        self._store, self._session_id = store, session_id

    async def offer(self, *, resources: Mapping[str, int] | None = None) -> None:
        await asyncio.sleep(LATENCY_S)
        for name, amount in (resources or {}).items():
            self._store.room.sizes["worker", f"{self._session_id}/{name}"] = amount

    async def list(self) -> builtins.list[WorkerInfo]:
        await asyncio.sleep(LATENCY_S)
        in_use = self._store.in_use()
        found: dict[int, dict[str, ResourceInfo]] = {}
        for thing, size in self._store.room.sizes.items():
            if thing[0] == "worker":
                session_id, name = thing[1].split("/")
                offered = found.setdefault(int(session_id), {})
                offered[name] = ResourceInfo(size, in_use[thing])
        return [WorkerInfo(one, "", (), resources=offered) for one, offered in found.items()]


class MemoryClient:
    """One connection with a session that lives as long as the connection."""

    def __init__(self, store: MemoryStore, session: StoredSession, *, ends_session: bool) -> None:
        self._store, self._session, self._ends_session = store, session, ends_session
        self.kv = MemoryKv(store)
        self.leases = MemoryLeases(store)
        self.locks = MemoryLocks(store, session.session_id)
        self.semaphores = self.elections = MemoryShares(
            store.shares, session.session_id, store.is_over, store.new_token
        )
        self.topics = MemoryTopics(store.topic)
        self.tasks = MemoryTasks(store, session.session_id)
        self.limits = MemoryLimits(store)
        self.schedules = store.schedules
        self.workers = MemoryWorkers(store, session.session_id)
        self.workflows = MemoryWorkflows(store)

    async def open_session(self) -> int:
        await asyncio.sleep(LATENCY_S)
        return self._session.session_id

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._store.leave(self._session, ended=self._ends_session)


def _shown(task: StoredTask, queue: str) -> Task:
    return Task(
        task_id=task.task_id,
        spec=TaskSpec(queue, task.payload),
        state=task.state,
        attempt=task.attempt,
        create_revision=0,
        mod_revision=0,
        fencing_token=task.token,
        session_id=0,
        worker="",
        lease_remaining_ms=0,
        checkpoint=b"",
        progress_permille=0,
        result=task.result,
        last_error="",
        ready_in_ms=0,
        submitted_unix_ms=0,
        finished_unix_ms=0,
        lost_leases=0,
    )
