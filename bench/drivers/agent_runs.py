"""Agent runs from the caller's side, and the drivers of the systems that only take part in them."""

from __future__ import annotations

import importlib
import itertools
from collections.abc import Awaitable, Callable
from typing import Any

from bench.apps.agent_work import QUEUE, STEPS, reply
from bench.drivers.base import Driver
from bench.drivers.shapes import shaped_runs
from bench.errors import BenchError
from bench.harness.job import Job
from bench.harness.load import Operation


def checked_runs(job: Job, run: Callable[[str, int], Awaitable[str]]) -> Operation:
    """Return the operation that performs one run with a new name, and verifies its result."""
    numbers = itertools.count()
    reply("", 0, 0)  # builds the corpus before the timing starts

    async def agent_run(_: int) -> int:
        name = f"{job.name}-{next(numbers)}"
        if await run(name, job.payload_bytes) != reply(name, STEPS - 1, job.payload_bytes):
            raise BenchError(f"run {name} returned the wrong text")
        return 1

    return agent_run


class RestateDriver(Driver):
    """Calls Restate's HTTP ingress, spread over its nodes. aiohttp costs less CPU time than the
    SDK's own client."""

    _session: Any

    async def open(self, job: Job) -> None:
        aiohttp = importlib.import_module("aiohttp")
        unlimited = aiohttp.TCPConnector(limit=0)
        self._session = aiohttp.ClientSession(connector=unlimited, raise_for_status=True)

    async def close(self) -> None:
        await self._session.close()

    def op_agent_run(self, job: Job) -> Operation:
        nodes = itertools.cycle(job.connect["ingress"].split(","))

        async def run(name: str, size: int) -> str:
            url = f"{next(nodes)}/Agent/agent_run"
            request = {"run": name, "size": size, "call_s": job.model_call_s}
            async with self._session.post(url, json=request) as response:
                text: str = await response.json()
                return text

        return checked_runs(job, run)

    def op_shaped_run(self, job: Job) -> Operation:
        node = job.connect["ingress"].split(",")[0]

        async def run(name: str, port: int) -> int:
            request = {"run": name, "shape": job.shape, "rounds": job.batch, "port": port}
            async with self._session.post(f"{node}/Agent/shaped_run", json=request) as response:
                return int(await response.json())

        async def send(awakeable: str, text: str) -> None:
            url = f"{node}/restate/awakeables/{awakeable}/resolve"
            async with self._session.post(url, json=text) as response:
                await response.read()

        return shaped_runs(job, run, send)


class TemporalDriver(Driver):
    """Executes one workflow for each run."""

    _client: Any

    async def open(self, job: Job) -> None:
        client = importlib.import_module("temporalio.client").Client
        self._client = await client.connect(job.connect["address"])

    async def close(self) -> None:
        """Do nothing: Temporal's client cannot be closed."""

    def op_agent_run(self, job: Job) -> Operation:
        async def run(name: str, size: int) -> str:
            text: str = await self._client.execute_workflow(
                "AgentRun", args=[name, size, job.model_call_s], id=name, task_queue=QUEUE
            )
            return text

        return checked_runs(job, run)
