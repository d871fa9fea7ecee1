"""The commands that run or replay handlers order their sets in the same way."""

import asyncio
import json
import os
import subprocess
import sys

import pytest

from coord.client import Client
from tests.support.agent_processes import agent
from tests.support.rpc import local_node
from tests.support.waiting import task_reaches

pytestmark = [pytest.mark.integration, pytest.mark.slow, pytest.mark.timeout(300)]

APP = """
import string
from agentnode import Agent, Context

agent = Agent()


@agent.task()
async def review(ctx: Context) -> str:
    await ctx.approve("review", list(set(string.ascii_letters)))
    return "first"
"""
COMMAND = """
import os
from agentnode.base.hash_seed import fix_hash_seed

print("started", flush=True)
fix_hash_seed()
print(os.environ["PYTHONHASHSEED"])
"""


def environment(**own):
    return {name: one for name, one in os.environ.items() if name != "PYTHONHASHSEED"} | own


async def test_a_run_sees_one_order_through_a_deploy_with_a_new_key(tmp_path):
    async def command(*arguments):
        line = [sys.executable, "-m", "agentnode", *arguments, "--output=json"]
        done = await asyncio.to_thread(
            subprocess.run, line, cwd=tmp_path, env=env, stdout=subprocess.PIPE, check=True
        )
        return json.loads(done.stdout)

    async with local_node() as node, Client(node.address) as client:
        env = environment(COORD_ENDPOINTS=node.address, COORD_RELEASE_KEY="a" * 32)
        (tmp_path / "app.py").write_text(APP)
        task_id = (await client.tasks.submit("default", b"", type="review")).task_id
        async with agent(tmp_path, "run", "app.py", "--pin-releases", env=env):
            await task_reaches(client, task_id, lambda task: task.waits_for)
        await command("replay", "app.py", task_id)
        assert (await command("check", "app.py"))["continue"] == 1

        (tmp_path / "app.py").write_text(APP.replace("first", "second"))
        env["COORD_RELEASE_KEY"] = f"{'b' * 32},{'a' * 32}"
        await client.tasks.decide(task_id, "review", approve=True)
        async with agent(tmp_path, "run", "app.py", "--pin-releases", env=env):
            await task_reaches(client, task_id, lambda task: task.result or task.parked)
        assert (await client.tasks.get(task_id)).result == b'"first"'


@pytest.mark.parametrize(
    ("line", "given", "printed"),
    [
        ("-X utf8 command.py run", "", "started started 1668247410"),
        ("command.py run", "7", "started 7"),
        ("command.py run", "random", "started random"),
        ("command.py exec", "", "started"),
        ("-E command.py run", "", "started"),
        ("-m runpy command run", "", "started"),
    ],
)
def test_the_users_choice_and_a_hosting_program_are_left_alone(tmp_path, line, given, printed):
    (tmp_path / "command.py").write_text(COMMAND)
    arguments, env = [sys.executable, *line.split()], environment(PYTHONHASHSEED=given)
    output = subprocess.check_output(arguments, cwd=tmp_path, env=env, text=True)
    assert output.split() == printed.split()
