"""Inputs pass between a worker and the process of a handler, in both directions."""

import pytest

from coord.client import Client
from coord.client.runs.inputs import StepInputs
from tests.support.agent_processes import agent
from tests.support.rpc import local_node

pytestmark = [pytest.mark.integration, pytest.mark.slow]

APP = """
from agentnode import Agent, TaskContext

agent = Agent(record_inputs=True)


@agent.task(process=True)
def work(ctx: TaskContext) -> None:
    ctx.step(len, list(range(1000)))
    if ctx.attempt == 1:
        raise OSError("try again")
    ctx.step(len, list(range(1001)))
"""


async def test_a_retry_in_a_process_builds_on_an_earlier_input(tmp_path):
    (tmp_path / "app.py").write_text(APP)
    async with (
        local_node() as node,
        Client(node.address) as client,
        agent(tmp_path, "run", "app.py", "--endpoints", node.address),
    ):
        task_id = (await client.tasks.submit("default", b"", type="work")).task_id
        await client.tasks.result(task_id, timeout_ms=60_000)
        entries = await client.journal.read(task_id)
    assert StepInputs(entries).of(len(entries)).value == {"obj": list(range(1001))}
    assert entries[-1].input_bytes < 100
