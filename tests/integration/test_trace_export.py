"""Real workers export their spans over OTLP, configured only by environment variables."""

from __future__ import annotations

import json
import os
import shlex
import sys
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import pytest
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest

from coord.client import Client
from tests.support.agent_processes import agent
from tests.support.pages import Page
from tests.support.rpc import local_node
from tests.support.spans import Recorder
from tests.support.waiting import eventually

pytestmark = [pytest.mark.integration, pytest.mark.slow]

APP = """
from opentelemetry import trace
from agentnode import Agent, TaskContext

agent = Agent(queue="q")

def compute() -> int:
    trace.get_tracer("app").start_span("library").end()
    return 1

@agent.task(process=True)
def apart(ctx: TaskContext) -> int:
    return ctx.step(compute)
"""


class Collector(ThreadingHTTPServer):
    """Records the spans that it receives, or answers that it is unavailable."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.status = 200
        self.spans: dict[str, Any] = {}
        self.services: set[str] = set()

    def environment(self, **more: str) -> dict[str, str]:
        own = {name: value for name, value in os.environ.items() if not name.startswith("OTEL_")}
        address = f"http://127.0.0.1:{self.server_port}"
        return {**own, **more, "OTEL_EXPORTER_OTLP_ENDPOINT": address, "no_proxy": "127.0.0.1"}


class _Handler(BaseHTTPRequestHandler):
    server: Collector

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        for batch in ExportTraceServiceRequest.FromString(body).resource_spans:
            about = {one.key: one.value.string_value for one in batch.resource.attributes}
            self.server.services.add(about["service.name"])
            self.server.spans |= {one.name: one for s in batch.scope_spans for one in s.spans}
        self.send_response(self.server.status)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *arguments: Any) -> None:
        pass


@pytest.fixture
def collector() -> Iterator[Collector]:
    with Collector() as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.05,))
        thread.start()
        yield server
        server.shutdown()
        thread.join()


async def test_a_trace_continues_in_the_process_of_a_handler(tmp_path, collector, monkeypatch):
    recorder = Recorder(monkeypatch)
    *variables, _, run, module = shlex.split(Page("guides/middleware.md").block("agentnode run"))
    (tmp_path / module).write_text(APP)
    env = collector.environment(**dict(one.split("=") for one in variables))
    async with local_node() as node, Client(node.address) as client:
        arguments = (run, module, "--endpoints", node.address)
        async with agent(tmp_path, *arguments, env=env):
            task = await client.tasks.submit("q", type="apart")
            assert await client.tasks.result(task.task_id, timeout_ms=60_000) == b"1"
            await eventually(lambda: "library" in collector.spans)
    spans, (sent,) = collector.spans, recorder.spans
    assert {one.trace_id.hex() for one in spans.values()} == recorder.trace_ids
    assert spans["process q"].parent_span_id == sent.context.span_id.to_bytes(8)
    assert spans["step compute"].parent_span_id == spans["process q"].span_id
    assert spans["library"].parent_span_id == spans["step compute"].span_id
    assert collector.services == {"research"}


async def test_a_command_gets_the_context_while_the_collector_is_down(tmp_path, collector):
    collector.status = 503
    command = [sys.executable, "-c", "import os; print('\"%s\"' % os.environ['TRACEPARENT'])"]
    env = collector.environment(OTEL_BSP_SCHEDULE_DELAY="10", OTEL_EXPORTER_OTLP_TIMEOUT="600")
    async with local_node() as node, Client(node.address) as client:
        run = ("exec", "--endpoints", node.address, "--queues", "q", "--", *command)
        async with agent(tmp_path, *run, env=env) as worker:
            for _ in range(2):
                task = await client.tasks.submit("q")
                result = await client.tasks.result(task.task_id, timeout_ms=60_000)
                assert len(json.loads(result)) == 55
                await eventually(lambda: collector.spans)
        assert worker.process.returncode == 0
