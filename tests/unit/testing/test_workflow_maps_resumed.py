"""Maps over gathered lists keep their items when a run is resumed or forked."""

from __future__ import annotations

from typing import Any

import pytest

from agentnode import Agent, PermanentError, Result, each
from coord.client import FailedPreconditionError, WorkflowFailedError
from coord.testing import LocalCluster


async def test_a_retry_and_a_fork_work_on_the_same_items(cluster: LocalCluster) -> None:
    agent, calls, broken = Agent(queue="q"), list[int](), {11}

    @agent.task()
    async def split(number: int) -> Result[list[int]]:
        calls.append(number)
        return Result([99], items=[number * 10, number * 10 + 1] if number else [])

    @agent.task()
    async def add(left: int, right: int) -> int:
        if left in broken:
            raise PermanentError("out of order")
        return left + right

    @agent.workflow()
    def flow(others: list[int]) -> Any:
        return add.map(split.map(each([0, 1])).items.flatten(), each(others))

    cluster.work(agent)
    handle = await flow.start([100, 200])
    with pytest.raises(WorkflowFailedError):
        await handle.result()
    broken.clear()
    await handle.retry("add")
    assert [*await handle.result()] == [110, 211]
    assert [*await (await handle.fork("add")).result()] == [110, 211]
    assert sorted(calls) == [0, 1]

    unequal = await flow.start([100])
    with pytest.raises(WorkflowFailedError, match="different lengths"):
        await unequal.result()
    with pytest.raises(FailedPreconditionError, match="the same unusable lists"):
        await unequal.retry("add")
