"""Parents in threads and in processes of their own, on a real node and a worker with one slot."""

from __future__ import annotations

import json
import sys

import pytest

from coord.client import Client
from tests.support.agent_processes import agent
from tests.support.rpc import local_node

pytestmark = pytest.mark.integration

APP = """
import asyncio

from agentnode import Agent, Context, Retry

agent = Agent()


@agent.task()
async def double(number: int) -> int:
    return 2 * number


@agent.task(retry=Retry(1))
def in_thread(number: int) -> int:
    async def ask() -> int:
        return await (await double.options(idempotency_key="double").submit(number)).result()

    return asyncio.run(ask())


@agent.task(process=True, retry=Retry(1))
async def in_process(number: int) -> int:
    return await (await in_thread.options(idempotency_key="thread").submit(number)).result()


@agent.task(process=True, retry=Retry(1))
async def calling(ctx: Context, number: int) -> int:
    return sum(await asyncio.gather(ctx.call(in_process, number), ctx.call(double, 1)))
"""

COMMAND = """
import json, sys
task = json.loads(sys.stdin.readline())

def ask(request):
    print("@agentnode", json.dumps(request), file=sys.stderr, flush=True)
    return json.loads(sys.stdin.readline())

if task["type"] == "parent":
    call = {"call": "child", "max_attempts": 1}
    answers = [ask({**call, **more}) for more in ({"payload": 2, "id": 7}, {}, {"paylaod": 1})]
    print(json.dumps(answers))
else:
    print(2 * int(task["payload"]))
"""


@pytest.mark.slow
async def test_parents_in_threads_and_processes_lend_their_slot(tmp_path):
    (tmp_path / "family.py").write_text(APP)
    async with local_node() as node, Client(node.address) as client:
        run = ("run", "family.py", "--endpoints", node.address, "--slots", "1")
        async with agent(tmp_path, *run):
            parent = await client.tasks.submit("default", b"21", type="calling")
            assert await client.tasks.result(parent.task_id, timeout_ms=60_000) == b"44"
        parents = [(await client.tasks.get(one.task_id)) for one in await client.tasks.list()]
        counts = {one.type: one.relatives.child_count for one in parents}
        assert counts == {"calling": 2, "in_process": 1, "in_thread": 1, "double": 0}


@pytest.mark.slow
async def test_a_command_calls_children(tmp_path):
    async with local_node() as node, Client(node.address) as client:
        run = ("exec", "--dialogue", "--endpoints", node.address, "--slots", "1", "--queues", "q")
        async with agent(tmp_path, *run, "--", sys.executable, "-c", COMMAND):
            parent = await client.tasks.submit("q", type="parent", max_attempts=1)
            result = await client.tasks.result(parent.task_id, timeout_ms=60_000)
        doubled, failed, misspelt = json.loads(result)
        assert doubled == {"call": "child", "id": 7, "result": 4}
        assert failed["reason"] == "TASK_FAILED"
        assert "unknown field 'paylaod'" in misspelt["error"]
        assert len(await client.tasks.list()) == 3
