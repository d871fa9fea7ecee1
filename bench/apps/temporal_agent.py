"""The agent run for Temporal. Run this module with the server's address to start a worker.

Steps are local activities, which is Temporal's recommendation for short calls. It records those
that finish together in one write, so it does less durable work here than the other systems."""

from __future__ import annotations

import importlib
import sys
from datetime import timedelta
from typing import Any

import uvloop

from bench.apps.agent_work import QUEUE, RUNS_IN_FLIGHT, STEPS, reply

activity: Any = importlib.import_module("temporalio.activity")
workflow: Any = importlib.import_module("temporalio.workflow")


async def think(run: str, step: int, size: int) -> str:
    return reply(run, step, size)


class AgentRun:
    async def run(self, run: str, size: int) -> str:
        text = ""
        for step in range(STEPS):
            text = await workflow.execute_local_activity(
                think, args=[run, step, size], start_to_close_timeout=timedelta(seconds=60)
            )
        return text


async def serve(address: str) -> None:
    workflow.run(AgentRun.run)
    client = await importlib.import_module("temporalio.client").Client.connect(address)
    worker = importlib.import_module("temporalio.worker").Worker(
        client,
        task_queue=QUEUE,
        workflows=[workflow.defn(sandboxed=False)(AgentRun)],
        activities=[activity.defn(think)],
        max_concurrent_workflow_tasks=2 * RUNS_IN_FLIGHT,
        max_concurrent_local_activities=2 * RUNS_IN_FLIGHT,
    )
    await worker.run()


if __name__ == "__main__":
    uvloop.run(serve(sys.argv[1]))
