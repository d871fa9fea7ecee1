"""A worker runs nothing for a cluster whose feature level is not supported."""

import pytest

from agentnode import Registry, Worker, WorkerConfig
from agentnode.errors import WorkerRefusedError
from agentnode.runners.in_process import RegistryRunner
from coord.client import Client, TaskState
from coord.core.base.levels import LOWEST_LEVEL
from tests.support.old_rules import found_at
from tests.support.rpc import local_node


async def test_the_worker_returns_the_task_and_stops(monkeypatch):
    found_at(monkeypatch, LOWEST_LEVEL - 1)
    monkeypatch.setattr("agentnode.worker.worker.LOWEST_LEVEL", LOWEST_LEVEL)
    registry, ran = Registry(), []

    @registry.task()
    async def pay(payload: None) -> None:
        ran.append("pay")

    async with local_node() as node, Client(node.address) as client:
        task_id = (await client.tasks.submit("q", type="pay")).task_id
        worker = Worker(client, RegistryRunner(registry), WorkerConfig(("q",)))
        with pytest.raises(WorkerRefusedError, match=f"feature level {LOWEST_LEVEL} or later"):
            await worker.run()
        task = await client.tasks.get(task_id)
    assert (ran, task.state, task.attempt) == ([], TaskState.READY, 0)
