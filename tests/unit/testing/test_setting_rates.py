"""Setting a limit again forgives nothing of its rate."""

import pytest

from agentnode import Agent
from coord.client import Rate
from tests.support.deployments import checked_cluster


@pytest.mark.parametrize("by", ["", "tenant"])
@pytest.mark.parametrize(("cost", "period_ms"), [(1, 60_000), (30, 2_000)])
async def test_a_rate_holds_while_its_limit_is_set_repeatedly(by, cost, period_ms):
    agent, starts = Agent(), []

    @agent.task(limits={"gateway": cost})
    async def send(number: int) -> None:
        starts.append(number)

    async with checked_cluster() as cluster:
        cluster.work(agent)
        for number in range(10):
            rate = Rate(1, period_ms)
            await cluster.client.limits.set("gateway", rate=rate, slots=50 + number, by=by)
            await send.submit(number)
            await cluster.advance(seconds=1)
        assert starts == [0]
        await cluster.advance(seconds=55)
        assert starts == [0, 1]
