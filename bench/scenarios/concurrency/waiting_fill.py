"""Waiting runs in bulk. Batched client calls write the journals that the handler would write."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Sequence
from dataclasses import dataclass

from bench.apps.agent_work import QUEUE, STEPS, reply
from bench.errors import BenchError
from coord.client import ClaimedTask, Client, JournalEntry, JournalState, JournalWrite, TaskSpec

SIGNAL = "resume"
TIMEOUT_MS = 600_000
_BATCH = 100
_LANES = 3
_UNSEALED_BYTES = 4_000_000  # of outcomes; then the fill waits for the leader


def run_spec(run: str, sizes: Sequence[int]) -> TaskSpec:
    """Return a task for the handler `waiting_run`."""
    return TaskSpec(QUEUE, run_payload(run, sizes), type="waiting_run")


def run_payload(run: str, sizes: Sequence[int]) -> bytes:
    return json.dumps({"run": run, "sizes": sizes}).encode()


def outcome_of(run: str, step: int, sizes: Sequence[int]) -> bytes:
    """Return the outcome of a step. It differs between runs, so a node cannot share it."""
    return f'"{reply(run, step, sizes[step % len(sizes)])}"'.encode()


@dataclass
class Filler:
    """Imitates `model`, the journal of a real run that has completed. No worker may be running."""

    endpoints: Sequence[str]
    model: list[JournalEntry]
    sizes: Sequence[int]
    awaits_sealing: bool
    _expected_bytes: int = 0  # on disk, once all journals are sealed

    async def fill(self, numbers: range) -> list[str]:
        """Add suspended runs, and return the IDs of two from each batch."""
        starts, sample = iter(numbers[::_BATCH]), list[str]()

        async def lane(client: Client) -> None:
            for first in starts:
                tasks = await self._add(client, range(first, min(first + _BATCH, numbers.stop)))
                sample.extend([one.task_id for one in tasks[:2]])
                await self._await_sealing(client, _UNSEALED_BYTES)

        async with Client(self.endpoints, timeout_ms=TIMEOUT_MS, session_ttl_ms=TIMEOUT_MS) as one:
            self._expected_bytes = await _disk_bytes(one)
            await asyncio.gather(*[lane(one) for _ in range(_LANES)])
            await self._await_sealing(one, sum([len(entry.outcome) for entry in self.model]))
        return sample

    async def _add(self, client: Client, numbers: range) -> list[ClaimedTask]:
        await client.tasks.submit_many([run_spec(str(one), self.sizes) for one in numbers])
        tasks: list[ClaimedTask] = []
        while missing := len(numbers) - len(tasks):
            tasks += await client.tasks.claim(
                [QUEUE], max_tasks=missing, lease_ttl_ms=TIMEOUT_MS, worker=self.model[0].worker
            )
        await asyncio.gather(*[self._suspend(client, one) for one in tasks])
        return tasks

    async def _suspend(self, client: Client, task: ClaimedTask) -> None:
        run, wait = json.loads(task.payload)["run"], self.model[-1]
        steps = [self._step(run, number) for number in range(STEPS)]
        for _, error in await client.journal.write(task, steps):
            if error is not None:
                raise BenchError(f"cannot record a step of {task.task_id}: {error}")
        await client.tasks.suspend(task, f"{wait.key}\x1f{wait.hint}", [SIGNAL])
        self._expected_bytes += sum([len(one.outcome) for one in steps])

    def _step(self, run: str, number: int) -> JournalWrite:
        key, outcome = self.model[number].stored_key, outcome_of(run, number, self.sizes)
        return JournalWrite(JournalState.STEP, key, outcome)

    async def _await_sealing(self, client: Client, margin: int) -> None:
        """The margin must cover the model run, which can be purged at any time."""
        async with asyncio.timeout(TIMEOUT_MS / 1_000):
            while self.awaits_sealing:
                if await _disk_bytes(client) + margin >= self._expected_bytes:
                    return
                await asyncio.sleep(0.05)


async def _disk_bytes(client: Client) -> int:
    return next(one.bytes for one in (await client.cluster.quota()).usage if one.resource == "disk")
