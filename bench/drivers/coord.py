"""The driver for this store, with its own client."""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Callable, Iterator, Sequence

from bench.drivers.base import CHAIN_STEPS, Driver, in_flight, payload, tolerating
from bench.errors import BenchError
from bench.harness.job import Job
from bench.harness.load import Operation
from coord.client import (
    ClaimedTask,
    Client,
    Compare,
    CoordError,
    Delivery,
    ItemResult,
    Put,
    TaskOptions,
    TaskSpec,
    TaskState,
)
from coord.workflow.builder import WorkflowBuilder
from coord.workflow.bundle import Bundle

CLAIM_WAIT_MS = 5_000
E2E_CALLERS = 64
SLOTS = 1_000_000
LEASE_MS = 600_000
STEPS = 5_000  # of one task; a journal has a bound
WINDOW = 1_000  # of a map
SUBSCRIPTION = "bench"


class CoordDriver(Driver):
    """One client. It sends concurrent calls together, as for any user."""

    _client: Client

    async def open(self, job: Job) -> None:
        self._client = Client(
            job.connect["endpoints"],
            name=f"bench {job.name}",
            timeout_ms=30_000,
            credentials=job.connect.get("credentials"),
        )
        self._others: list[Client] = []
        await self._client.open_session()
        if job.operation == "limited_cycle":
            await self._client.limits.set(job.name, slots=SLOTS)
        elif job.operation.startswith("message"):
            await self._client.topics.create(job.name, drop_acknowledged=True)
            await self._client.topics.subscribe(job.name, SUBSCRIPTION)

    async def close(self) -> None:
        for client in (self._client, *self._others):
            await client.close()

    def op_cycle(self, job: Job) -> Operation:
        return self._cycle_of_one(job) if job.batch == 1 else self._cycle_of_many(job)

    def op_limited_cycle(self, job: Job) -> Operation:
        """The cycle with tasks that name a limit, and the concurrency key of their caller. There is
        room for all of them."""

        def options(caller: int) -> TaskOptions:
            return {"limits": {job.name: 1}, "concurrency_key": f"caller{caller}"}

        return self._cycle_of_one(job, options)

    def _cycle_of_one(
        self, job: Job, options: Callable[[int], TaskOptions] = lambda _: {}
    ) -> Operation:
        tasks, data = self._client.tasks, payload(job)
        queue = job.name

        async def cycle(caller: int) -> int:
            await tasks.submit(queue, data, **options(caller))
            claimed: Sequence[ClaimedTask] = ()
            while not claimed:
                claimed = await tasks.claim([queue], wait_ms=CLAIM_WAIT_MS)
            await tasks.complete(claimed[0], data)
            return 1

        return cycle

    def _cycle_of_many(self, job: Job) -> Operation:
        tasks, data = self._client.tasks, payload(job)
        queue = job.name
        specs = [TaskSpec(queue, data)] * job.batch

        async def cycle(_: int) -> int:
            await tasks.submit_many(specs)
            left = job.batch
            while left:
                claimed = await tasks.claim([queue], max_tasks=left, wait_ms=CLAIM_WAIT_MS)
                if claimed:
                    check(await tasks.complete_many([(task, data) for task in claimed]))
                left -= len(claimed)
            return job.batch

        return cycle

    def op_message(self, job: Job) -> Operation:
        topics, data = self._client.topics, payload(job)

        async def message(_: int) -> int:
            await topics.publish(job.name, data)
            await topics.ack(await topics.fetch(job.name, SUBSCRIPTION, wait_ms=None))
            return 1

        return message

    def op_message_combined(self, job: Job) -> Operation:
        """Acknowledge each message with the caller's next fetch."""
        topics, data = self._client.topics, payload(job)
        held: dict[int, list[Delivery]] = {}

        async def message(caller: int) -> int:
            await topics.publish(job.name, data)
            done = held.get(caller, ())
            held[caller] = await topics.fetch(job.name, SUBSCRIPTION, wait_ms=None, ack=done)
            return 1

        return message

    def op_mailbox(self, job: Job) -> Operation:
        """Send a message to each of `batch` mailboxes in turn, and receive it."""
        mailboxes, data, numbers = self._client.mailboxes, payload(job), itertools.count()

        async def mailbox(_: int) -> int:
            name = f"{job.name}/{next(numbers) % job.batch:08}"
            await mailboxes.send(name, data)
            await mailboxes.receive(name)
            return 1

        return mailbox

    def op_fill(self, job: Job) -> Operation:
        specs = [TaskSpec(job.name, payload(job))] * job.batch

        async def fill(_: int) -> int:
            await self._client.tasks.submit_many(specs)
            return job.batch

        return fill

    def op_put(self, job: Job) -> Operation:
        kv, data = self._client.kv, payload(job)

        async def put(caller: int) -> int:
            await kv.put(f"{job.name}/{caller % 1000}", data)
            return 1

        return put

    def op_lease(self, job: Job) -> Operation:
        leases = self._client.leases

        async def lease(_: int) -> int:
            await leases.revoke((await leases.grant(60_000)).id)
            return 1

        return lease

    def op_try_put(self, job: Job) -> Operation:
        return tolerating(CoordError, self.op_put(job))

    def op_steady_put(self, job: Job) -> Operation:
        """Write from a separate client for each caller. Each client finds a new leader by
        itself."""
        data = payload(job)
        clients: dict[int, Client] = {}

        async def put(caller: int) -> int:
            if caller not in clients:
                clients[caller] = Client(job.connect["endpoints"], timeout_ms=30_000)
                self._others.append(clients[caller])
            await clients[caller].kv.put(f"{job.name}/{caller}", data)
            return 1

        return put

    def op_get(self, job: Job) -> Operation:
        kv, data = self._client.kv, payload(job)
        written: dict[str, asyncio.Future[int]] = {}

        async def get(caller: int) -> int:
            key = f"{job.name}/{caller % 1000}"
            if key not in written:
                written[key] = asyncio.ensure_future(kv.put(key, data))
                await written[key]
            if await kv.get(key) is None:
                raise BenchError(f"{key} is gone")
            return 1

        return get

    def op_txn(self, job: Job) -> Operation:
        kv, data = self._client.kv, payload(job)
        versions: dict[str, int] = {}

        async def txn(caller: int) -> int:
            key = f"{job.name}/{caller}"
            version = versions.get(key, 0)
            done = await kv.txn([Compare.version(key, "=", version)], [Put(key, data)])
            if not done.succeeded:
                raise BenchError(f"{key} was changed by somebody else")
            versions[key] = version + 1
            return 1

        return txn

    def op_lock(self, job: Job) -> Operation:
        locks = self._client.locks

        async def lock(caller: int) -> int:
            grant = await locks.acquire(f"{job.name}/{caller}")
            if grant is None:
                raise BenchError("somebody else has the lock")
            await locks.release(grant)
            return 1

        return lock

    def op_take(self, job: Job) -> Operation:
        """Submit tasks and keep their leases."""
        tasks, data = self._client.tasks, payload(job)
        specs = [TaskSpec(job.name, data)] * job.batch

        async def take(_: int) -> int:
            await tasks.submit_many(specs)
            left = job.batch
            while left:
                left -= len(
                    await tasks.claim(
                        [job.name], max_tasks=left, wait_ms=CLAIM_WAIT_MS, lease_ttl_ms=LEASE_MS
                    )
                )
            return job.batch

        return take

    def op_step(self, job: Job) -> Operation:
        """Record steps, each caller those of its own task."""
        tasks, journal, data = self._client.tasks, self._client.journal, payload(job)
        held: dict[int, tuple[ClaimedTask, Iterator[int]]] = {}

        async def step(caller: int) -> int:
            task, numbers = held.get(caller, (None, iter(())))
            number = next(numbers, None)
            if task is None or number is None:
                if task is not None:
                    await tasks.complete(task)
                await tasks.submit(job.name, data)
                (task,) = await tasks.claim(
                    [job.name], wait_ms=CLAIM_WAIT_MS, lease_ttl_ms=LEASE_MS
                )
                held[caller], number = (task, iter(range(1, STEPS))), 0
            if await journal.record(task, f"step:{number}", data) is not None:
                raise BenchError("a step was recorded before it was made")
            return 1

        return step

    def op_hold(self, job: Job) -> Operation:
        """Acquire locks and keep them, a new one for each call."""
        locks, taken = self._client.locks, iter(range(10**9))

        async def hold(_: int) -> int:
            if await locks.acquire(f"{job.name}/{next(taken):08}") is None:
                raise BenchError("somebody else has the lock")
            return 1

        return hold

    def op_end_to_end(self, job: Job) -> Operation:
        """Submit tasks from 64 callers, one task for each call, as a program that produces tasks
        would."""
        tasks, data = self._client.tasks, payload(job)
        queue = job.connect["queue"]

        async def end_to_end(_: int) -> int:
            ids: list[str] = []
            numbers = iter(range(job.batch))

            async def submitter() -> None:
                for _ in numbers:
                    task = await tasks.submit(queue, data, type="noop")
                    ids.append(task.task_id)

            await asyncio.gather(*(submitter() for _ in range(min(E2E_CALLERS, job.batch))))
            done = await tasks.wait(ids, omit_payload=True, timeout_ms=120_000)
            if not all(task.finished for task in done):
                raise BenchError("some tasks did not end within 120 s")
            return len(done)

        return end_to_end

    def op_awaited(self, job: Job) -> Operation:
        tasks, data = self._client.tasks, payload(job)
        queue = job.connect["queue"]

        async def run() -> None:
            submitted = await tasks.submit(queue, data, type="noop")
            (found,) = await tasks.wait([submitted.task_id], timeout_ms=120_000)
            if found.state is not TaskState.COMPLETED:
                raise BenchError("a task did not end within 120 s")

        async def awaited(_: int) -> int:
            return await in_flight(job, run, 1)

        return awaited

    def op_chain(self, job: Job) -> Operation:
        definition, data = _chain(job.connect["queue"]), payload(job)

        async def chain(_: int) -> int:
            return await in_flight(job, lambda: self._run(definition, data), CHAIN_STEPS)

        return chain

    def op_map(self, job: Job) -> Operation:
        definition = _map(job.connect["queue"])

        async def run(_: int) -> int:
            await self._run(definition, b"%d" % job.batch)
            return job.batch

        return run

    def op_ask(self, job: Job) -> Operation:
        definition, data = _approval(), payload(job)

        async def ask(_: int) -> int:
            await self._client.workflows.start(definition, data)
            return 1

        return ask

    async def _run(self, definition: Bundle, given: bytes) -> None:
        workflows = self._client.workflows
        started = await workflows.start(definition, given)
        found = await workflows.wait(started.workflow_id)
        if found.error:
            raise BenchError(f"a workflow has failed: {found.error}")


def _chain(queue: str) -> Bundle:
    flow = WorkflowBuilder("chain")
    step = flow.task("step0", queue=queue, type="noop")
    for number in range(1, CHAIN_STEPS):
        step = flow.task(f"step{number}", queue=queue, type="noop").after(step)
    return flow.build()


def _map(queue: str) -> Bundle:
    flow = WorkflowBuilder("map")
    plan = flow.task("plan", queue=queue, type="plan")
    flow.task("work", queue=queue, type="noop").map(plan.items, window=WINDOW)
    return flow.build()


def _approval() -> Bundle:
    flow = WorkflowBuilder("approval")
    flow.approve("ok", roles=["editor"])
    return flow.build()


def check(results: Sequence[ItemResult]) -> None:
    for result in results:
        if result.error is not None:
            raise result.error
