"""`agentnode check --keep` as a command, with workers of the last release."""

from __future__ import annotations

import asyncio
import json
import os
import sys
from contextlib import asynccontextmanager

import pytest

from coord.client import Client
from tests.support.old_build import NEW
from tests.support.rpc import local_node
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow

APP = """
from agentnode import Agent, Context

agent = Agent()


async def write(prompt: str) -> str:
    return f"a {prompt} reply"


@agent.task()
async def reply(ctx: Context) -> str:
    draft = await ctx.step(write, "PROMPT")
    await ctx.wait("go")
    return draft
"""


class Site:
    """A node, and the application before and after an edit of its prompt."""

    def __init__(self, node, client, folder):
        self.node, self.client, self.folder = node, client, folder
        for prompt in "brief", "friendly":
            (folder / f"{prompt}.py").write_text(APP.replace("PROMPT", prompt), "utf-8")

    def start(self, build, *arguments, **pipes):
        env = {**os.environ, **build.variables, "COORD_ENDPOINTS": self.node.address}
        command = sys.executable, "-m", "agentnode", *arguments
        return asyncio.create_subprocess_exec(*command, env=env, cwd=self.folder, **pipes)

    @asynccontextmanager
    async def working(self, build, module):
        worker = await self.start(build, "run", module, *["--no-pin-releases"] * (build is NEW))
        try:
            yield
        finally:
            worker.terminate()
            await worker.wait()

    async def keep(self, *options, answer=b""):
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), asyncio.subprocess.PIPE)
        process = await self.start(NEW, "check", "friendly.py", "--keep", *options, **pipes)
        out, err = await process.communicate(answer)
        return process.returncode, out.decode(), err.decode()

    async def waiting_runs(self, build, count):
        tasks = self.node.server.backend.state.tasks
        ids = [
            (await self.client.tasks.submit("default", type="reply")).task_id for _ in range(count)
        ]
        async with self.working(build, "brief.py"):
            await eventually(lambda: all(one.wait for one in tasks.values()))
        return ids

    async def result_on(self, build, module, task_id):
        await self.client.tasks.signal(task_id, "go")
        async with self.working(build, module):
            return json.loads(await self.client.tasks.result(task_id, timeout_ms=60_000))


@pytest.mark.long
async def test_old_and_new_workers_continue_a_kept_run(old, tmp_path):
    async with local_node() as node, Client(node.address) as client:
        site = Site(node, client, tmp_path)
        first, second = await site.waiting_runs(old, 2)
        code, out, err = await site.keep("-o", "json", answer=b"y\n")
        assert (code, json.loads(out)["parked"], json.loads(out)["keep"]["changed"]) == (0, 2, 2)
        assert "gets the outcome of entry 1" in err
        assert await site.result_on(old, "brief.py", first) == "a brief reply"
        assert await site.result_on(NEW, "friendly.py", second) == "a brief reply"


async def test_nothing_changes_without_confirmation(tmp_path):
    async with local_node() as node, Client(node.address) as client:
        site = Site(node, client, tmp_path)
        (task_id,) = await site.waiting_runs(NEW, 1)
        for options, answer, expected, text in (
            ([], b"", 2, "pass --yes to confirm"),
            ([], b"n\n", 1, "not confirmed"),
            (["--dry-run", "--yes"], b"", 1, "dry run: nothing was changed"),
        ):
            code, out, err = await site.keep(*options, answer=answer)
            assert (code, text in out + err, "1 task to resolve" in out) == (expected, True, True)
        assert len(await client.journal.read(task_id)) == 1
        code, out, _ = await site.keep("--yes")
        assert (code, out.splitlines()[-1]) == (0, "1 task resolved")
