"""The driver for agent runs on this store, through the SDK."""

from __future__ import annotations

import asyncio
import itertools
from contextlib import AsyncExitStack

from bench.apps.coord_agent import agent, agent_run, listen, shaped_run
from bench.drivers.agent_runs import checked_runs
from bench.drivers.base import Driver
from bench.drivers.shapes import shaped_runs
from bench.harness.job import Job
from bench.harness.load import Operation, now
from coord.client import Client, TaskState

SUSPENDED_WITHIN_S = 60.0
SHORTEST_RETENTION_MS = 5_000  # long enough to fetch the result


class _Reports(asyncio.DatagramProtocol):
    def __init__(self) -> None:
        self.arrived = asyncio.Event()

    def datagram_received(self, data: bytes, addr: object) -> None:
        self.arrived.set()


class CoordSdkDriver(Driver):
    """Submits tasks as an application does."""

    def __init__(self) -> None:
        self._stack = AsyncExitStack()

    async def open(self, job: Job) -> None:
        await self._stack.enter_async_context(agent.connect(job.connect["endpoints"]))
        if job.operation == "wake":
            await self._suspend_listeners(job)

    async def _suspend_listeners(self, job: Job) -> None:
        self._client = await self._stack.enter_async_context(Client(job.connect["endpoints"]))
        self._transport, self._reports = await asyncio.get_running_loop().create_datagram_endpoint(
            _Reports, local_addr=("127.0.0.1", 0)
        )
        self._stack.callback(self._transport.close)
        handles = [await listen.submit(f"{job.name}/{number}") for number in range(job.count)]
        async with asyncio.timeout(SUSPENDED_WITHIN_S):
            while handles:
                if (await self._client.tasks.get(handles[-1].task_id)).state is TaskState.SUSPENDED:
                    handles.pop()
                else:
                    await asyncio.sleep(0.05)

    async def close(self) -> None:
        await self._stack.aclose()

    def op_agent_run(self, job: Job) -> Operation:
        task = agent_run
        if "retention_ms" in job.connect:
            task = task.options(retention_ms=int(job.connect["retention_ms"]))

        async def run(name: str, size: int) -> str:
            handle = await task.submit(name, size, call_s=job.model_call_s)
            return await handle.result()

        return checked_runs(job, run)

    def op_shaped_run(self, job: Job) -> Operation:
        async def run(name: str, port: int) -> int:
            return await (await shaped_run.submit(name, job.shape, job.batch, port)).result()

        async def send(task_id: str, text: str) -> None:
            await shaped_run.handle(task_id).signal("message", text)

        return shaped_runs(job, run, send)

    def op_expiring_run(self, job: Job) -> Operation:
        """Perform one of `count` runs. After the last one, they expire at `rate` a second."""
        began, numbers = now(), itertools.count(1)

        async def run(name: str, size: int) -> str:
            number = next(numbers)
            seconds_each = (now() - began) / number
            retention_s = (job.count - number + 1) * (seconds_each + 1 / job.rate)
            retention_ms = max(round(retention_s * 1000), SHORTEST_RETENTION_MS)
            handle = await agent_run.options(retention_ms=retention_ms).submit(name, size)
            return await handle.result()

        return checked_runs(job, run)

    def op_wake(self, job: Job) -> Operation:
        """Send a message to each of `count` suspended agents, and wait until its handler has it."""
        numbers, arrived = itertools.count(), self._reports.arrived
        port = self._transport.get_extra_info("sockname")[1]

        async def wake(_: int) -> int:
            arrived.clear()
            await self._client.mailboxes.send(f"{job.name}/{next(numbers)}", port)
            await arrived.wait()
            return 1

        return wake

    def op_suspend(self, job: Job) -> Operation:
        """Submit a run that waits for a signal after its last step."""
        numbers = itertools.count()

        async def suspend(_: int) -> int:
            await agent_run.submit(f"{job.name}-{next(numbers)}", job.payload_bytes, suspend=True)
            return 1

        return suspend
