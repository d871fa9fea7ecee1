"""Releases of an application with a `src` folder, on workers of this build and of 0.9.0."""

import asyncio
import json
import os
import shutil
from contextlib import asynccontextmanager

import pytest

from coord.client import Client
from tests.support.agent_processes import agent
from tests.support.old_build import NEW
from tests.support.old_rules import found_at
from tests.support.rpc import local_node
from tests.support.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]

KEY = "a key for tests only"
APP = """
import subprocess
from pathlib import Path

from agentnode import Agent, Context

agent, TOP = Agent(strict=True), Path(__file__).resolve().parents[1]


def look(names: list[str]) -> list[str]:
    def write():
        try:
            (TOP / "prompts/reply.txt").write_text("changed")
        except PermissionError:
            return "refused"

    ways = {
        "code": lambda: "NAME",
        "prompt": (TOP / "prompts/reply.txt").read_text,
        "script": lambda: subprocess.check_output([TOP / "bin/pay.sh"], text=True),
        "folds": lambda: " ".join(one.name for one in TOP.glob("only-*")),
        "excluded": (TOP / "bin/rates.txt").read_text,
        "relative": Path("prompts/reply.txt").read_text,
        "write": write,
    }
    return [ways[one]() for one in names]


@agent.task()
async def reply(ctx: Context) -> list[str]:
    await ctx.step(str, "PROMPT")
    return await ctx.step(look, await ctx.wait("go"))
"""
FILES = {
    "src/app.py": APP,
    "prompts/reply.txt": "NAME",
    "bin/pay.sh": "#!/bin/sh\nprintf NAME",
    "bin/rates.txt": "NAME",
    "only-NAME/notes.txt": "",
    ".coordignore": "rates.txt",
}


class Site:
    def __init__(self, client, base):
        self.client, self.base = client, base

    @asynccontextmanager
    async def deployed(self, build, name, *options, key=KEY, prompt=""):
        folder = self.base / name
        for path, text in FILES.items():
            (file := folder / path.replace("NAME", name)).parent.mkdir(parents=True, exist_ok=True)
            file.write_text(text.replace("NAME", name).replace("PROMPT", prompt))
            file.chmod(0o755)
        own = {"COORD_ENDPOINTS": ",".join(self.client.endpoints), "COORD_RELEASE_KEY": key}
        env = {**os.environ, **build.variables, **own, "COORD_NAMESPACE": "red"}
        async with agent(folder, "run", "src/app.py", *options, env=env) as worker:
            await eventually(lambda: "worker started" in worker.log, timeout_s=120)
            yield worker
        shutil.rmtree(folder)

    async def start(self):
        task_id = (await self.client.tasks.submit("default", b"", type="reply")).task_id
        while not (await self.client.tasks.get(task_id)).waits_for:  # noqa: ASYNC110
            await asyncio.sleep(0.05)
        return task_id

    async def wake(self, task_id, *names):
        await self.client.tasks.signal(task_id, "go", json.dumps(names).encode())

    async def result(self, task_id):
        return json.loads(await self.client.tasks.result(task_id, timeout_ms=120_000))


@pytest.fixture
async def site(tmp_path, old, monkeypatch):
    found_at(monkeypatch, old.level)  # at which both builds continue each other's runs
    async with local_node() as node, Client(node.address, namespace="red") as client:
        yield Site(client, tmp_path)


async def test_a_run_that_the_release_has_pinned_keeps_its_files(site, old):
    async with site.deployed(old, "a", "--pin-releases"):
        task_id = await site.start()
    own = {"code": "a", "prompt": "a", "script": "a", "folds": "only-a", "write": "refused"}
    await site.wake(task_id, *own, "excluded", "relative")
    async with site.deployed(NEW, "c", "--pin-releases") as worker:
        assert await site.result(task_id) == [*own.values(), "c", "c"]
        assert worker.log.count("differs from its own copy") == 1


async def test_a_run_on_a_kept_release_finishes_as_a_pinned_one(site, old):
    """It would fit the new code too."""
    async with site.deployed(old, "a", "--keep-releases", key=f"\ufeff{KEY}"):
        task_id = await site.start()
    await site.wake(task_id, "code", "prompt")
    async with site.deployed(NEW, "c", "--pin-releases"):
        assert await site.result(task_id) == ["a", "a"]
