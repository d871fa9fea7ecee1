"""The snippets of the HTTP guide and the gateway's page, with real curl."""

from __future__ import annotations

import asyncio
import os
import re
import shlex
import shutil

import pytest
import typer

from coord.cli.app import app
from tests.support.pages import Page
from tests.support.rpc import local_node
from tests.support.web import served_web

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not (shutil.which("curl") and shutil.which("jq")), reason="needs curl, jq"),
]


@pytest.mark.parametrize("name", ["guides/http.md", "reference/http.md", "reference/etcd.md"])
async def test_the_snippets_print_what_their_comments_say(name: str) -> None:
    script = "".join(block for block in Page(name).blocks("bash") if "URL" in block)
    async with local_node() as node, served_web(node.address) as url:
        assert script.count("http://") == 1
        shell = await asyncio.create_subprocess_exec(
            *("bash", "-euo", "pipefail", "-c", script.replace("http://127.0.0.1:7700", url)),
            stdout=asyncio.subprocess.PIPE,
            env={"PATH": os.environ["PATH"]},
        )
        printed, _ = await shell.communicate()
    assert printed.decode().splitlines() == re.findall(r"^# (.*)", script, re.MULTILINE)
    assert shell.returncode == 0


def test_the_command_on_the_operations_page_parses() -> None:
    _, name, *arguments = shlex.split(Page("operations/web.md").block("--ca").replace("\\\n", ""))
    command = typer.main.get_command(app).get_command(None, name)
    assert command.make_context(name, arguments).params["listen"] == "0.0.0.0:7700"
