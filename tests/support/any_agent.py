"""The process of an agent of any build; see `tests/compat/agent_tool.py`."""

from __future__ import annotations

import asyncio
import json
import os
import subprocess
import sys
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path

from coord.client import Client, TaskState
from tests.support.old_build import ROOT, Build


class AnyAgent:
    def __init__(self, process: subprocess.Popen[str]) -> None:
        assert process.stdin is not None
        assert process.stdout is not None
        self._process, self._input, self._output = process, process.stdin, process.stdout

    @asynccontextmanager
    async def working(self, endpoints: str, name: str) -> AsyncIterator[None]:
        """Run a worker. The block must wait for a sign of life, or the signal ends the process."""
        print(endpoints, name, file=self._input, flush=True)
        yield
        self._process.terminate()
        assert await asyncio.to_thread(lambda: "worker stopped\n" in self._output)


@contextmanager
def agent_of(build: Build) -> Iterator[AnyAgent]:
    with subprocess.Popen(
        [sys.executable, str(ROOT / "tests/compat/agent_tool.py")],
        env={**os.environ, **build.variables},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as process:
        try:
            yield AnyAgent(process)
        finally:
            process.kill()


async def submit_order(client: Client, file: Path, *, wait: bool = False) -> str:
    """Submit a task for such an agent, and return its id."""
    payload = json.dumps({"file": str(file), "wait": wait}).encode()
    return (await client.tasks.submit("orders", payload, type="order")).task_id


async def reaches(client: Client, task_id: str, state: TaskState) -> None:
    async with asyncio.timeout(60):
        while (await client.tasks.get(task_id)).state is not state:  # noqa: ASYNC110
            await asyncio.sleep(0.05)


def lines_of(file: Path) -> list[str]:
    """Return what the effect and the step of a task have noted."""
    return file.read_text().split()
