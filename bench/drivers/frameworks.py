"""The drivers for task frameworks, from the view of their users: submit no-op tasks and wait for
all results."""

from __future__ import annotations

import asyncio
import importlib
import time
from collections import deque
from typing import Any

from bench.drivers.agent_runs import checked_runs
from bench.drivers.base import CHAIN_STEPS, CHAINS, Driver, in_flight, payload
from bench.errors import BenchError
from bench.harness.job import Job
from bench.harness.load import Operation

SUBMITTERS = 64
POLL_S = 0.01
LONGEST_S = 120


class CeleryDriver(Driver):
    """The driver for Celery, whose API is blocking.

    One thread publishes all tasks over one persistent connection and then waits. More threads do
    not help, because Celery's result consumer does not support them.
    """

    _app: Any

    async def open(self, job: Job) -> None:
        module = importlib.import_module("bench.apps.celery_app")
        self._app = module.make_app(job.connect["url"])

    async def close(self) -> None:
        await asyncio.to_thread(self._app.close)

    def op_end_to_end(self, job: Job) -> Operation:
        data = payload(job).decode("latin-1")
        noop = self._app.tasks["noop"]
        results = importlib.import_module("celery.result")

        def work() -> int:
            with self._app.producer_or_acquire() as producer:
                sent = [noop.apply_async((data,), producer=producer) for _ in range(job.batch)]
            results.ResultSet(sent, app=self._app).join_native(timeout=LONGEST_S)
            return len(sent)

        async def end_to_end(_: int) -> int:
            return await asyncio.to_thread(work)

        return end_to_end

    def op_awaited(self, job: Job) -> Operation:
        data = payload(job).decode("latin-1")
        return self._in_flight(job, self._app.tasks["noop"].s(data), 1)

    def op_chain(self, job: Job) -> Operation:
        data = payload(job).decode("latin-1")
        noop = self._app.tasks["noop"]
        canvas = importlib.import_module("celery").chain(
            noop.s(data), *[noop.s()] * (CHAIN_STEPS - 1)
        )
        return self._in_flight(job, canvas, CHAIN_STEPS)

    def _in_flight(self, job: Job, canvas: Any, tasks: int) -> Operation:
        """Run a canvas of so many tasks again and again, and wait for the oldest of those in
        flight."""

        def work() -> int:
            running: deque[Any] = deque()
            done = 0
            for _ in range(0, job.batch, tasks):
                running.append(canvas.apply_async())
                if len(running) == CHAINS:
                    running.popleft().get(timeout=LONGEST_S)
                done += tasks
            for one in running:
                one.get(timeout=LONGEST_S)
            return done

        async def run(_: int) -> int:
            return await asyncio.to_thread(work)

        return run


class DbosDriver(Driver):
    """The driver for DBOS, which runs workflows in the process that starts them."""

    _workflows: Any

    async def open(self, job: Job) -> None:
        module = importlib.import_module("bench.apps.dbos_app")
        self._workflows = await asyncio.to_thread(module.launch, job.connect["url"])

    async def close(self) -> None:
        dbos = importlib.import_module("dbos")
        await asyncio.to_thread(dbos.DBOS.destroy)

    def op_chain(self, job: Job) -> Operation:
        data = payload(job).decode("latin-1")

        async def chain(_: int) -> int:
            return await in_flight(job, lambda: self._workflows.chain(data), CHAIN_STEPS)

        return chain

    def op_agent_run(self, job: Job) -> Operation:
        run = self._workflows.agent_run
        return checked_runs(job, lambda name, size: run(name, size, job.model_call_s))


class ProcrastinateDriver(Driver):
    """The driver for Procrastinate.

    64 callers defer one job with each call over its connection pool. The library has no call that
    waits for a job, so the driver polls the table for the number of finished jobs.
    """

    _app: Any
    _opened: Any

    async def open(self, job: Job) -> None:
        module = importlib.import_module("bench.apps.procrastinate_app")
        self._app = module.make_app(job.connect["conninfo"])
        self._opened = self._app.open_async()
        await self._opened.__aenter__()

    async def close(self) -> None:
        await self._opened.__aexit__(None, None, None)

    def op_end_to_end(self, job: Job) -> Operation:
        data = payload(job).decode("latin-1")
        noop = self._app.tasks["noop"]
        defer = noop.configure(queue=job.connect["queue"]).defer_async

        async def end_to_end(_: int) -> int:
            numbers = iter(range(job.batch))
            ids: list[int] = []

            async def submitter() -> None:
                for _ in numbers:
                    job_id: int = await defer(data=data)
                    ids.append(job_id)

            await asyncio.gather(*(submitter() for _ in range(min(SUBMITTERS, job.batch))))
            await self._wait(ids)
            return len(ids)

        return end_to_end

    async def _wait(self, ids: list[int]) -> None:
        deadline = time.monotonic() + LONGEST_S
        query = (
            "SELECT count(*) AS n FROM procrastinate_jobs"
            " WHERE id >= %(first)s AND id <= %(last)s AND status = 'succeeded'"
        )
        while True:
            row = await self._app.connector.execute_query_one_async(
                query, first=min(ids), last=max(ids)
            )
            if row["n"] >= len(ids):
                return
            if time.monotonic() > deadline:
                raise BenchError(f"{row['n']} of {len(ids)} jobs ended within {LONGEST_S} s")
            await asyncio.sleep(POLL_S)


class DaskDriver(Driver):
    """The driver for Dask: `Client.map` over no-op calls and `gather`. Results exist only in
    memory."""

    _client: Any

    async def open(self, job: Job) -> None:
        distributed = importlib.import_module("distributed")
        self._client = await distributed.Client(job.connect["address"], asynchronous=True)

    async def close(self) -> None:
        await self._client.close()

    def op_end_to_end(self, job: Job) -> Operation:
        data = payload(job)
        noop = importlib.import_module("bench.apps.dask_app").noop

        async def end_to_end(_: int) -> int:
            futures = self._client.map(noop, [data] * job.batch, pure=False)
            return len(await self._client.gather(futures))

        return end_to_end
