"""The steps of docs/operations/upgrading.md on real nodes and workers.

In each stage, nodes or workers are replaced while steps are running under locks, in workspaces and
on earlier releases. Other runs wait for those locks, or for a hard budget. Each stage also starts
new runs, so that both releases continue what the other has begun. The steps write a ledger."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path

import pytest

from coord.client import Client, LimitBudget, TaskState
from tests.compat.rolling import Start
from tests.compat.staged_upgrade import STAGES, Site, upgrade
from tests.support.faults import endpoints, equal_digests
from tests.support.old_build import Build

pytestmark = [pytest.mark.integration, pytest.mark.long, pytest.mark.timeout(1_200)]

TOKENS = 100  # of each response


class KeptSite(Site):
    """A run is named after its task type and the stage that has started it."""

    app, option = "upgraded_app.py", "--pin-releases"

    def __init__(self, client: Client, folder: Path, stack: AsyncExitStack) -> None:
        super().__init__(client, folder, stack)
        self.holders: dict[str, str] = {}
        self.waiters: dict[str, str] = {}
        self.editions: dict[str, str] = {}  # the deploy at the start of each stage

    async def send(self, task_id: str, stage: str) -> None:
        await self.client.tasks.signal(task_id, "stage", json.dumps(stage).encode())

    async def until(self, condition: Callable[[set[TaskState]], bool]) -> None:
        """Wait for a condition, which gets the runs' states. No run may be parked or die."""
        async with asyncio.timeout(240):
            while True:
                ids = self.holders | self.waiters
                tasks = {run: await self.client.tasks.get(one) for run, one in ids.items()}
                for run, task in tasks.items():
                    assert not task.parked, f"{run}: {task.parked}"
                    assert task.state is not TaskState.DEAD, f"{run}: {task.last_error}"
                if condition({task.state for task in tasks.values()}):
                    return
                await asyncio.sleep(0.5)

    async def until_all(self, event: str, stage: str) -> None:
        def reached() -> set[str]:
            rows = self.rows(*self.holders)
            return {row.run for row in rows if (row.event, row.stage) == (event, stage)}

        await self.until(lambda _: reached() == set(self.holders))

    async def allow_requests(self, count: int) -> None:
        assert len(self.rows("provider")) == count - 1
        await self.client.limits.set("tokens", budget=LimitBudget(count * TOKENS, hard=True))
        if count == 1:
            self.waiters["converse"] = await self.submit("converse", prompt="hi", turns=STAGES + 1)
        await self.until(lambda _: len(self.rows("provider")) >= count)

    @asynccontextmanager
    async def stage(self, name: str) -> AsyncIterator[None]:
        """Start more runs, and keep a step of every holder running during the block."""
        self.editions[name] = self.edition
        await self.allow_requests(len(self.editions))
        for kind in "locked", "named", "private", "kept":
            run = f"{kind} {name}"
            self.holders[run] = await self.submit(kind, run=run, name=name)
        for task_id in self.holders.values():
            await self.send(task_id, name)
        await self.until_all("begin", name)
        for kind in "locked", "named":
            run = f"{kind} {name} waiter"
            self.waiters[run] = await self.submit(kind, run=run, name=name)
            await self.send(self.waiters[run], name)
            await self.send(self.waiters[run], "")
        yield
        (self.folder / name).touch()
        await self.until_all("end", name)
        await self.until_drained()
        await self.until(lambda states: TaskState.CLAIMED not in states)

    async def finish(self) -> None:
        (self.folder / "last").touch()
        await self.allow_requests(STAGES + 1)
        for task_id in self.holders.values():
            await self.send(task_id, "last")
            await self.send(task_id, "")
        await self.until(lambda states: states == {TaskState.COMPLETED})

    def check_cohort(self, stages: list[str]) -> None:
        """Check the ledger of the runs that began in the first of these stages."""
        first = stages[0]
        for kind in "locked", "named", "private", "kept":
            holder, waiter = f"{kind} {first}", f"{kind} {first} waiter"
            steps = [(holder, one) for one in stages] + [(waiter, first)] * (waiter in self.waiters)
            rows = self.rows(holder, waiter)
            assert [(row.run, row.stage, row.event) for row in rows] == [
                (*step, event) for step in steps for event in ("begin", "end")
            ]
            details = [row.detail for row in rows if row.event == "end"]
            if kind == "locked":
                assert details == sorted(set(details))
            elif kind == "kept":
                assert set(details) == {self.editions[first]}
            else:
                notes = [stage for _, stage in steps]
                assert details == [notes[: count + 1] for count in range(len(notes))]


@pytest.mark.parametrize("ending", ["rollback", "raise"])
async def test_running_work_survives_the_replacement_of_nodes_and_workers(
    start: Start, old: Build, tmp_path: Path, ending: str
) -> None:
    nodes = start(old, True, 3)
    async with (
        Client(endpoints(nodes.cluster), timeout_ms=60_000) as client,
        AsyncExitStack() as stack,
    ):
        site = KeptSite(client, tmp_path, stack)
        await upgrade(site, nodes, old, ending)
        await site.finish()
        for skipped in range(STAGES):
            site.check_cohort([*site.editions, "last"][skipped:])
        assert [row.detail for row in site.rows("provider")] == list(range(1, STAGES + 2))
        assert (await client.limits.get("tokens")).spent == (STAGES + 1) * TOKENS
    await equal_digests(nodes.cluster)
