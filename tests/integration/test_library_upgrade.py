"""Pinned runs get the libraries of the latest deploy, and `agentnode check` predicts the result."""

import asyncio
import json
import os
import subprocess
import sys

import pytest

from coord.client import Client
from tests.integration.test_kept_releases import KEY, reaches
from tests.support.agent_processes import agent
from tests.support.rpc import local_node

pytestmark = [pytest.mark.integration, pytest.mark.slow, pytest.mark.timeout(300)]

APP = """
import provider
from agentnode import Agent, Context

agent = Agent(strict=True)
print("loading", flush=True)
assert provider.VERSION < 3, "unknown option"


@agent.task()
async def dumped(ctx: Context) -> None:
    await ctx.step(str, provider.Usage(tokens=5).model_dump())
    await ctx.wait("go")


@agent.task()
async def whole(ctx: Context) -> None:
    await ctx.step(str, [provider.Usage(tokens=5), __file__])
    await ctx.wait("go")
"""
PROVIDER = "import pydantic\nclass Usage(pydantic.BaseModel):\n    tokens: int\n"
ADDED_FIELD = "    cached: int | None = None\n"


def deploy(client, base, version, app=APP):
    """Return the folder and the environment of a deploy with a version of the library."""
    about = f"Metadata-Version: 2.1\nName: provider\nVersion: {version}\n"
    added = ADDED_FIELD if version > 1 else ""
    files = {
        "app/app.py": app,
        "site-packages/provider.py": f"VERSION = {version}\n{PROVIDER}{added}",
        f"site-packages/provider-{version}.dist-info/METADATA": about,
        f"site-packages/provider-{version}.dist-info/RECORD": "provider.py,,\n",
    }
    for name, text in files.items():
        (base / name).parent.mkdir(parents=True, exist_ok=True)
        (base / name).write_text(text)
    own = {"COORD_RELEASE_KEY": KEY, "COORD_ENDPOINTS": ",".join(client.endpoints)}
    return base / "app", {**os.environ, **own, "PYTHONPATH": str(base / "site-packages")}


async def check(folder, env, *options):
    command = [sys.executable, "-m", "agentnode", "check", "app.py", *options]
    return await asyncio.to_thread(
        subprocess.run, command, cwd=folder, env=env, stdout=subprocess.PIPE, text=True
    )


async def test_check_finds_and_keeps_the_pinned_runs_that_an_upgrade_would_park(tmp_path):
    async with local_node() as node, Client(node.address) as client:
        folder, env = deploy(client, tmp_path / "old", 1)
        kinds = "dumped", "whole"
        ids = [(await client.tasks.submit("default", b"", type=one)).task_id for one in kinds]
        async with agent(folder, "run", "app.py", "--pin-releases", env=env):
            for one in ids:
                await reaches(client, one, lambda task: task.waits_for)

        edited = await check(*deploy(client, tmp_path / "edited", 1, f"{APP}# edited"))
        assert "2 would stay on an earlier release" in edited.stdout
        assert "To see a difference" not in edited.stdout
        both = await check(*deploy(client, tmp_path / "both", 2, f"{APP}# edited"), "--output=json")
        assert json.loads(both.stdout)["undecided"] == 2
        assert "provider 1 is now 2" in both.stdout
        adapted = await check(*deploy(client, tmp_path / "adapted", 3, APP.replace("< 3", "< 4")))
        assert adapted.returncode == 1
        assert "2 would be parked" in adapted.stdout
        assert "unknown option" in adapted.stdout

        folder, env = deploy(client, tmp_path / "new", 2)
        upgraded = await check(folder, env, "--output=json")
        (cause,) = json.loads(upgraded.stdout)["causes"]
        assert (upgraded.returncode, cause["verdict"], cause["task_ids"]) == (1, "parked", ids[:1])

        assert (await check(folder, env, "--keep", "--yes")).returncode == 0
        async with agent(folder, "run", "app.py", "--pin-releases", env=env):
            for one in ids:
                await client.tasks.signal(one, "go")
                task = await reaches(client, one, lambda task: task.finished or task.parked)
                assert (task.parked, task.result) == ("", b"null")
