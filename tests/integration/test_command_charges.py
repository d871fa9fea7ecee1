"""The charges of a command under `agentnode exec --dialogue`, on a real node."""

import asyncio

import pytest

from agentnode import ExecRunner, Worker, WorkerConfig
from coord.client import Budget, Client
from tests.support.rpc import local_node

pytestmark = pytest.mark.integration

SCRIPT = r"""
say() { echo "@agentnode $1" >&2; }
ask() { say "$1"; read -r answer; }
read -r task
for turn in 1 2; do
  ask '{"step": "turn '$turn'"}'
  case $answer in *'"run"'*)
    say '{"charge": {"usd": 100}}'
    ask '{"step": "turn '$turn'", "outcome": null}'
  esac
  say '{"charge": {"usd": 1}}'
  ask '{"sleep_ms": 200}'
done
"""


async def test_the_charges_of_a_command_add_up_across_waits():
    async with local_node() as node, Client(node.address) as client:
        await client.limits.set("usd", budget=Budget(1_000))
        runner = ExecRunner(["sh", "-c", SCRIPT], dialogue=True)
        worker = Worker(client, runner, WorkerConfig(queues=("q",)))
        running = asyncio.create_task(worker.run())
        try:
            task = await client.tasks.submit("q", b"1")
            await client.tasks.result(task.task_id, 60_000)
        finally:
            worker.stop()
            await running
        assert (await client.limits.get("usd")).spent == 202
