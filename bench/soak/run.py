"""Starts the processes of a soak, restarts the nodes once, and samples their memory."""

from __future__ import annotations

import json
import os
import select
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

import psutil

from bench.errors import BenchError
from bench.harness.workspace import Child, anonymous_bytes, free_ports, listens
from bench.soak.verdict import Sample
from bench.systems.checkout import link_checkout
from coord.localcluster import LocalCluster, launch

_SETTINGS: dict[str, launch.Setting] = {
    "log_level": "warning",
    # A new leader needs more memory, so a busy machine must not cause an election.
    "election_timeout_ms": 10_000,
    "heartbeat_interval_ms": 500,
    # The log reaches its full size within a minute.
    "snapshot_entries": 1_000,
    "keep_entries": 100,
}
_WORKERS = 2
_START_S = 180
_ANSWER_S = 360  # the load's last rounds, and its wait for cleanups


class Deployment:
    """Three nodes, two workers, `coord web` and the load, which all run the code in `checkout`."""

    def __init__(self, checkout: Path, directory: Path, base_port: int) -> None:
        self._checkout, self._directory = checkout, directory
        self._imports = link_checkout(checkout, directory)
        variables = [f"{name}={value}" for name, value in self._imports.items()]
        self._cluster = LocalCluster(
            directory / "cluster",
            3,
            base_port,
            settings=_SETTINGS,
            metrics=True,
            node_command=lambda config: ["/usr/bin/env", *variables, *launch.node_command(config)],
        )
        self._pids: dict[str, int] = {}
        self._load: subprocess.Popen[str]

    @contextmanager
    def running(self) -> Iterator[None]:
        """Start the processes and the work, and end them all afterwards."""
        with ExitStack() as stack:
            stack.callback(self._cluster.down)
            self._cluster.up(_START_S * 1_000)
            endpoints = ",".join(self._cluster.endpoints)
            [port] = free_ports(1)
            web = self._start(stack, "web", "coord.cli", "web", "--listen", f"127.0.0.1:{port}")
            for number in range(1, _WORKERS + 1):
                self._start(
                    stack,
                    f"worker{number}",
                    *("agentnode", "run", "bench.apps.soak_app:agent", "--slots", "4"),
                    *("--lease-ttl-ms", "120000", "--log-level", "warning"),
                )
            web.wait_until(lambda: listens(port), "starting coord web", _START_S)
            urls = [f"http://127.0.0.1:{port}", *self._cluster.metrics_urls.values()]
            self._load = stack.enter_context(
                subprocess.Popen(
                    [sys.executable, "-m", "bench.soak.load", endpoints, *urls],
                    stdin=subprocess.PIPE,
                    stdout=subprocess.PIPE,
                    stderr=stack.enter_context((self._directory / "load.log").open("w")),
                    env={**os.environ, **self._imports},
                    text=True,
                    start_new_session=True,
                )
            )
            stack.callback(self._load.kill)
            self._pids["client"] = self._load.pid
            if (product := self.ask("start")["product"]) != str(self._checkout):
                raise BenchError(f"Python imports coord from {product}, not {self._checkout}")
            yield

    def restart_nodes(self) -> None:
        """Stop all nodes with SIGTERM while locks are in use, and start them again."""
        self.ask("before")
        self._cluster.down()
        self.ask("during")
        self._cluster.up(_START_S * 1_000)
        self.ask("after")

    def sample(self, began: float) -> Sample:
        report = self.ask("report")
        return Sample(
            round(time.monotonic() - began, 1), _memory(self._cluster.pids | self._pids), **report
        )

    def ask(self, command: str) -> dict[str, Any]:
        """Send a command to the load, and return its answer."""
        commands, answers = self._load.stdin, self._load.stdout
        assert commands is not None
        assert answers is not None
        with suppress(BrokenPipeError):
            os.write(commands.fileno(), f"{command}\n".encode())
        if not select.select([answers], [], [], _ANSWER_S)[0] or not (line := answers.readline()):
            raise BenchError(
                f"the load did not answer {command!r}; see {self._directory / 'load.log'}"
            )
        answer: dict[str, Any] = json.loads(line)
        return answer

    def _start(self, stack: ExitStack, name: str, *arguments: str) -> Child:
        argv = [sys.executable, "-m", *arguments, "--endpoints", ",".join(self._cluster.endpoints)]
        child = Child(argv, self._directory / f"{name}.log", env=self._imports)
        stack.callback(child.stop)
        self._pids[name] = child.pid
        return child


def _memory(pids: Mapping[str, int]) -> dict[str, int]:
    """Measure the processes that are alive, and their children, such as a worker's keeper."""
    found = {}
    for name, pid in pids.items():
        with suppress(psutil.NoSuchProcess):
            found[name] = anonymous_bytes(pid)
            for child in psutil.Process(pid).children():
                found[f"{name}/{child.pid}"] = anonymous_bytes(child.pid)
    return {name: size for name, size in found.items() if size}  # a zombie has no memory
