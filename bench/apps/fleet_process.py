"""A process that hosts workers or submits runs. Each line of standard input names a method of
`Process` and its arguments, and is answered with one line."""

from __future__ import annotations

import asyncio
import gc
import json
import os
import resource
import sys
import time
from typing import Any

import uvloop

from agentnode import Agent, Context, RegistryRunner, Worker, WorkerConfig
from agentnode.base.logs import configure
from bench.errors import BenchError
from coord.client import Client, CoordError

QUEUE = "fleet"
STEPS = 10
START_GAP_S = 0.01
MAX_SUBMITTING = 1_000  # one batch; more would spend their timeout in the client's queue
GIVE_UP_S = 120.0
FIRST_ATTEMPT = "x" * 100

agent = Agent()


async def think(ctx: Context, seconds: float) -> str:
    await asyncio.sleep(seconds)
    return FIRST_ATTEMPT if ctx.handover is None else "resumed"  # only a step may read it


@agent.task(queue=QUEUE)
async def fleet_run(ctx: Context, step_s: float, steps: int) -> bool:
    """Return whether an attempt was lost before the last step."""
    outcomes = [await ctx.step(think, ctx, step_s) for _ in range(steps)]
    return outcomes[-1] != FIRST_ATTEMPT


class Process:
    """The commands of the process."""

    def __init__(self, endpoints: str) -> None:
        self._endpoints = endpoints
        self._workers: dict[Worker, asyncio.Task[None]] = {}
        self._completed = self._lost = 0
        self._error: CoordError | None = None
        self._submitting = asyncio.Semaphore(MAX_SUBMITTING)

    async def host(self, workers: int, slots: int) -> None:
        """Start workers, each with its own client. Wait until all have connected or exited."""
        runner = RegistryRunner(agent.registry)
        for number in range(workers):
            config = WorkerConfig((QUEUE,), slots, f"{os.getpid()}-{number}")
            client = Client(self._endpoints, kind="worker", queues=[QUEUE], slots=slots)
            worker = Worker(client, runner, config)
            self._workers[worker] = asyncio.create_task(worker.run())
            await asyncio.sleep(START_GAP_S)
        for worker, running in self._workers.items():
            while not (worker.is_connected or running.done()):  # noqa: ASYNC110 - has no event
                await asyncio.sleep(0.1)

    async def exited(self) -> int:
        return sum(running.done() for running in self._workers.values())

    async def burst(self, runs: int, step_s: float, steps: int) -> dict[str, float]:
        """Submit all runs together, and wait for them."""
        self._completed = self._lost = 0
        return await self._finish([self._start(step_s, steps) for _ in range(runs)])

    async def saturate(self, callers: int, duration_s: float) -> float:
        """Return the runs per second of callers that each await one run at a time."""
        before, began = self._completed, time.monotonic()

        async def call() -> None:
            while time.monotonic() < began + duration_s:
                await self._run(0, STEPS)

        await asyncio.gather(*(call() for _ in range(callers)))
        self._check_completed(before)
        return (self._completed - before) / (time.monotonic() - began)

    async def flood(self, rate: float, duration_s: float) -> dict[str, float]:
        """Submit runs at a fixed rate, however many are unfinished. Then wait for the backlog."""
        self._completed = self._lost = 0
        began, runs = time.monotonic(), list[asyncio.Task[None]]()
        while (elapsed_s := time.monotonic() - began) < duration_s:
            runs += [self._start(0, STEPS) for _ in range(int(elapsed_s * rate) - len(runs))]
            await asyncio.sleep(START_GAP_S)
        return {"per_second": self._completed / elapsed_s} | await self._finish(runs)

    def _check_completed(self, before: int) -> None:
        if self._completed == before:
            raise BenchError(f"no run has completed; the last error was {self._error!r}")

    def _start(self, step_s: float, steps: int) -> asyncio.Task[None]:
        return asyncio.create_task(self._run(step_s, steps))

    async def _run(self, step_s: float, steps: int) -> None:
        try:
            async with self._submitting:
                handle = await fleet_run.submit(step_s, steps)
            was_lost = await handle.result()
        except CoordError as error:
            self._error = error
            sys.stderr.write(f"run failed: {error!r}\n")
        else:
            self._completed += 1
            self._lost += was_lost

    async def _finish(self, runs: list[asyncio.Task[None]]) -> dict[str, float]:
        began = time.monotonic()
        await asyncio.wait(runs, timeout=GIVE_UP_S)
        self._check_completed(0)
        return {
            "finished_s": time.monotonic() - began,
            "failed_runs": len(runs) - self._completed,
            "lost_leases": self._lost,
        }


async def serve(endpoints: str) -> None:
    process = Process(endpoints)
    async with agent.connect(endpoints):
        while line := await asyncio.to_thread(sys.stdin.readline):
            name, *arguments = json.loads(line)
            result: Any = await getattr(process, name)(*arguments)
            sys.stdout.write(json.dumps({name: result}) + "\n")
            sys.stdout.flush()
        os._exit(0)  # the cluster is discarded, so the workers need not drain


if __name__ == "__main__":
    configure(level="warning")
    gc.set_threshold(50_000)  # as `agentnode run` does
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    uvloop.run(serve(sys.argv[1]))
