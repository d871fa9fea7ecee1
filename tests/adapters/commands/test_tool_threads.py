"""The plain tools of one run leave threads for the other runs."""

import threading

import pytest

from agentnode import Agent
from tests.support.rpc import local_node

pydantic_ai = pytest.importorskip("pydantic_ai")

RUNS = 45  # more than anyio's default limit
all_running = threading.Barrier(RUNS)


def meet() -> str:
    all_running.wait(60)
    return "met"


@pytest.mark.slow
async def test_more_runs_than_anyio_has_threads_use_a_tool_concurrently():
    from pydantic_ai.models.test import TestModel

    from coord.integrations.pydantic_ai import CoordDurability

    agent = Agent()
    model = pydantic_ai.Agent(TestModel(), name="a", tools=[meet], capabilities=[CoordDurability()])

    @agent.task()
    async def job(number: int) -> str:
        return (await model.run("meet")).output

    async with local_node() as node, agent.connect(node.address), agent.serve():
        handles = [await job.submit(one) for one in range(RUNS)]
        assert {await one.result() for one in handles} == {'{"meet":"met"}'}
