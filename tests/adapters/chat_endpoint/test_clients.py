"""The real npm clients, set up as the guide shows, end with exactly the stored transcript."""

import json
import os
import socket
import subprocess
import sys
import time
from contextlib import ExitStack, contextmanager

import httpx
import pytest

from examples.playground import ROOT, playground
from tests.support import chat_shop
from tests.support.chat import Site, brief
from tests.support.chat_shop import ASKED, BOUGHT
from tests.support.nodejs import NODE_DIR, needs_node
from tests.support.pages import Page
from tests.support.ports import free_port

pytestmark = [pytest.mark.slow, pytest.mark.parametrize("protocol", ["vercel", "ag-ui"])]

SNIPPETS = dict(zip(("vercel", "ag-ui"), Page("guides/chat.md").blocks("js"), strict=True))


class Driver:
    def __init__(self, process):
        self._process = process

    def write(self, value):
        print(json.dumps(value), file=self._process.stdin, flush=True)

    def read(self):
        reply = json.loads(self._process.stdout.readline())
        assert not reply.get("warnings")
        return reply


@contextmanager
def driven(*arguments):
    command, pipe = [needs_node(), NODE_DIR / "chat_client.mjs", *arguments], subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, encoding="utf-8") as process:
        try:
            yield Driver(process)
        finally:
            process.kill()


async def undisturbed(call):
    await call


async def test_a_conversation_on_a_bad_day(cluster, protocol):
    workers, site = cluster.work(chat_shop.agent), Site(chat_shop.shop)

    async def send(*command, fault=undisturbed):
        driver.write(command)
        while request := (reply := driver.read()).get("request"):
            path = request["url"].removeprefix("/chat")
            call = site.call(request["method"], path, request["body"].encode())
            await fault(call)
            await call
            driver.write({"status": call.status, "text": call.text})
        return reply

    async def check(*command, fault=undisturbed, error=None):
        reply = await send(*command, fault=fault)
        assert reply["error"] == error
        assert reply["messages"] == json.loads((await site.call("GET", f"/{protocol}/ada")).text)
        return (await site.answers() or [None])[-1]

    async def kill(call):
        await call.sees('"has "')
        workers.kill()

    async def cut(call):
        await call.sees('"has "')
        call.disconnect()

    async def bad_gateway(call):
        await call
        call.status, call.text = 502, "Bad Gateway"

    async def stop(call):
        await call.sees('"me "')
        await site.stop()

    reload = protocol, "ada", SNIPPETS[protocol]
    with driven() as driver:
        assert await check(*reload) is None
        assert await check("say", "tea", fault=kill) == ASKED
        await cluster.advance(days=2)
        assert await check(*reload) == ASKED
        assert (await send("decide", True, fault=bad_gateway))["error"]
        assert await check("retry") == BOUGHT
        for recover in (["retry"], reload):
            await send("say", "tea", fault=cut)
            assert await check(*recover) == ASKED
            assert (await check("decide", False))[-1] == "ada declined."
        assert await check("say", "tea", fault=stop) == ["Let me "]
        await check("say", "fail", error="The assistant could not finish this answer.")
        assert (await send("say", "history", fault=bad_gateway))["error"]
        await check("retry")
        await send("say", "tea", fault=cut)
        assert await check("say", "tea") == ASKED  # during an answer
        await check("say", "history")  # instead of a decision
        if protocol == "ag-ui":
            await site.say("history", "from another tab")
        await check("say", "history")
        await check(*reload)
    assert len(await site.answers()) == 10 + (protocol == "ag-ui")


@pytest.mark.long
@pytest.mark.integration
@pytest.mark.timeout(300)
def test_the_web_process_the_worker_and_the_leader_are_killed(protocol):
    with ExitStack() as stack:
        listener = stack.enter_context(socket.create_server(("127.0.0.1", free_port())))
        url, fd = f"http://127.0.0.1:{listener.getsockname()[1]}", listener.fileno()
        driver = stack.enter_context(driven(url))
        place = stack.enter_context(playground(chat_shop.__name__, agents=1))
        http = stack.enter_context(httpx.Client(base_url=url, timeout=120, trust_env=False))

        def start_web():
            command = [sys.executable, "-m", "uvicorn", f"{chat_shop.__name__}:app", f"--fd={fd}"]
            environment = {**os.environ, "COORD_ENDPOINTS": ",".join(place.cluster.endpoints)}
            web = subprocess.Popen(command, pass_fds=[fd], cwd=ROOT, env=environment)
            stack.enter_context(web)
            stack.callback(web.kill)
            return web

        def await_word(word):
            while word not in http.get("/vercel/ada").text:
                time.sleep(0.05)

        def check(expected):
            reply = driver.read()
            assert (reply["error"], reply["messages"]) == (
                None,
                http.get(f"/{protocol}/ada").json(),
            )
            assert [*map(brief, http.get("/vercel/ada").json()[-1]["parts"])] == expected

        web = start_web()
        driver.write([protocol, "ada", SNIPPETS[protocol].replace("/chat/", "/")])
        driver.read()
        driver.write(["say", "tea"])
        await_word("Let ")
        web.kill()
        place.fleet.kill("a1")
        driver.read()
        start_web()
        driver.write(["retry"])
        place.fleet.start("a2")
        check(ASKED)
        leader = place.cluster.wait_for_leader()
        driver.write(["decide", True])
        await_word('"I ')
        place.cluster.kill(leader)
        check(BOUGHT)
