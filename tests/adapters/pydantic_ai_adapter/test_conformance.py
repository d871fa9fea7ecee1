"""Pydantic AI's own suite for durable engines, with every cell declared as supported."""

from __future__ import annotations

import asyncio
import re
from typing import Any

import pytest

from tests.support.extras import needs_extra

needs_extra("pydantic-ai")

import anyio.to_thread
from pydantic_ai.durable_exec.conformance import DurableEngineSuite, EngineRun

from agentnode import Agent, days
from coord.client import JournalEntry
from coord.integrations.pydantic_ai import CoordDurability
from coord.testing import LocalCluster

pytestmark = pytest.mark.slow

UNIT = re.compile(r".+?__(.+?)(?:\[\w+\])?#\d+@\w+( \(failed\))?")


class Engine:
    """Runs an agent as a task, and recovers a run by forking the task with its journal."""

    name = "coord"

    def __init__(self, cluster: LocalCluster) -> None:
        self._client = cluster.client
        self._agent: Any = None
        self._output: str | BaseException = ""
        app = Agent()

        @app.task(retention_ms=days(30))
        async def run_agent(prompt: str) -> None:
            try:
                self._output = (await self._agent.run(prompt)).output
            except Exception as error:
                self._output = error

        self._task = run_agent
        cluster.work(app)

    def durability(self) -> CoordDurability:
        return CoordDurability()

    async def run(self, agent: Any, prompt: str) -> EngineRun:
        self._agent = agent
        return await self._finish((await self._task.submit(prompt)).task_id)

    async def recover(self, run: EngineRun, *, after: int | None = None) -> EngineRun:
        journal = await self._client.journal.read(run.id)
        kept = len(journal) if after is None else units(journal, failed=False)[after - 1][0]
        return await self._finish((await self._client.tasks.fork(run.id, after=kept)).task_id)

    async def _finish(self, task_id: str) -> EngineRun:
        await self._task.handle(task_id).result()
        journal = await self._client.journal.read(task_id)
        done, failed = ([name for _, name in units(journal, failed=one)] for one in (False, True))
        assert done, "the run recorded nothing"
        return EngineRun(task_id, self._output, done, failed=failed)


def units(journal: list[JournalEntry], *, failed: bool) -> list[tuple[int, str]]:
    """Return the position and name of each operation that succeeded, or of each that failed."""
    matches = [(entry.number, UNIT.fullmatch(entry.key)) for entry in journal]
    return [(number, one[1]) for number, one in matches if one and bool(one[2]) is failed]


# The suite asks for anyio's plugin, which would run it on another event loop than the cluster.
DurableEngineSuite.pytestmark = []


class TestCoord(DurableEngineSuite):
    """`support` is empty, so the suite requires every cell to be supported."""

    @pytest.fixture
    async def engine(self, cluster: LocalCluster, monkeypatch: pytest.MonkeyPatch) -> Engine:
        # The virtual clock waits for the threads of asyncio, but does not know those of anyio.
        monkeypatch.setattr(anyio.to_thread, "run_sync", asyncio.to_thread)
        return Engine(cluster)
