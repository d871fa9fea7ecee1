"""Nodes, workers and web servers as processes that run under `tests.ageing.probe`."""

from __future__ import annotations

import asyncio
import json
import re
import signal
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from coord.security.channels import DIRECT, aio_channel
from coord.storage.wal.bootstrap import permit_founding
from tests.support.ports import free_port
from tests.support.suite import ROOT

# Cycles of Python and gRPC that are garbage before the event loop runs anything else: classes that
# an import has rebuilt, and nested functions that call themselves.
SHORT_LIVED = re.compile(
    r"(.*, )?(class|_ClassBuilder)(, .*)?"
    r"|(function (ast|inspect|json)\.\S+(, |$))+"
    r"|__pyx_scope_struct_\d+__find_method_handler, cython_function_or_method"
)


class Probed:
    """A process. Ask it nothing before it serves."""

    def __init__(self, process: subprocess.Popen[str], log: Path) -> None:
        self._process = process
        self._log = log

    async def ask(self, question: str, *arguments: object) -> Any:
        """Return the answer to one of `tests.ageing.probe.QUESTIONS`."""
        print(json.dumps([question, *arguments]), file=self._process.stdin, flush=True)
        self._process.send_signal(signal.SIGUSR2)
        line = await asyncio.to_thread(self._process.stdout.readline)
        assert line, f"the process has exited:\n{self._log.read_text()[-3_000:]}"
        answer = json.loads(line)
        assert "error" not in answer, answer["error"]
        return answer["value"]

    def kill(self) -> None:
        self._process.kill()

    @contextmanager
    def paused(self) -> Iterator[None]:
        self._process.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self._process.send_signal(signal.SIGCONT)


@dataclass
class ProbedNode:
    node_id: str
    listen: str
    metrics_url: str
    data: Path
    process: Probed

    def channel(self) -> Any:
        return aio_channel(self.listen, DIRECT)

    async def cycles(self) -> Counter[str]:
        """Return the cycles that have become garbage since the last time, or `stop_collector`."""
        found = await self.process.ask("collect_cycles")
        return Counter({one: n for one, n in found.items() if not SHORT_LIVED.fullmatch(one)})


class Processes(ExitStack):
    """Starts processes with their files in a folder, and kills them at the end of a `with`."""

    def __init__(self, folder: Path) -> None:
        super().__init__()
        self.folder = folder

    def start(self, name: str, module: str, *arguments: str) -> Probed:
        log = self.folder / f"{name}.log"
        command = [sys.executable, "-m", "tests.ageing.probe", module, *arguments]
        with log.open("w") as file:
            pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": file}
            process = self.enter_context(subprocess.Popen(command, cwd=ROOT, text=True, **pipes))
        self.callback(process.kill)
        return Probed(process, log)

    def start_nodes(self, count: int, **settings: object) -> list[ProbedNode]:
        listen = {f"n{number + 1}": free_address() for number in range(count)}
        members = [
            f"--member={name}={free_address()},{address}" for name, address in listen.items()
        ]
        nodes = []
        permit_founding(self.folder / "n1")
        for name, address in listen.items():
            http, data = free_address(), self.folder / name
            own = {"http_listen": http, "bootstrap_wait_ms": 0, **settings}
            options = [f"--node-id={name}", f"--data-dir={data}", *members]
            options += [f"--set={setting}={value}" for setting, value in own.items()]
            process = self.start(name, "coord.cli.main", "serve", *options)
            nodes.append(ProbedNode(name, address, f"http://{http}/metrics", data, process))
        return nodes


def free_address() -> str:
    return f"127.0.0.1:{free_port()}"


async def until(condition: Callable[[], Awaitable[object]]) -> None:
    """Like `tests.support.waiting.eventually`, for a condition that must be awaited."""
    deadline = time.monotonic() + 60
    while not await condition():
        assert time.monotonic() < deadline, f"{condition.__name__} did not come true"
        await asyncio.sleep(0.02)


def assert_none(cycles: Counter[str]) -> None:
    assert not cycles, "\n".join(f"{count} cycles of {one}" for one, count in cycles.items())
