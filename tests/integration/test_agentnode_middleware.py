"""Middleware runs in the process of a handler."""

import json

import pytest

from agentnode import Agent
from tests.support.agent_processes import agent
from tests.support.rpc import local_node

pytestmark = [pytest.mark.integration, pytest.mark.slow]

APP = """
from contextvars import ContextVar

from agentnode import Agent, Context, Retry

seen = ContextVar("seen")


async def provide(op):
    seen.set([op.baggage["id"]])
    yield


def note(op):
    seen.get().append(op.kind)
    yield


agent = Agent(middleware=[provide, note])


@agent.task(process=True, retry=Retry(1))
def work(ctx: Context) -> list[str]:
    return ctx.step(lambda: seen.get(), key="seen")
"""


async def test_baggage_and_dependencies_reach_a_process(tmp_path):
    def tag(op):
        op.baggage["id"] = "r-7"
        yield

    submitter = Agent(middleware=[tag])

    @submitter.task()
    def work() -> list[str]: ...

    (tmp_path / "app.py").write_text(APP)
    async with (
        local_node() as node,
        submitter.connect(node.address) as client,
        agent(tmp_path, "run", "app.py", "--endpoints", node.address),
    ):
        result = await client.tasks.result((await work.submit()).task_id, timeout_ms=60_000)
    assert json.loads(result) == ["r-7", "attempt", "step"]
