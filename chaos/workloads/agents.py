"""A workload for real agent processes on a queue.

Clients submit tasks, and `agentnode` processes claim, run and commit them on their own. The result
is read at the end.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import json
import random
from typing import Any, ClassVar

from chaos.histories.recorder import Process
from chaos.stores.ports import StoreClient
from chaos.testbed.agents import QUEUE
from chaos.workloads.base import Surroundings, Workload, WorkloadOptions
from coord.client import NotFoundError, Task, TaskState

MAX_ATTEMPTS = 50
LIST_LIMIT = 1_000_000
OPEN_STATES = (TaskState.SCHEDULED, TaskState.READY, TaskState.CLAIMED, TaskState.SUSPENDED)


class AgentsWorkload(Workload):
    """Tasks for real agents."""

    name: ClassVar[str] = "agents"
    checker: ClassVar[str] = "agents"
    agents: ClassVar[int] = 3
    queue: ClassVar[str] = QUEUE
    rate_share: ClassVar[float] = 0.3  # a task starts a process, which costs more than a call

    def __init__(self, options: WorkloadOptions, seed: int) -> None:
        super().__init__(options, seed)
        self._payloads = itertools.count()

    async def run_client(self, number: int, rng: random.Random, around: Surroundings) -> None:
        process = self.process(around)
        async with around.connect(f"{self.name}-{number}") as client:
            while not around.stopping.is_set():
                await self._submit(self.new_payload(), client, process)
                await around.rest(self.pause_s(rng) / self.rate_share)

    def new_payload(self) -> str:
        """Return the payload of the next task."""
        return f"p{next(self._payloads)}"

    async def finish(self, around: Surroundings) -> None:
        """Wait until every task has ended, or none does any more; then list them."""
        process = self.process(around)
        async with around.connect(f"{self.name}-final") as client:
            with contextlib.suppress(NotFoundError):  # no submit has made the queue
                await self._until_done(client, around)
            await process.call(
                "list-tasks",
                None,
                None,
                lambda: client.tasks.list(self.queue, limit=LIST_LIMIT),
                shown=lambda tasks: [_listed(task) for task in tasks],
                read_only=True,
            )

    async def _until_done(self, client: StoreClient, around: Surroundings) -> None:
        loop, patience_s = asyncio.get_running_loop(), self.options.stuck_after_s
        left, deadline = LIST_LIMIT, loop.time() + patience_s
        while left and loop.time() < deadline:
            going = len(await client.tasks.list(self.queue, OPEN_STATES, limit=LIST_LIMIT))
            if going < left:
                left, deadline = going, loop.time() + patience_s
            await around.rest(0.1)

    async def _submit(
        self, payload: str, client: StoreClient, process: Process, **options: Any
    ) -> None:
        await process.call(
            "submit",
            None,
            payload,
            lambda: client.tasks.submit(
                self.queue,
                json.dumps(payload).encode(),
                idempotency_key=payload,
                max_attempts=MAX_ATTEMPTS,
                backoff_initial_ms=50,
                backoff_max_ms=200,
                **options,
            ),
            shown=lambda task: {"task": task.task_id, "payload": payload},
        )


def _listed(task: Task) -> dict[str, Any]:
    return {
        "task": task.task_id,
        # A completed task no longer has its payload, but its idempotency key is the same text.
        "payload": task.idempotency_key if task.payload_dropped else json.loads(task.payload),
        "state": task.state.name,
        "attempt": task.attempt,
        "lost_leases": task.lost_leases,
        "result": json.loads(task.result) if task.result else None,
    }
