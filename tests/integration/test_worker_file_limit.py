"""A worker raises its soft limit on open files, and its commands get the original one."""

import asyncio
import json
import os
import resource
import subprocess
import sys

import pytest

from agentnode import cli
from coord.client import Client
from coord.common.processes import file_limit
from tests.support.rpc import local_node

ORIGINAL = 300
HARD = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
RAISED = min(HARD, 65_536)
APP = """
import asyncio, resource
from agentnode import Agent, Context

agent = Agent(queue="q")

async def limits(ctx):
    command = await ctx.exec("ulimit -Sn")
    return [resource.getrlimit(resource.RLIMIT_NOFILE)[0], int(command.stdout)]

@agent.task()
async def inside(ctx: Context) -> list[int]:
    return await limits(ctx)

@agent.task(process=True)
async def apart(ctx: Context) -> list[int]:
    return await limits(ctx)

async def main():
    async with agent.serve():
        await asyncio.Event().wait()

if __name__ == "__main__":
    asyncio.run(main())
"""
BOTH = [RAISED, ORIGINAL]


@pytest.mark.integration
@pytest.mark.slow
@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ("-m agentnode run app.py", {"inside": BOTH, "apart": BOTH}),
        ("app.py", {"inside": BOTH}),
        ("-m agentnode exec --queues q -- sh -c 'ulimit -Sn'", {"": ORIGINAL}),
    ],
    ids=["run", "serve", "exec"],
)
async def test_commands_keep_the_limit_that_the_worker_has_raised(tmp_path, arguments, expected):
    (tmp_path / "app.py").write_text(APP)
    async with local_node() as node, Client(node.address) as client:
        worker = await asyncio.create_subprocess_exec(
            *("sh", "-c", f'ulimit -Sn {ORIGINAL}; exec "$0" {arguments}', sys.executable),
            cwd=tmp_path,
            env=os.environ | {"COORD_ENDPOINTS": node.address},
            stdin=subprocess.DEVNULL,
        )
        try:
            ids = [(await client.tasks.submit("q", type=one)).task_id for one in expected]
            tasks = await client.tasks.wait(ids, timeout_ms=90_000)
        finally:
            worker.terminate()
            await worker.wait()
    assert {one.type: json.loads(one.result) for one in tasks} == expected


@pytest.fixture
def limits(monkeypatch):
    """The limits that this process has had, after it has raised them from 1,024 to 4,096."""
    limits = [(1_024, 4_096)]
    monkeypatch.setattr(file_limit, "_originals", {})
    monkeypatch.setattr(resource, "getrlimit", lambda _: limits[-1])
    monkeypatch.setattr(resource, "setrlimit", lambda _, new: limits.append(new))
    file_limit.allow_many_files()
    return limits


def test_a_limit_that_the_application_sets_also_holds_for_its_commands(limits):
    file_limit.allow_many_files()  # a second worker
    assert (limits[-1], file_limit.original_file_limit()) == ((4_096, 4_096), 1_024)
    limits.append((2_000, 4_096))
    assert file_limit.original_file_limit() is None


def test_a_worker_restarts_itself_with_the_original_limit(limits, monkeypatch):
    monkeypatch.setattr(cli.identity, "put_back", lambda: None)
    monkeypatch.setattr(os, "execv", lambda *_: limits.append("exec"))
    cli._restart()
    assert limits[-2:] == [(1_024, 4_096), "exec"]
