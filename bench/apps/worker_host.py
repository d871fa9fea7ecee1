"""Many workers for the agent run in one process, each with its own client and connections.

python -m bench.apps.worker_host WORKERS SLOTS
"""

from __future__ import annotations

import asyncio
import gc
import os
import sys

import uvloop

from agentnode import RegistryRunner, Worker, WorkerConfig
from agentnode.base.logs import configure
from bench.apps.agent_work import QUEUE
from bench.apps.coord_agent import agent
from coord.client import Client


async def host(workers: int, slots: int) -> None:
    runner = RegistryRunner(agent.registry)
    async with asyncio.TaskGroup() as group:
        for number in range(workers):
            config = WorkerConfig((QUEUE,), slots, f"{os.getpid()}-{number}")
            endpoints = os.environ["COORD_ENDPOINTS"]
            client = Client(endpoints, kind="worker", queues=[QUEUE], slots=slots)
            group.create_task(Worker(client, runner, config).run())


if __name__ == "__main__":
    configure(level="warning")
    gc.set_threshold(50_000)  # as `agentnode run` does
    uvloop.run(host(*map(int, sys.argv[1:])))
