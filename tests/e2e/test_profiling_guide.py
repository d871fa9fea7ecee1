"""The profiler's commands in docs/operations/troubleshooting.md, on a real node and worker."""

from __future__ import annotations

import asyncio
import os
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from bench.harness.workspace import Child
from coord.client import Client
from coord.localcluster import LocalCluster, free_base_port
from tests.support.pages import Page

PATH = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
PTRACE_SCOPE = Path("/proc/sys/kernel/yama/ptrace_scope")
MAY_TRACE = os.geteuid() == 0 or (
    sys.platform == "linux" and (not PTRACE_SCOPE.exists() or int(PTRACE_SCOPE.read_text()) == 0)
)
pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not MAY_TRACE, reason="tracing another process needs root"),
]

GUIDE = Page("operations/troubleshooting.md", "Profile a node or worker")
APP = """
import time
from agentnode import Agent

agent = Agent(queue="busy")

@agent.task()
def count_forever() -> None:
    while True:
        sum(range(100_000))
        time.sleep(0.005)
"""


@pytest.fixture
def node(tmp_path: Path) -> Iterator[LocalCluster]:
    cluster = LocalCluster(tmp_path / "cluster", 1, free_base_port(1))
    try:
        cluster.up(120_000)
        yield cluster
    finally:
        cluster.down(0)


@pytest.fixture
def worker(node: LocalCluster, tmp_path: Path) -> Iterator[Child]:
    (tmp_path / "busy_app.py").write_text(APP)
    command = [sys.executable, "-m", "agentnode", "run", "busy_app", "--endpoints", *node.endpoints]
    child = Child(command, tmp_path / "worker.log", env={"PYTHONPATH": str(tmp_path)})
    yield child
    child.kill()


async def until_shown(script: str, pid: int, folder: Path, *expected: str) -> None:
    """Repeat a command until it has sampled the expected frames, as the guide says."""
    deadline = time.monotonic() + 45
    while True:
        process = await asyncio.create_subprocess_exec(
            *("bash", "-ec", script),
            cwd=folder,
            env=os.environ | {"PATH": PATH, "pid": str(pid)},
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.STDOUT,
        )
        printed = (await process.communicate())[0].decode(errors="replace")
        if process.returncode == 0 and all(text in printed for text in expected):
            return
        assert time.monotonic() < deadline, printed[-3_000:]


async def keep_writing(client: Client) -> None:
    while True:
        await client.kv.put("key", "value")


async def test_the_guide_gives_stacks_and_flame_graphs(
    node: LocalCluster, worker: Child, tmp_path: Path
) -> None:
    dump = GUIDE.block("sampling dump")
    record = GUIDE.block("sampling attach").replace("--duration 30", "--duration 1")
    record += "cat profile.html; rm profile.html"
    [node_pid] = node.pids.values()
    async with Client(node.endpoints, timeout_ms=60_000) as client:
        await until_shown(dump, node_pid, tmp_path, "main thread", "coord/node/serve.py")
        writing = asyncio.create_task(keep_writing(client))
        try:
            await until_shown(record, node_pid, tmp_path, "<html", "proposer.py")
        finally:
            writing.cancel()
            await asyncio.wait([writing])

        await client.tasks.submit("busy", b"null", type="count_forever")
        await until_shown(dump, worker.pid, tmp_path, "busy_app.py", "in count_forever")
        await until_shown(record, worker.pid, tmp_path, "<html", "count_forever")
