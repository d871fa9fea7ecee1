"""`max_tasks` counts all that a child workflow declares, before the child is created."""

from __future__ import annotations

from typing import Any

import pytest

from coord.client import WorkflowState
from coord.testing import LocalCluster


async def start_tree(cluster: LocalCluster, leaf: Any, width: int, levels: int, most: int) -> Any:
    flows, names = cluster.client.workflows, [f"n{number}" for number in range(width)]
    stored = await flows.put({"name": "d0", "nodes": dict.fromkeys(names, leaf)})
    for level in range(1, levels):
        nodes = {name: {"workflow": {"digest": stored.digest}} for name in names}
        guards = {"max_tasks": most if level == levels - 1 else 1_000_000}
        stored = await flows.put({"name": f"d{level}", "guards": guards, "nodes": nodes})
    started = await flows.start(stored)
    await cluster.advance(1)
    return await flows.get(started.workflow_id)


@pytest.mark.parametrize("leaf", [{"queue": "q"}, {"wait": {"signals": ["go"]}}])
async def test_a_huge_tree_fails_before_any_child_exists(cluster: LocalCluster, leaf: Any) -> None:
    root = await start_tree(cluster, leaf, 30, 6, 100)
    assert root.state is WorkflowState.FAILED
    assert "max_tasks" in root.error
    assert len(await cluster.client.workflows.list()) == 1


@pytest.mark.parametrize(("most", "state"), [(16, "RUNNING"), (15, "FAILED")])
async def test_each_task_counts_once(cluster: LocalCluster, most: int, state: str) -> None:
    root = await start_tree(cluster, {"queue": "q"}, 2, 4, most)
    assert root.state.name == state
    assert len(await cluster.client.tasks.claim(["q"], max_tasks=99)) == 16 * (state == "RUNNING")


async def test_a_child_that_is_skipped_does_not_count(cluster: LocalCluster) -> None:
    flows = cluster.client.workflows
    leaf = await flows.put({"name": "leaf", "nodes": {name: {"queue": "q"} for name in "abc"}})
    child = {"workflow": {"digest": leaf.digest}}
    nodes = {
        "go": {"wait": {"signals": ["small", "large"]}},
        "small": {**child, "after": "go", "when": {"fact": "go.signal", "equals": "small"}},
        "large": {**child, "after": "go", "when": {"fact": "go.signal", "equals": "large"}},
        "more": {**child, "after": "large"},
    }
    router = {"workflow": {"digest": (await flows.put({"name": "router", "nodes": nodes})).digest}}
    root = await flows.put({"name": "root", "guards": {"max_tasks": 4}, "nodes": {"r": router}})
    for size, state in ("small", WorkflowState.COMPLETED), ("large", WorkflowState.FAILED):
        await flows.start(root, workflow_id=size)
        await flows.signal(size, size)
        for task in await cluster.client.tasks.claim(["q"], max_tasks=9):
            await cluster.client.tasks.complete(task)
        assert (await flows.wait(size)).state is state
