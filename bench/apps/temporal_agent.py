"""The agent run for Temporal. Run this module with an address and slots to start a worker.

Instant steps are local activities, which is Temporal's recommendation for short calls. It records
those that finish together in one write, so it does less durable work than the other systems. Model
calls are regular activities, so that each outcome is durable before the next call."""

from __future__ import annotations

import importlib
import sys
from datetime import timedelta
from typing import Any

import uvloop

from bench.apps.agent_work import QUEUE, STEPS, think

activity: Any = importlib.import_module("temporalio.activity")
workflow: Any = importlib.import_module("temporalio.workflow")


class AgentRun:
    async def run(self, run: str, size: int, call_s: float) -> str:
        execute = workflow.execute_activity if call_s else workflow.execute_local_activity
        text = ""
        for step in range(STEPS):
            text = await execute(
                think, args=[run, step, size, call_s], start_to_close_timeout=timedelta(seconds=60)
            )
        return text


async def serve(address: str, slots: int) -> None:
    workflow.run(AgentRun.run)
    client = await importlib.import_module("temporalio.client").Client.connect(address)
    worker = importlib.import_module("temporalio.worker").Worker(
        client,
        task_queue=QUEUE,
        workflows=[workflow.defn(sandboxed=False)(AgentRun)],
        activities=[activity.defn(think)],
        max_concurrent_workflow_tasks=2 * slots,
        max_concurrent_local_activities=2 * slots,
        max_concurrent_activities=2 * slots,
        max_cached_workflows=max(1_000, 2 * slots),
    )
    await worker.run()


if __name__ == "__main__":
    uvloop.run(serve(sys.argv[1], int(sys.argv[2])))
