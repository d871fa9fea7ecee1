"""The commands of the replay guide print what it shows."""

import asyncio
import json
import os
import re
import sys

import pytest

from agentnode.runners.loading import load_registry
from coord.client import Client
from tests.support.pages import DOCS, Page, Shell
from tests.support.rpc import local_node
from tests.support.waiting import eventually

PAGE = Page("guides/replay.md")


@pytest.mark.slow
async def test_an_edited_prompt_is_shown_and_predicted(tmp_path, monkeypatch):
    async def start(*arguments):
        env = {**os.environ, "COORD_ENDPOINTS": node.address, "PYTHONPATH": str(DOCS.parent)}
        return await asyncio.create_subprocess_exec(
            sys.executable, "-m", "agentnode", *arguments, env=env, stdout=asyncio.subprocess.PIPE
        )

    async def agentnode(*arguments):
        process = await start(*arguments)
        ends.append(((await process.communicate())[0].decode(), process.returncode))

    def is_waiting():
        return any(one.wait for one in node.server.backend.state.tasks.values())

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", [*sys.path])
    monkeypatch.setitem(sys.modules, "app", None)
    source, ends, test = PAGE.block("@agent.task"), [], {}
    (tmp_path / "app.py").write_text(source, "utf-8")
    load_registry("app.py")
    async with local_node() as node, Client(node.address) as client:
        shell = Shell([node.address], agentnode=agentnode)
        submit, replay = PAGE.block("task submit").splitlines()
        await shell.run(submit)
        worker = await start("run", "app.py", "--no-pin-releases")
        try:
            await eventually(is_waiting)
        finally:
            worker.kill()
            await worker.communicate()
        assert (await client.queues.get("default")).suspended == 1
        await shell.run(PAGE.block("task export"))
        assert ("Match" in ends[-1][0], ends[-1][1]) == (True, 0)
        (tmp_path / "app.py").write_text(source.replace("brief", "friendly"), "utf-8")
        check = PAGE.block("agentnode check app.py\n")
        for command, shown in (replay, "Difference:"), (check, "Checked"):
            await shell.run(command)
            assert re.search(".*".join(map(re.escape, PAGE.block(shown).split("..."))), ends[-1][0])
            assert ends[-1][1] == 1
        await agentnode("check", "app.py", "-o", "json")
        assert json.loads(ends[-1][0])["causes"][0]["task_ids"] == [shell.variables["task"]]
    exec(PAGE.block("def test_"), test)
    await asyncio.to_thread(test["test_the_order_conversation"])
