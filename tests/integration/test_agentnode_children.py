"""Parents in threads and in processes of their own, on a real node and a worker with one slot."""

from __future__ import annotations

import pytest

from coord.client import Client
from tests.support.agent_processes import agent
from tests.support.rpc import local_node

pytestmark = pytest.mark.integration

APP = """
import asyncio

from agentnode import Agent, Retry

agent = Agent()


@agent.task()
async def double(number: int) -> int:
    return 2 * number


@agent.task(retry=Retry(1))
def in_thread(number: int) -> int:
    async def ask() -> int:
        return await (await double.submit(number)).result()

    return asyncio.run(ask())


@agent.task(process=True, retry=Retry(1))
async def in_process(number: int) -> int:
    return await (await in_thread.submit(number)).result()
"""


async def test_parents_in_threads_and_processes_lend_their_slot(tmp_path):
    (tmp_path / "family.py").write_text(APP)
    async with local_node() as node, Client(node.address) as client:
        run = ("run", "family.py", "--endpoints", node.address, "--slots", "1")
        async with agent(tmp_path, *run):
            parent = await client.tasks.submit("default", b"21", type="in_process")
            assert await client.tasks.result(parent.task_id, timeout_ms=60_000) == b"42"
        (child,) = (await client.tasks.get(parent.task_id)).relatives.children
        assert (await client.tasks.get(child.id)).relatives.child_count == 1
