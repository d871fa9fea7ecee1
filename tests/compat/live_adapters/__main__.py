"""A process of the program. Each line of input calls a method of `Program`, as a JSON list of its
name and arguments, and is answered with the result. A failed check ends the process."""

from __future__ import annotations

import asyncio
import json
import os
import sys
import traceback
from collections.abc import Awaitable
from dataclasses import replace
from typing import Any

from agentnode import Agent, RegistryRunner, Worker, WorkerConfig
from agentnode.sdk.connections import provided
from coord.client import Budget, Client
from coord.security.credentials import load_credentials
from tests.compat import in_flight, in_flight_level9
from tests.compat.live_adapters import assistants, customers, greeter, ledger, operations
from tests.compat.live_adapters.customers import RUNS
from tests.compat.live_adapters.ledger import MIXED, REPLACED, RETIRED


async def or_exit(work: Awaitable[Any]) -> Any:
    try:
        return await work
    except Exception:
        traceback.print_exc()
        os._exit(1)


def connect(token: str = "", **options: Any) -> Client:
    credentials = load_credentials(os.environ["COORD_CREDENTIALS"])
    if token:
        credentials = replace(credentials, token=token)
    return Client(
        os.environ["COORD_ENDPOINTS"], credentials=credentials, timeout_ms=120_000, **options
    )


class Program:
    def __init__(self, client: Client) -> None:
        self._client = client
        self._workers: dict[Worker, asyncio.Task[None]] = {}
        self._visits: dict[assistants.Run, asyncio.Task[None]] = {}
        self._scenarios = [scenario(client) for scenario in operations.SCENARIOS]

    async def work(self, *versions: str) -> None:
        versioned = [getattr(operations, one) for one in versions]
        for agent in (assistants.agent, operations.agent, *versioned):
            self._start_worker(agent)

    def _start_worker(self, agent: Agent) -> None:
        queues = tuple(agent.registry.queues)
        slots = len(RUNS) if agent is assistants.agent else 8
        config = WorkerConfig(queues, slots=slots, drain_timeout_ms=100, lease_ttl_ms=30_000)

        async def run() -> None:
            async with client:
                await worker.run()

        client = connect(kind="worker", queues=queues)
        worker = Worker(client, RegistryRunner(agent.registry), config)
        self._workers[worker] = asyncio.create_task(or_exit(run()))

    async def drain(self) -> None:
        for worker in self._workers:
            worker.stop()
        await asyncio.gather(*self._workers.values())

    async def prepare(self) -> dict[str, Any]:
        """Start the work that only today's build continues, and return its IDs."""
        await self._client.history.configure(enabled=True)
        await self._client.limits.set(assistants.BUDGET, budget=Budget(10**9), by="tenant")
        in_flight.outage.add("provider")
        async with connect() as client:  # its session gets the offers of these workers
            facts = await in_flight_level9.start(client, connect)
        await self._client.auth.put_user("ann", ["submitter"])
        facts["ann"] = (await self._client.auth.create_token("ann")).text
        return facts | {"a2a": await greeter.start(self._client)}

    async def advance(self, moment: str) -> None:
        """Finish the runs that were held until this moment, and start those that begin at it."""
        ledger.announce(moment)
        await asyncio.gather(*(self._visits[run] for run in RUNS if run.until == moment))
        for run in RUNS:
            if run.since == moment:
                visit = customers.visit(self._client, run)
                self._visits[run] = asyncio.create_task(or_exit(visit))
        await asyncio.gather(*(ledger.held(run.name) for run in RUNS if run.since == moment))
        for scenario in self._scenarios:
            await anext(scenario)
        if moment == REPLACED:
            await asyncio.gather(*(customers.come_back(run) for run in RUNS if run.until == MIXED))

    async def taken_over(self) -> None:
        """Wait until this worker is inside the calls that the old one has not finished."""
        runs = [run for run in RUNS if run.until == REPLACED and run.point != "approval"]
        await asyncio.gather(*(ledger.held(run.name, 2) for run in runs))

    async def check_costs(self) -> None:
        await customers.check_costs(self._client)

    async def finish(self, a2a: dict[str, str]) -> None:
        """Take over from the old caller."""
        waiting = [run for run in RUNS if run.until == RETIRED]
        await asyncio.gather(*map(customers.approve_in_chat, waiting))
        await asyncio.gather(*(customers.come_back(run) for run in RUNS if run.until != MIXED))
        await greeter.finish(self._client, a2a)


async def main() -> None:
    sys.stdout = sys.stderr  # workers log to standard output
    async with connect() as client:
        program = Program(client)
        with provided(lambda: client):
            while line := await asyncio.to_thread(sys.stdin.readline):
                name, *arguments = json.loads(line)
                result = await or_exit(getattr(program, name)(*arguments))
                print(json.dumps(result), file=sys.__stdout__, flush=True)


asyncio.run(main())
