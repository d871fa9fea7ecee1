"""A fake client for worker tests that need what `coord.testing` cannot provide: injected faults,
or handlers in other processes."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections import deque
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from agentnode.base.ports import (
    Charges,
    ClaimedTask,
    CoordError,
    DefiniteError,
    EndingTask,
    HeartbeatItem,
    ItemResult,
    LostTask,
    NewToken,
)
from agentnode.config import WorkerConfig
from agentnode.handler.registry import Registry
from agentnode.runners.in_process import RegistryRunner, Runner
from agentnode.worker.worker import Worker
from coord.client import TaskHandle
from coord.client.tasks.emitted import encode
from coord.client.tasks.slots import Slots
from coord.client.transport.errors import DeadlineError
from coord.client.types import TaskState
from coord.core.base.levels import LOWEST_LEVEL
from coord.pb.workflow_pb2 import Commit
from tests.support.fake_journal import FakeJournal


@dataclass
class FakeTask:
    """What the cluster knows of one task."""

    claim: ClaimedTask
    state: str = "ready"
    results: list[bytes] = field(default_factory=list)
    errors: list[tuple[str, bool, int | None]] = field(default_factory=list)
    reports: list[Charges] = field(default_factory=list)  # the running totals of its leases
    faults: int = 0
    error_classes: list[int | None] = field(default_factory=list)
    released: int = 0
    delays_ms: list[int] = field(default_factory=list)  # of the releases
    reasons: list[str] = field(default_factory=list)
    rejected_by: str = ""  # the fingerprint of the code that has parked it
    checkpoint: bytes = b""
    progress: list[int] = field(default_factory=list)
    heartbeats: int = 0
    output: list[bytes] = field(default_factory=list)
    commit: Commit | None = None


class FakeTasks:
    """`Client.tasks` with faults to order: set `fail_next[method]` to a list of errors."""

    def __init__(self, max_attempts: int) -> None:
        self.known: dict[str, FakeTask] = {}
        self.fail_next: dict[str, list[CoordError]] = {}
        self.calls: list[tuple[str, Any]] = []
        self.session_id = 1
        self.heartbeats_hang = False
        self.completes_wait: asyncio.Event | None = None
        # The reason to refuse every checkpoint with.
        self.refuse_checkpoints: DefiniteError | None = None
        self.checkpoint_bytes: list[int] = []
        self.works: list[FakeWork] = []
        # One task comes although the worker has stopped.
        self.late_after_stop = False
        # No node answers.
        self.unreachable = False
        # A task comes this long after its lease began, ...
        self.claim_age_s = 0.0
        # ... and by then somebody else holds the task.
        self.steal_after_claim = False
        self._ready: deque[str] = deque()
        self.news = asyncio.Event()
        self.journal = FakeJournal(lambda task_id, token: self._refusal(self.known[task_id], token))
        self._token = 0
        self._max_attempts = max_attempts

    def add(self, payload: bytes = b"null", *, queue: str = "q", **fields: Any) -> FakeTask:
        task_id = f"t{len(self.known) + 1}"
        task = FakeTask(
            ClaimedTask(
                task_id=task_id,
                queue=queue,
                type=fields.pop("type", ""),
                payload=payload,
                fencing_token=0,
                attempt=0,
                max_attempts=self._max_attempts,
                lease_ttl_ms=0,
                feature_level=LOWEST_LEVEL,
                submitted_unix_ms=round(time.time() * 1_000),
                **fields,
            )
        )
        self.known[task_id] = task
        self._put(task_id)
        return task

    def _put(self, task_id: str) -> None:
        self._ready.append(task_id)
        self.news.set()

    def hand_out_again(self, task: FakeTask) -> None:
        """What was given back is ready once more; the attempt did not count."""
        task.claim = task.claim._replace(attempt=task.claim.attempt - 1)
        self._put(task.claim.task_id)

    def take_away(self, task: FakeTask) -> None:
        """Somebody else holds it now."""
        self._token += 1
        task.claim = task.claim._replace(fencing_token=self._token)

    def work(self, queues: Sequence[str], **fields: Any) -> FakeWork:
        """`queues` and `worker` make no difference here."""
        self.works.append(FakeWork(self, **fields))
        return self.works[-1]

    def tell_lost(self, task: FakeTask, state: TaskState, reason: str = "") -> None:
        """The stream says that the lease of this task is over."""
        lost = LostTask(task.claim.task_id, task.claim.fencing_token, state, reason)
        for work in self.works:
            work.on_lost(lost)

    def lose_session(self, session_id: int) -> None:
        """A session is over, and every lease under it."""
        for task in self.known.values():
            if task.state == "claimed" and task.claim.session_id == session_id:
                self.tell_lost(task, TaskState.UNKNOWN, "the session has ended")

    async def next_task(self, lease_ttl_ms: int) -> ClaimedTask:
        self.fault("claim")
        while not self._ready:
            self.news.clear()
            await self.news.wait()
        task = self.known[self._ready.popleft()]
        self._token += 1
        claim = task.claim = task.claim._replace(
            handover=self.journal.handover(task.claim),
            fencing_token=self._token,
            attempt=task.claim.attempt + 1,
            lease_ttl_ms=lease_ttl_ms,
            checkpoint=task.checkpoint,
            session_id=self.session_id,
            claimed_at_s=time.monotonic() - self.claim_age_s,
            cluster_time_ms=round(time.monotonic() * 1_000),
            claimed_unix_ms=round(time.time() * 1_000),
        )
        task.state = "claimed"
        if self.steal_after_claim:
            self.take_away(task)
        return claim

    async def heartbeat(
        self, items: Sequence[HeartbeatItem], *, timeout_ms: int | None = None
    ) -> list[ItemResult]:
        self.calls.append(("heartbeat", len(items)))
        self.fault("heartbeat")
        if self.heartbeats_hang:
            assert timeout_ms is not None
            await asyncio.sleep(timeout_ms / 1000)
            raise DeadlineError("no answer in time", "DEADLINE_EXCEEDED", retryable=True)
        self.checkpoint_bytes.append(sum(len(item.checkpoint or b"") for item in items))
        return [self._heartbeat(item) for item in items]

    def _heartbeat(self, item: HeartbeatItem) -> ItemResult:
        task = self.known[item.task_id]
        error = self._refusal(task, item.fencing_token)
        if error is None and item.checkpoint is not None:
            error = self.refuse_checkpoints
        if error is None:
            task.heartbeats += 1
            if item.checkpoint is not None:
                task.checkpoint = item.checkpoint
            if item.progress_permille is not None:
                task.progress.append(item.progress_permille)
        return ItemResult(error=error)

    async def complete(
        self, task: ClaimedTask, result: bytes, *, commit: Commit | None = None
    ) -> None:
        self.calls.append(("complete", task.task_id))
        if self.completes_wait is not None:
            await self.completes_wait.wait()
        known = self._checked("complete", task)
        known.results.append(result)
        known.commit = commit
        known.state = "completed"

    async def fail(
        self,
        task: ClaimedTask,
        error: str,
        *,
        retryable: bool = True,
        retry_after_ms: int | None = None,
        charges: Mapping[str, int] | None = None,
        fault: bool = False,
        error_class: int | None = None,
    ) -> None:
        self.calls.append(("fail", task.task_id))
        known = self._checked("fail", task)
        known.errors.append((error, retryable, retry_after_ms))
        known.faults += fault
        known.error_classes.append(error_class)
        if retryable and known.claim.attempt < self._max_attempts:
            known.state = "ready"
            self._put(task.task_id)
        else:
            known.state = "dead"

    async def release(
        self,
        task: ClaimedTask,
        *,
        delay_ms: int = 0,
        reason: str = "",
        rejected_by: str = "",
        cause: str = "",
    ) -> None:
        self.calls.append(("release", task.task_id))
        known = self._checked("release", task)
        known.released += 1
        known.delays_ms.append(delay_ms)
        known.reasons.append(reason)
        known.rejected_by = rejected_by
        known.state = "parked" if rejected_by else "released"

    def _checked(self, method: str, claim: ClaimedTask) -> FakeTask:
        self.fault(method)
        task = self.known[claim.task_id]
        error = self._refusal(task, claim.fencing_token)
        if error is not None:
            raise error
        return task

    def _refusal(self, task: FakeTask, token: int) -> DefiniteError | None:
        if task.state in {"completed", "dead"}:
            return DefiniteError("the task is at its end", "TASK_FINISHED")
        if task.claim.fencing_token != token or task.state != "claimed":
            return DefiniteError("somebody else holds the task", "STALE_FENCING_TOKEN")
        return None

    def fault(self, method: str) -> None:
        if self.fail_next.get(method):
            raise self.fail_next[method].pop(0)


class FakeWork:
    """`coord.client.Work`: one task at a time, as long as slots are free."""

    def __init__(
        self,
        tasks: FakeTasks,
        *,
        slots: int,
        lease_ttl_ms: int,
        on_lost: Callable[[LostTask], object],
        on_ending: Callable[[EndingTask], object],
        on_trouble: Callable[[CoordError], object],
        on_connected: Callable[[], object],
        on_hold: Callable[[bool], object],
        on_pause: Callable[[TaskHandle, bool], object],
        worker: str = "",
    ) -> None:
        self.on_lost = on_lost
        self.on_ending = on_ending
        self._tasks = tasks
        self._lease_ttl_ms = lease_ttl_ms
        self._slots = Slots(slots)
        self._stated = 0
        self.stopped = asyncio.Event()
        self.on_trouble = on_trouble
        self.on_connected = on_connected
        self.on_hold = on_hold

    async def __aenter__(self) -> FakeWork:
        return self

    async def __aexit__(self, *_: object) -> None:
        self.stopped.set()

    @property
    def in_use(self) -> int:
        return self._slots.in_use

    async def connected(self) -> None:
        if self._tasks.unreachable:
            self.on_trouble(unavailable())
            await asyncio.Event().wait()

    async def stop(self) -> None:
        self.stopped.set()
        self._tasks.news.set()

    def emit(self, task: ClaimedTask, chunk: Any, *, number: int = 0) -> None:
        self._tasks.known[task.task_id].output.append(encode(chunk).data)

    def keep_slot(self, task: ClaimedTask) -> None:
        self._slots.keep((task.task_id, task.fencing_token))

    def free_slot(self, task: ClaimedTask) -> None:
        self._slots.leave((task.task_id, task.fencing_token))
        self._tasks.news.set()

    def __aiter__(self) -> FakeWork:
        return self

    async def __anext__(self) -> ClaimedTask:
        """What was on its way when the worker stopped still comes."""
        while True:
            self._stated += self._slots.state()
            if self._stated:
                break
            if self.stopped.is_set():
                raise StopAsyncIteration
            self._tasks.news.clear()
            await self._tasks.news.wait()
        self._tasks.calls.append(("slots", self._stated))
        coming = asyncio.ensure_future(self._tasks.next_task(self._lease_ttl_ms))
        stopped = asyncio.ensure_future(self.stopped.wait())
        try:
            await asyncio.wait({coming, stopped}, return_when=asyncio.FIRST_COMPLETED)
            if not coming.done():
                if not self._tasks.late_after_stop:
                    raise StopAsyncIteration
                self._tasks.late_after_stop = False
            claim = await coming
        finally:
            coming.cancel()
            stopped.cancel()
        self._stated -= 1
        self._slots.fill((claim.task_id, claim.fencing_token))
        return claim

    async def heartbeat(
        self, items: Sequence[HeartbeatItem], *, timeout_ms: int | None = None
    ) -> list[ItemResult]:
        return await self._tasks.heartbeat(items, timeout_ms=timeout_ms)

    async def complete(self, task: ClaimedTask, result: bytes, **fields: Any) -> None:
        with self._settling(task):
            await self._tasks.complete(task, result, **fields)

    async def fail(self, task: ClaimedTask, error: str, **fields: Any) -> None:
        with self._settling(task):
            await self._tasks.fail(task, error, **fields)

    async def release(self, task: ClaimedTask, **fields: Any) -> None:
        with self._settling(task):
            await self._tasks.release(task, **fields)

    @contextlib.contextmanager
    def _settling(self, task: ClaimedTask) -> Iterator[None]:
        leaving = self._slots.settle([(task.task_id, task.fencing_token)])
        self._tasks.news.set()
        try:
            yield
        finally:
            self._slots.settled(leaving)
            self._tasks.news.set()


@dataclass(frozen=True)
class FakeKeyValue:
    value: bytes


class FakeKv:
    """`Client.kv`, as far as the ledger uses it."""

    def __init__(self) -> None:
        self.entries: dict[str, FakeKeyValue] = {}

    async def get(self, key: str) -> FakeKeyValue | None:
        await asyncio.sleep(0)
        return self.entries.get(key)

    async def delete(self, key: str) -> None:
        await asyncio.sleep(0)
        self.entries.pop(key, None)


class FakeLimits:
    """`Client.limits`, as far as every worker uses it. Tests of limits use `coord.testing`."""

    take = None

    def __init__(self, tasks: FakeTasks) -> None:
        self._tasks = tasks

    async def charge(self, task: ClaimedTask, charges: Charges) -> list[str]:
        self._tasks.known[task.task_id].reports.append(charges)
        return []

    async def give_back(self, task: ClaimedTask, name: str, **fields: Any) -> None:
        self._tasks.calls.append(("give_back", task.task_id))


class FakeAuth:
    """Gives out tokens for tasks; `asked` has the task and the roles of each."""

    def __init__(self) -> None:
        self.asked: list[tuple[str, tuple[str, ...]]] = []

    async def create_task_token(self, task: ClaimedTask, *, roles: Sequence[str]) -> NewToken:
        self.asked.append((task.task_id, tuple(roles)))
        return NewToken(f"coord.f.{len(self.asked)}")


class FakeWorkers:
    """`Client.workers`, as far as a worker uses it."""

    def __init__(self) -> None:
        self.offers: list[dict[str, Any]] = []
        self.fail_next: list[CoordError] = []

    async def offer(self, **offer: Any) -> None:
        await asyncio.sleep(0)
        if self.fail_next:
            raise self.fail_next.pop(0)
        self.offers.append(offer)


class FakeFlows:
    """`Client.workflows`, as far as a worker reads results there. `results` are those of nodes, a
    few at a time."""

    def __init__(self) -> None:
        self.nodes: dict[str, list[bytes | None]] = {}
        self.reads: list[int] = []

    async def results(
        self, workflow_id: str, node: str, *, first: int, limit: int, task: ClaimedTask
    ) -> list[bytes | None]:
        self.reads.append(first)
        return self.nodes[node][first : first + 2]


class FakeClient:
    def __init__(self, max_attempts: int = 3) -> None:
        self.workflows = FakeFlows()
        self.tasks = FakeTasks(max_attempts)
        self.workers = FakeWorkers()
        self.kv = FakeKv()
        self.limits = FakeLimits(self.tasks)
        self.auth = FakeAuth()
        self.stuck: list[list[str]] = []

    @property
    def journal(self) -> FakeJournal:
        return self.tasks.journal

    def report_stuck(self, task_ids: Sequence[str]) -> None:
        self.stuck.append(list(task_ids))


def unavailable() -> CoordError:
    return CoordError("no node answers", "NO_LEADER", retryable=True)


def config(**changes: Any) -> WorkerConfig:
    """Quick settings for tests. The lease is so long that no slow machine loses it."""
    fields: dict[str, Any] = {
        "queues": ("q",),
        "slots": 2,
        "lease_ttl_ms": 60_000,
        "drain_timeout_ms": 5_000,
        "cancel_grace_ms": 300,
        "checkpoint_delay_ms": 20,
    }
    return WorkerConfig(**{**fields, **changes})


@contextlib.asynccontextmanager
async def running_worker(
    client: FakeClient, runner: Registry | Runner, **changes: Any
) -> AsyncIterator[Worker]:
    """A worker that serves during the block and drains after it."""
    actual = RegistryRunner(runner) if isinstance(runner, Registry) else runner
    worker = Worker(client, actual, config(**changes))
    task = asyncio.create_task(worker.run())
    try:
        yield worker
        worker.stop()
        await asyncio.wait_for(task, 15)
    finally:
        worker.stop()
        worker.stop()
        await asyncio.wait({task}, timeout=10)
