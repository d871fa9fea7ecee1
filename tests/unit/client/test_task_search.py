"""`Tasks.search`: the newest tasks that match, with bounded work for each request."""

from __future__ import annotations

from typing import Any

import pytest

from coord.client import Client, NotFoundError, TaskSpec, TaskState
from coord.core.search import steps
from coord.core.tasks import queries
from coord.node.rpc.services.tasks import search
from coord.testing import LocalCluster


async def _pages(client: Client, *args: Any, **conditions: Any) -> list[list[str]]:
    pages, before = [], ""
    while before or not pages:
        page = await client.tasks.search(*args, before=before, **conditions)
        pages.append([task.task_id for task in page.tasks])
        before = page.next_before
    return pages


@pytest.mark.parametrize("step_rows", [2_000, 4])
async def test_a_search_finds_what_a_full_listing_has(
    step_rows: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(queries, "STEP_ROWS", step_rows)
    monkeypatch.setattr(steps, "SEARCHED_ROWS", step_rows)
    monkeypatch.setattr(search, "MAX_STEPS", 2)
    async with LocalCluster() as cluster:
        client = cluster.client
        for half in range(2):
            await cluster.advance(5)
            since_ms = int(cluster.now.timestamp() * 1_000)
            await client.tasks.submit_many(
                [
                    TaskSpec(
                        "ab"[n % 2],
                        b"x",
                        type=f"k{n % 3}",
                        priority=n % 2 * n,
                        labels={"n": f"{n % 5}"},
                    )
                    for n in range(15 * half, 15 * half + 15)
                ]
            )
        done, failed, *_ = await client.tasks.claim(["a"], max_tasks=4)
        await client.tasks.complete(done, b"result")
        await client.tasks.fail(failed, "Card EXPIRED", retryable=False)
        newest = (await client.tasks.list())[::-1]
        cases = [
            ({}, lambda task: True),
            ({"queue": "a"}, lambda task: task.queue == "a"),
            ({"queue": "b", "type": "k1"}, lambda task: (task.queue, task.type) == ("b", "k1")),
            ({"states": [TaskState.READY]}, lambda task: task.state is TaskState.READY),
            ({"states": [TaskState.CLAIMED]}, lambda task: task.state is TaskState.CLAIMED),
            ({"labels": {"n": "2"}}, lambda task: task.labels["n"] == "2"),
            ({"error": "card expired"}, lambda task: task.task_id == failed.task_id),
            ({"since_unix_ms": since_ms - 1_000}, lambda task: task in newest[:15]),
        ]
        for conditions, matches in cases:
            found = [one for page in await _pages(client, limit=3, **conditions) for one in page]
            assert found == [task.task_id for task in newest if matches(task)], conditions
        assert len(await _pages(client, type="none")) == (1 if step_rows > 30 else 4)
        assert not any(t.payload or t.result for t in (await client.tasks.search()).tasks)
        assert (await client.tasks.get(done.task_id)).since_unix_ms >= since_ms
        with pytest.raises(NotFoundError):
            await client.tasks.search("missing")
