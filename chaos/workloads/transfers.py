"""Runs that move money between accounts under `ctx.lock`, some of them after an approval.

The balances are in a file outside of the cluster, which is read at the end."""

from __future__ import annotations

import asyncio
import json
from functools import partial
from typing import Any, ClassVar
from zlib import crc32

from chaos.handlers.transfers import APPROVAL, read_ledger
from chaos.testbed.agents import TRANSFER_QUEUE
from chaos.workloads.base import Surroundings
from chaos.workloads.journal import JournalWorkload

ACCOUNTS = tuple(f"account/{number}" for number in range(5))
APPROVALS_SHARE = 0.3
REJECTS_EVERY = 4
POLL_S = 0.3


class TransfersWorkload(JournalWorkload):
    """The handler is `chaos.handlers.transfers`. One more client decides the approvals."""

    name: ClassVar[str] = "transfers"
    checker: ClassVar[str] = "transfers"
    queue: ClassVar[str] = TRANSFER_QUEUE
    rate_share: ClassVar[float] = 0.05  # runs wait for each other

    def new_payload(self) -> str:
        (source, target), amount = self.rng.sample(ACCOUNTS, 2), self.rng.randint(1, 1_000)
        order = {
            "number": next(self._payloads),
            "changes": {source: -amount, target: amount},
            "needs_approval": self.rng.random() < APPROVALS_SHARE,
        }
        return f"{self._outside}#{json.dumps(order)}"

    async def run(self, around: Surroundings) -> None:
        await asyncio.gather(super().run(around), self._decide(around))

    async def finish(self, around: Surroundings) -> None:
        deciding = Surroundings(around.connect, around.recorder, asyncio.Event())
        async with asyncio.TaskGroup() as group:
            group.create_task(self._decide(deciding))
            await super().finish(around)
            deciding.stopping.set()

    async def _decide(self, around: Surroundings) -> None:
        """The decision follows from the task's ID, so a repeated one is the same."""
        process = self.process(around)
        async with around.connect(f"{self.name}-approver") as client:
            while not around.stopping.is_set():
                pending = await process.call(
                    "list-approvals", None, None, client.tasks.approvals, shown=len, read_only=True
                )
                for task_id in [one.task_id for one in pending or () if one.name == APPROVAL]:
                    approve = crc32(task_id.encode()) % REJECTS_EVERY > 0
                    decide = partial(client.tasks.decide, task_id, APPROVAL, approve=approve)
                    await process.call("decide", task_id, approve, decide)
                await around.rest(POLL_S)

    async def _look(self) -> list[Any]:
        entries = await asyncio.to_thread(read_ledger, str(self._outside))
        self._outside.unlink()
        return entries
