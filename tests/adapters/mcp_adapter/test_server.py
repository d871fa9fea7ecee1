"""`coord mcp`, driven by the official client: in memory, over HTTP and over standard streams."""

from __future__ import annotations

import asyncio
import json
import sys
from typing import Any

import httpx
import pytest

from tests.support.extras import needs_extra

needs_extra("mcp")

import mcp

from agentnode import Agent, Context, Node, PermanentError, Results, wait_for
from coord.cli.exits import CommandError
from coord.client import Client
from coord.integrations.mcp import create_server, http_app
from coord.testing import LocalCluster
from tests.support.asgi import served
from tests.support.fan_out import FanOut
from tests.support.pages import Page, Shell
from tests.support.rpc import local_node

pytestmark = pytest.mark.slow

PAGE = Page("guides/frameworks/mcp.md", "")
READS = {"overview", "task_types", "search", "wait", "explain"}
agent = Agent()


async def question(text: str) -> str:
    return f"Publish {text}?"


@agent.task()
async def publish(ctx: Context, text: str) -> str:
    await ctx.step(question, text)
    if not await ctx.wait("approved"):
        raise PermanentError("the editor said no")
    return text.upper()


@agent.task()
async def repeat(count: int) -> str:
    return "x" * count


@agent.workflow()
def later(counts: list[int]) -> Node[Results[str]]:
    return repeat.map(counts).after(wait_for("go"))


async def call(assistant: Any, tool: str, **arguments: Any) -> Any:
    """Return a tool's answer, or the text of its error."""
    result = await assistant.call_tool(tool, arguments)
    return result.content[0].text if result.is_error else result.structured_content


async def test_the_tools_follow_a_debounced_task(cluster: LocalCluster) -> None:
    cluster.work(agent)
    debounced = publish.options(concurrency_key="k", debounce_ms=5_000)
    first, last = [(await debounced.submit(text)).task_id for text in ("old", "new")]
    async with mcp.Client(create_server(cluster.client, allow_writes=True)) as assistant:
        assert not (await call(assistant, "wait", id=first, wait_ms=0))["finished"]
        assert (await call(assistant, "explain", id=first))["id"] == last
        await call(assistant, "signal", id=first, name="approved", value=True)
        assert (await call(assistant, "wait", id=first))["result"] == "NEW"


async def test_a_task_is_submitted_explained_signalled_and_found(cluster: LocalCluster) -> None:
    cluster.work(agent)
    async with mcp.Client(create_server(cluster.client, allow_writes=True)) as assistant:
        task = {"queue": "default", "type": "publish", "payload": "news", "idempotency_key": "k"}
        first = (await call(assistant, "submit", **task))["id"]
        assert await call(assistant, "submit", **task) == {"id": first, "existed": True}
        waiting = await call(assistant, "wait", id=first, wait_ms=1_000)
        assert (waiting["finished"], waiting["waits_for"]) == (False, ["approved"])
        explained = await call(assistant, "explain", id=first)
        assert "approved" in explained["summary"]
        assert explained["last_step"] == "Publish news?"
        live = await call(assistant, "search", finished=False, state="suspended", type="publish")
        assert [run["id"] for run in live["runs"]] == [first]
        misspelled = await call(assistant, "signal", id=first, name="aproved", value=True)
        assert misspelled["waits_for"] == ["approved"]
        assert "another name" in misspelled["warning"]
        sent = await call(assistant, "signal", id=first, name="approved", value=True)
        assert sent == {"id": first, "signal": "approved"}
        assert (await call(assistant, "wait", id=first))["result"] == "NEWS"

        second = (await call(assistant, "submit", **task | {"idempotency_key": ""}))["id"]
        await call(assistant, "signal", id=second, name="approved", value=False)
        assert "the editor said no" in (await call(assistant, "wait", id=second))["error"]
        await cluster.advance(minutes=20)
        found = await call(assistant, "search", error="EDITOR")
        assert [(run["id"], run["state"]) for run in found["runs"]] == [(second, "dead")]
        assert (await call(assistant, "wait", id=first))["result"] == "NEWS"  # from the history


async def test_task_types_are_listed_and_suggested(cluster: LocalCluster) -> None:
    cluster.work(agent)
    await cluster.settle()
    async with mcp.Client(create_server(cluster.client, allow_writes=True)) as assistant:
        (found,) = (await call(assistant, "task_types", type="repeat"))["types"]
        assert found["payload_schema"] == {"type": "integer"}
        answer = await call(assistant, "submit", queue="default", type="repaet")
        assert "did you mean 'repeat'?" in answer["warning"]


async def test_a_failed_run_is_explained_down_to_its_first_failure(cluster: LocalCluster) -> None:
    app = FanOut()
    app.malformed.add("b")
    cluster.work(app.agent)
    await app.pipeline.start(["a", "b"], id="run")
    await cluster.advance(5)
    async with mcp.Client(create_server(cluster.client)) as assistant:
        failure = (await call(assistant, "explain", id="run"))["first_failure"]
        parent, child = [one["id"] for one in failure["path"][1:]]
        assert failure["commands"] == [f"coord task retry {child} --from 1"]
        below = (await call(assistant, "explain", id=parent))["first_failure"]
        assert below["path"] == failure["path"][1:]


async def test_a_workflow_is_started_and_signalled(cluster: LocalCluster) -> None:
    cluster.work(agent)
    await later.start([], id="registers-it")
    async with mcp.Client(create_server(cluster.client, allow_writes=True)) as assistant:
        assert (await call(assistant, "overview"))["workflows"] == ["later"]
        await call(assistant, "start_workflow", name="later", input=[1, 2], id="run")
        assert "go" in json.dumps(await call(assistant, "explain", id="run"))
        page = await call(assistant, "search", finished=False, kind="workflow", limit=1)
        rest = await call(
            assistant, "search", finished=False, kind="workflow", cursor=page["next_cursor"]
        )
        assert [run["id"] for run in page["runs"] + rest["runs"]] == ["run", "registers-it"]
        await call(assistant, "signal", id="run", name="go")
        assert (await call(assistant, "wait", id="run"))["result"] == ["x", "xx"]


async def test_arguments_arrive_exactly_or_are_refused(cluster: LocalCluster) -> None:
    async with mcp.Client(create_server(cluster.client, allow_writes=True)) as assistant:
        for tool in (await assistant.list_tools()).tools:  # clients send untyped values as text
            assert all(
                {"type", "anyOf"} & set(one) for one in tool.input_schema["properties"].values()
            )
        problem = await call(assistant, "submit", queue="q", type="t", args={"a": 1})
        assert "no argument 'args': it takes queue, type, payload" in problem
        assert "paused" in await call(
            assistant, "search", finished=False, kind="workflow", state="x"
        )
        payloads = ['{"a": 1}', "null", "false", False, [[1]], {"a": 1}]
        for payload in payloads:
            await call(assistant, "submit", queue="q", type="t", payload=payload)
    assert [json.loads(task.payload) for task in await cluster.client.tasks.list()] == payloads


async def test_it_is_read_only_by_default(cluster: LocalCluster) -> None:
    async with mcp.Client(create_server(cluster.client)) as assistant:
        tools = (await assistant.list_tools()).tools
        assert {tool.name for tool in tools} == READS
        assert all(tool.annotations.read_only_hint for tool in tools)
        assert "Unknown tool" in await call(assistant, "submit", queue="default", type="publish")
    assert await cluster.client.tasks.list() == []


async def test_errors_and_large_values_are_reported(cluster: LocalCluster) -> None:
    cluster.work(agent)
    large = await repeat.submit(100_000)
    async with mcp.Client(create_server(cluster.client)) as assistant:
        found = await call(assistant, "wait", id=large.task_id)
        assert (len(found["result_start"]), found["result_bytes"]) == (16_000, 100_002)
        assert "TASK_NOT_FOUND" in await call(assistant, "wait", id="t999999")
        assert "WORKFLOW_NOT_FOUND" in await call(assistant, "explain", id="nothing")
        assert "next_cursor" in await call(assistant, "search", cursor="second page")
        assert "suspended" in await call(assistant, "search", finished=False, state="asleep")


async def test_the_official_client_over_http() -> None:
    async def summarize(url: str) -> Any:
        async with mcp.Client(url) as assistant:
            arguments = {"queue": "default", "type": "summarize", "payload": "A long text"}
            task = (await assistant.call_tool("submit", arguments)).structured_content
            done = (await assistant.call_tool("wait", {"id": task["id"]})).structured_content
            return done["result"]

    async def work(client: Client) -> None:
        (task,) = await client.tasks.claim(["default"], wait_ms=60_000)
        await client.tasks.complete(task, task.payload.upper())

    async with local_node() as node, Client(node.address) as client:
        server = create_server(client, allow_writes=True)
        async with served(lambda _: http_app(server)) as url:
            result, _ = await asyncio.gather(summarize(f"{url}/mcp"), work(client))
    assert result == "A LONG TEXT"


@pytest.mark.parametrize(
    ("secret", "statuses"), [("", [200, 200, 200, 403, 421]), ("right", [401, 401, 200, 403, 200])]
)
async def test_http_checks_the_secret_the_origin_and_the_host(
    secret: str, statuses: list[int]
) -> None:
    right = {"authorization": "Bearer right"}
    attempts = [
        {},
        {"authorization": "Bearer wrong"},
        right,
        right | {"origin": "https://page.example"},
        right | {"host": "proxy.example"},
    ]
    request = {"jsonrpc": "2.0", "id": 1, "method": "tools/list"}
    async with (
        local_node() as node,
        Client(node.address) as client,
        served(lambda _: http_app(create_server(client), secret=secret)) as url,
        httpx.AsyncClient(
            trust_env=False, verify=False, timeout=60, headers={"accept": "application/json"}
        ) as http,
    ):
        found = [
            (await http.post(f"{url}/mcp", json=request, headers=one)).status_code
            for one in attempts
        ]
        vectors, many = [
            await http.post(f"{url}/mcp", json=request | {"params": {"a": value}})
            for value in ([[0.5] * 1_536] * 100, [0] * 600_000)
        ]
    assert found == statuses
    assert (vectors.status_code, many.status_code) == ((401, 401) if secret else (200, 413))


async def test_a_subscription_and_a_wait_end_when_the_server_shuts_down() -> None:
    def post(url: str, method: str, **params: Any) -> httpx.Request:
        version = "2026-07-28"
        params["_meta"] = {
            "io.modelcontextprotocol/protocolVersion": version,
            "io.modelcontextprotocol/clientCapabilities": {},
        }
        headers = {"mcp-protocol-version": version, "mcp-method": method}
        headers |= {"mcp-name": params["name"]} if "name" in params else {}
        body = {"jsonrpc": "2.0", "id": 1, "method": method, "params": params}
        return http.build_request("POST", f"{url}/mcp", json=body, headers=headers)

    async with (
        local_node() as node,
        Client(node.address) as client,
        httpx.AsyncClient(trust_env=False, verify=False, timeout=60) as http,
    ):
        arguments = {"id": (await client.tasks.submit("q")).task_id, "wait_ms": 600_000}
        async with served(lambda _: http_app(create_server(client))) as url:
            wait = post(url, "tools/call", name="wait", arguments=arguments)
            waiting = asyncio.create_task(http.send(wait))
            listen = post(url, "subscriptions/listen", notifications={"toolsListChanged": True})
            listening = await http.send(listen, stream=True)
        assert b"acknowledged" in await listening.aread()
        assert (await waiting).status_code == 503


@pytest.mark.parametrize(
    ("options", "problem"),
    [
        (["--listen", "7800"], "must be HOST:PORT"),
        (["--secret", "text"], "add --listen"),
        (["--listen", "127.0.0.1:26999", "--secret", " "], "is empty"),
        (["--listen", "127.0.0.1:26999", "--token", "coord.made.up"], "without --secret"),
    ],
)
async def test_unsafe_options_are_refused(options: list[str], problem: str) -> None:
    async with local_node() as node:
        with pytest.raises(CommandError, match=problem):
            await Shell([node.address]).coord("mcp", *options)


@pytest.mark.integration
async def test_the_guide_over_standard_streams() -> None:
    arguments = json.loads(PAGE.block("mcpServers"))["mcpServers"]["coord"]["args"]
    async with local_node() as node, Client(node.address) as client:
        command = mcp.StdioServerParameters(
            command=sys.executable,
            args=["-m", "coord.cli", *arguments, "--endpoints", node.address],
            env={"PYTHONPYCACHEPREFIX": sys.pycache_prefix or ""},
        )
        async with mcp.Client(mcp.stdio_client(command, errlog=sys.__stderr__)) as assistant:
            task = await call(assistant, "submit", queue="q", type="publish", payload={"a": 1})
        assert (await client.tasks.get(task["id"])).payload == b'{"a": 1}'
