"""The metrics of workers."""

from __future__ import annotations

import asyncio
import re
import socket
from pathlib import Path

import pytest
from prometheus_client import CollectorRegistry, generate_latest
from typer.testing import CliRunner

from agentnode.cli import app
from agentnode.handler.registry import Registry
from agentnode.process import metrics
from agentnode.runners.in_process import RegistryRunner
from agentnode.worker import settlement
from agentnode.worker.worker import Worker
from coord.client import Client
from coord.localcluster.ports import port_is_free
from tests.support.agent_processes import agent
from tests.support.agentnode import config
from tests.support.metrics import Scrape, scrape
from tests.support.pages import Page
from tests.support.ports import free_port
from tests.support.rpc import local_node
from tests.support.waiting import eventually

pytestmark = pytest.mark.integration


async def test_attempts_are_counted_and_types_are_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(metrics, "MAX_TYPES", 2)
    handlers, registry = Registry(), CollectorRegistry()
    attempts = "coord_worker_attempts_total"

    def now() -> Scrape:
        return Scrape(generate_latest(registry).decode())

    @handlers.task()
    async def first(payload: int) -> None: ...

    @handlers.task()
    async def broken(payload: int) -> None:
        raise ValueError(payload)

    @handlers.task()
    async def third(payload: int) -> None: ...

    async with local_node() as node, Client(node.address, kind="worker") as client:
        worker = Worker(client, RegistryRunner(handlers), config(queues=("q",), slots=3))
        metrics.WorkerMetrics(3, registry).observe(worker)
        assert registry.get_sample_value("coord_worker_connected") == 0
        running = asyncio.create_task(worker.run())
        for count, kind in enumerate(("first", "broken", "third", "first"), 1):
            await client.tasks.submit("q", b"1", type=kind, max_attempts=1)
            await eventually(lambda count=count: sum(now().values(attempts)) == count)
        await eventually(lambda: not worker.running)
        found = now()
        worker.stop()
        await running
    assert found.by(attempts, "type") == {"first": 2, "broken": 1, "(other)": 1}
    assert found(attempts, outcome="failed", queue="q", type="broken") == 1
    assert found(attempts, outcome="completed", type="first") == 2
    assert found("coord_worker_attempt_duration_seconds_count", type="first") == 2
    gauges = [found(f"coord_worker_{name}") for name in ("slots", "busy_slots", "connected")]
    assert gauges == [3, 0, 1]


def test_every_ending_has_an_outcome() -> None:
    source = Path(settlement.__file__).read_text(encoding="utf-8")
    assert set(re.findall(r'"(task [a-z, ]+)"', source)) == set(metrics.OUTCOMES)


@pytest.mark.slow
async def test_each_process_serves_the_metrics_of_the_guide(tmp_path: Path) -> None:
    page, port = Page("operations/monitoring.md"), free_port()
    while not (port_is_free(port) and free_port() == port + 1):
        port = free_port()
    (tmp_path / "agent.py").write_text(page.block("# agent.py"))
    command = page.block("--metrics-listen").replace("0.0.0.0:7800", f"127.0.0.1:{port}").split()
    async with local_node() as node, Client(node.address) as client:
        task = await client.tasks.submit("llm", b'"hello"', type="translate")
        async with agent(tmp_path, *command[1:], "--endpoints", node.address) as process:
            await client.tasks.wait([task.task_id])
            await eventually(lambda: process.log.count("worker started") == 2)
            await eventually(lambda: "task committed" in process.log)
            both = [await scrape(port), await scrape(port + 1)]
    assert [n for one in both for n in one.values("coord_worker_attempts_total")] == [1]
    assert sorted(one("model_tokens_total") for one in both) == [0, 1_200]


@pytest.mark.parametrize("address", ["7800", ":7800", "127.0.0.1:0", "127.0.0.1:65535", "a:b"])
def test_a_malformed_address_is_one_clear_error(address: str) -> None:
    options = ["--processes", "2", "--metrics-listen", address]
    done = CliRunner().invoke(app, ["exec", "--queues", "q", *options, "--", "cat"])
    assert (done.exit_code, done.output.count("\n")) == (2, 1)
    assert "must be HOST:PORT with a port from 1 to 65534" in done.output


@pytest.mark.slow
async def test_a_port_in_use_is_one_clear_error(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", free_port())) as taken:
        listen = f"127.0.0.1:{taken.getsockname()[1]}"
        options = ["--metrics-listen", listen, "--endpoints", f"127.0.0.1:{free_port()}"]
        async with agent(tmp_path, "exec", "--queues", "q", *options, "--", "cat") as process:
            assert await process.wait() == 2
    assert process.log == f"agentnode: cannot serve metrics on {listen}: address already in use\n"
