"""The handlers in examples/hello do what their documentation says."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from agentnode.base.ports import HeartbeatItem, JournalState
from agentnode.handler.registry import Registry
from agentnode.runners.loading import load_registry
from coord.testing import LocalCluster

TASKS = Path(__file__).parents[3] / "examples" / "hello" / "tasks.py"


@pytest.fixture
def registry(monkeypatch: pytest.MonkeyPatch) -> Registry:
    monkeypatch.syspath_prepend(str(TASKS.parent))
    return load_registry(str(TASKS))


async def result_of(cluster: LocalCluster, registry: Registry, task_id: str) -> Any:
    cluster.work(registry)
    (task,) = await cluster.client.tasks.wait([task_id])
    return json.loads(task.result)


async def test_hello_serves_its_queue(cluster: LocalCluster, registry: Registry) -> None:
    task = await cluster.client.tasks.submit("hello", b'"world"')
    assert await result_of(cluster, registry, task.task_id) == "Hello, world!"


async def test_total_goes_on_from_its_checkpoint(cluster: LocalCluster, registry: Registry) -> None:
    tasks = cluster.client.tasks
    await tasks.submit("hello", b'{"values": [1, 2, 3]}', type="total")
    (task,) = await tasks.claim(["hello"])
    checkpoint = b'{"done": 2, "total": 300}'
    await tasks.heartbeat([HeartbeatItem(task.task_id, task.fencing_token, checkpoint=checkpoint)])
    await tasks.release(task)
    assert await result_of(cluster, registry, task.task_id) == {"total": 303}


async def test_announce_acts_once(cluster: LocalCluster, registry: Registry) -> None:
    task = await cluster.client.tasks.submit("hello", b'"news"', type="announce")
    assert await result_of(cluster, registry, task.task_id) == "announced by attempt 1"
    entries = await cluster.client.journal.read(task.task_id)
    assert [(entry.key, entry.state) for entry in entries] == [("log", JournalState.EFFECT_DONE)]
