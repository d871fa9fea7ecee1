"""The check of requests outside a step covers urllib3, and libraries that a handler imports."""

import importlib
import sys
import threading
from contextlib import closing
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from tests.support.extras import needs_extra

needs_extra("model-tests", "langgraph", "openai-agents", "pydantic-ai")

import boto3
import requests

from agentnode import Context
from tests.support.scripted_provider import start

pytestmark = pytest.mark.slow
CHAT = {"model": "m", "messages": []}


@pytest.fixture
def server(monkeypatch):
    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            bodies.append(self.rfile.read(int(self.headers["content-length"])))
            self.wfile.write(b"HTTP/1.0 200 OK\r\ncontent-length: 2\r\n\r\n{}")

    bodies = []
    monkeypatch.setenv("no_proxy", "*")
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    with HTTPServer(("127.0.0.1", 0), Handler) as http:
        threading.Thread(target=http.serve_forever, args=[0.01]).start()
        yield f"http://127.0.0.1:{http.server_port}", bodies
        http.shutdown()


def bedrock(url):
    session = boto3.Session("dummy", "dummy", region_name="us-east-1")
    with closing(session.client("bedrock-runtime", endpoint_url=url)) as client:
        client.converse(modelId="profile/m:0", messages=[])


def plain(url):
    requests.post(f"{url}/chat/completions?api-version=1", json=CHAT, timeout=60)


def no_model(url):
    requests.post(f"{url}/messages", data={"text": "Hi"}, timeout=60)


def imported_late(url):
    with pytest.MonkeyPatch.context() as patch:
        for name in "httpx._client", "httpx":
            importlib.import_module(name)
            patch.delitem(sys.modules, name)
        with importlib.import_module("httpx").Client() as client:
            client.post(f"{url}/chat/completions", json=CHAT)


@pytest.mark.parametrize("ask", [bedrock, plain, no_model, imported_late])
async def test_a_model_request_outside_a_step_is_made_once(cluster, server, ask):
    url, bodies = server

    async def work(ctx: Context):
        ask(url)
        await ctx.sleep(60_000)

    handle = await start(cluster, work)
    await cluster.advance(120)
    has_failed = "outside a step" in (await handle.info()).last_error
    assert (has_failed, len(bodies)) == ((False, 2) if ask is no_model else (True, 1))
