"""The TypeScript guide, with the real generator, compiler and client."""

import re
import shlex

import pytest

from coord.client import Client
from tests.support.asgi import served
from tests.support.nodejs import NODE_DIR, needs_node, run_node
from tests.support.pages import Page
from tests.support.rpc import local_node
from tests.support.web import web_client

PAGE = Page("guides/http.md", "Call agents from TypeScript")
ADDRESS = "http://127.0.0.1:7700"


def cuts_the_first_stream(app, streams):
    """A proxy that drops everything after the first chunk of the first stream."""

    async def proxy(scope, receive, send):
        if scope["type"] != "http":
            return
        if is_stream := scope["path"].startswith("/events/"):
            streams.append(scope["query_string"])
        seen = []

        async def hold(message):
            if message["type"] == "http.response.body":
                seen.append(message.get("body", b""))
            else:
                await send(message)

        if not is_stream or len(streams) > 1:
            await app(scope, receive, send)
            return
        await app(scope, receive, hold)
        await send({"type": "http.response.body", "body": b"".join(seen).partition(b"Sent")[0]})

    return proxy


@pytest.mark.slow
async def test_the_guide_compiles_and_prints_what_it_says(tmp_path):
    needs_node()
    (tmp_path / "node_modules").symlink_to(NODE_DIR / "node_modules")
    script, agent, streams = "".join(PAGE.blocks("bash")), PAGE.module().agent, []
    async with (
        local_node() as node,
        Client(node.address) as client,
        agent.connect(client),
        agent.serve(),
        web_client(node.address) as web,
        served(lambda _: cuts_the_first_stream(web.app, streams)) as url,
    ):
        program = "".join(PAGE.blocks("typescript")).replace(ADDRESS, url)
        typed = '// @ts-expect-error\nif (task.state === "DONE") throw new Error();\n'
        (tmp_path / "main.mts").write_text(program + typed)
        for runner, line in re.findall(r"^(npx|node) (.*)", script.replace(ADDRESS, url), re.M):
            command = f"node_modules/.bin/{line}" if runner == "npx" else line
            printed = await run_node(*shlex.split(command), cwd=tmp_path)
    assert printed.splitlines() == re.findall(r"^# (.*)", script, re.M)
    assert len(set(streams)) == 2
