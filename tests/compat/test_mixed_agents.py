"""Agents of the last release and of this build take turns at the same tasks, and no effect or step
runs twice."""

from __future__ import annotations

import asyncio
from itertools import product
from pathlib import Path

import pytest

from coord.client import Client, TaskState
from tests.support.any_agent import agent_of, lines_of, reaches, submit_order
from tests.support.old_build import NEW, Build
from tests.support.old_rules import found_at
from tests.support.rpc import local_node

pytestmark = pytest.mark.slow


async def wait_until_withheld(client: Client, task_id: str) -> None:
    async with asyncio.timeout(60):
        while "journal_format 7" not in (await client.tasks.explain(task_id)).summary:  # noqa: ASYNC110
            await asyncio.sleep(0.05)


async def test_agents_take_turns(
    old: Build, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each turn retries all earlier tasks, and adds one. The feature level rises halfway, and
    the run that this build then begins is withheld from the last release."""
    found_at(monkeypatch, old.level)
    files: dict[str, Path] = {}  # by task ID
    withheld = ""
    with agent_of(old) as released, agent_of(NEW) as current:
        async with local_node() as node, Client(node.address) as client:
            turns = product((old.level, NEW.level), (current, released, current))
            for turn, (level, agent) in enumerate(turns):
                await client.cluster.raise_level(level)
                for task_id in files:
                    if (await client.tasks.get(task_id)).state is TaskState.DEAD:
                        await client.tasks.retry(task_id)
                file = tmp_path / f"turn-{turn}"
                files[newest := await submit_order(client, file)] = file
                async with agent.working(node.address, file.name):
                    for task_id in files.keys() - {withheld if agent is released else ""}:
                        await reaches(client, task_id, TaskState.DEAD)
                        assert "a later step fails" in (await client.tasks.get(task_id)).last_error
                    if agent is released and withheld:
                        await wait_until_withheld(client, withheld)
                if agent is current and level == NEW.level:
                    withheld = newest
                for one in files.values():
                    assert lines_of(one) == ["priced", "paid"]
