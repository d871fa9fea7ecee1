"""Nemeses of agents, on real agent processes: each does what it says, and heals."""

from __future__ import annotations

import asyncio
import json
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest

from chaos.testbed.agents import QUEUE, SERVICES
from coord.client import Client, Task, TaskSpec, TaskState
from coord.localcluster.processes import ProcessState
from tests.support.chaos_clusters import make, running
from tests.support.waiting import eventually

pytestmark = [pytest.mark.integration, pytest.mark.slow]
SLOTS = 4  # of both agents together


@pytest.fixture
def gate(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """Tasks of the service "gated" cannot finish while this file exists. Each first adds the id of
    its agent's process to "gate.started"."""
    path = tmp_path / "gate"
    script = f"ps -o ppid= $PPID >> {path}.started; while [ -e {path} ]; do sleep 0.05; done; cat"
    monkeypatch.setitem(SERVICES, "gated", (QUEUE, ["exec"], ["--", "/bin/sh", "-c", script]))
    yield path
    path.unlink(missing_ok=True)


async def occupy_all_slots(client: Client, gate: Path) -> list[str]:
    """Wait until the commands run. An agent that is paused between a claim and its arrival may
    never hear of that task."""
    started = gate.with_suffix(".started")
    await asyncio.to_thread(started.write_text, "")
    await asyncio.to_thread(gate.touch)
    submitted = await client.tasks.submit_many([TaskSpec(QUEUE, b"1")] * SLOTS)

    def are_both_busy() -> bool:
        starts = Counter(started.read_text().split())
        return sum(count >= SLOTS // 2 for count in starts.values()) == 2

    await eventually(are_both_busy, 60, "the agents start the tasks")
    return [task.task_id for task in submitted]


async def finish(client: Client, gate: Path, task_ids: list[str]) -> list[Task]:
    await asyncio.to_thread(gate.unlink)
    tasks = await client.tasks.wait(task_ids, timeout_ms=90_000)
    assert {task.state for task in tasks} == {TaskState.COMPLETED}
    assert all(json.loads(task.result)["attempt"] == task.attempt for task in tasks)
    return tasks


async def test_a_zombie_commits_nothing_and_killed_agents_lose_their_tasks(
    tmp_path: Path, gate: Path
) -> None:
    async with (
        running(tmp_path / "cluster", 1) as cluster,
        Client(cluster.endpoints, name="test") as client,
    ):
        agents = cluster.agents
        agents.up(2, cluster.endpoints, "gated")

        task_ids = await occupy_all_slots(client, gate)
        zombie = make("agent-zombie", "one", cluster, "agent-1")
        await zombie.begin()
        await eventually(lambda: agents.state("agent-1") is ProcessState.PAUSED, 30)
        assert agents.state("agent-2") is ProcessState.RUNNING
        tasks = await finish(client, gate, task_ids)
        assert sum(task.attempt > 1 for task in tasks) >= 2, "the other agent took over"
        await zombie.end()
        log = agents.log_path("agent-1")
        await eventually(lambda: "lease lost" in log.read_text(), 60, "the zombie notices")
        assert await client.tasks.wait(task_ids) == tasks, "the zombie changed nothing"

        task_ids = await occupy_all_slots(client, gate)
        kill = make("agent-kill", "all", cluster)
        await kill.begin()
        assert {agents.state(name) for name in agents.names} == {ProcessState.DOWN}
        await kill.end()
        assert {agents.state(name) for name in agents.names} == {ProcessState.RUNNING}
        assert all(task.attempt > 1 for task in await finish(client, gate, task_ids))
    assert agents.names == []
