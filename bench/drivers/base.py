"""The interface of all drivers."""

from __future__ import annotations

import asyncio
import random
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable

from bench.errors import BenchError
from bench.harness.job import Job
from bench.harness.load import Operation

CHAIN_STEPS = 3
CHAINS = 64
_AFTER_ERROR_S = 0.01


class Driver(ABC):
    """One client of one system.

    Operations, by name, are methods `op_<name>` that return the function that a caller repeats:

    - `cycle`: submit, claim and complete `batch` tasks.
    - `fill`: submit `batch` tasks.
    - `message`: publish one message, fetch one from a subscription, and acknowledge it.
    - `put`, `get`, `txn`: use one key.
    - `try_put`: like `put`, but a failed write counts as no work instead of ending the job.
    - `lock`: acquire and release one lock without contention.
    - `lease`: grant and revoke one lease on keys.
    - `end_to_end`: hand `batch` tasks to the framework and wait for all results.
    - `awaited`: hand over `batch` tasks, of which `CHAINS` are in flight. Each is waited for by
      itself.
    - `chain`: do the same with workflows of `CHAIN_STEPS` tasks, one after the other.
    - `agent_run`: run an agent whose steps each return `payload_bytes` of text, and wait for it.
    - `shaped_run`: run an agent with `batch` rounds of one `shape`, and wait for it.
    - `ask`: start a workflow that waits for an approval.
    - `map`: run a workflow with a task for each of `batch` items, and wait for it.
    """

    @abstractmethod
    async def open(self, job: Job) -> None:
        """Connect, and create everything that the job needs before the timing starts."""

    @abstractmethod
    async def close(self) -> None: ...

    def operation(self, job: Job) -> Operation:
        make: Callable[[Job], Operation] | None = getattr(self, f"op_{job.operation}", None)
        if make is None:
            raise BenchError(f"{job.driver} has no operation {job.operation!r}")
        return make(job)


async def in_flight(job: Job, run: Callable[[], Awaitable[object]], tasks: int) -> int:
    """Call `run`, which runs so many tasks, until there were `batch`; return their number."""
    numbers = iter(range(0, job.batch, tasks))

    async def caller() -> int:
        done = 0
        for _ in numbers:
            await run()
            done += tasks
        return done

    return sum(await asyncio.gather(*(caller() for _ in range(CHAINS))))


def tolerating(error: type[Exception], operation: Operation) -> Operation:
    """Return an operation that completes no units if it fails with this error."""

    async def attempt(caller: int) -> int:
        try:
            return await operation(caller)
        except error:
            await asyncio.sleep(_AFTER_ERROR_S)
            return 0

    return attempt


def payload(job: Job) -> bytes:
    """Return random bytes that are always the same for a job. PostgreSQL would compress other
    data."""
    return random.Random(job.seed).randbytes(job.payload_bytes)
