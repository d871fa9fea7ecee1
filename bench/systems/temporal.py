"""Temporal's development server."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from importlib import metadata
from pathlib import Path

from bench.apps.agent_work import RUNS_IN_FLIGHT
from bench.harness.workspace import ROOT, Child, free_ports
from bench.systems.base import System, find_program, need_module


class TemporalSystem(System):
    """One process with a SQLite file. This is not how Temporal runs in production, where it needs
    several services and a database server."""

    name = "temporal"
    operations = frozenset({"agent_run"})
    replicated = False

    def __init__(self) -> None:
        self._server: Child | None = None
        self._address = ""

    def check(self) -> None:
        find_program("temporal")
        need_module("temporalio")

    def start(self, directory: Path) -> None:
        [port] = free_ports(1)
        self._address = f"127.0.0.1:{port}"
        argv = [
            *(find_program("temporal"), "server", "start-dev", "--headless"),
            *("--ip", "127.0.0.1", "--port", str(port), "--log-level", "error"),
            *("--db-filename", str(directory / "temporal.db")),
            *("--sqlite-pragma", "journal_mode=WAL"),
        ]
        env = {"TEMPORAL_VERSION_CHECK_DISABLED": "1"}
        self._server = Child(argv, directory / "temporal.log", env=env)
        self._server.wait_until(self._serves, "waiting for Temporal", 60)

    def _serves(self) -> bool:
        argv = ["temporal", "workflow", "count", "--address", self._address]
        return subprocess.run(argv, capture_output=True, check=False).returncode == 0

    def stop(self) -> None:
        if self._server is not None:
            self._server.stop()

    def connect(self) -> dict[str, str]:
        return {"address": self._address}

    def pids(self) -> list[int]:
        return [self._server.pid] if self._server and self._server.running else []

    def configuration(self) -> str:
        done = subprocess.run(["temporal", "--version"], capture_output=True, text=True, check=True)
        server = done.stdout.partition("(")[2].partition(",")[0]
        return (
            f"Temporal {server}, development server on SQLite in WAL mode, no replica; "
            f"SDK {metadata.version('temporalio')}, instant steps as local activities, no sandbox"
        )

    @contextmanager
    def agent_worker(
        self, directory: Path, slots: int = RUNS_IN_FLIGHT, processes: int = 1
    ) -> Iterator[list[int]]:
        argv = [sys.executable, "-m", "bench.apps.temporal_agent", self._address, str(slots)]
        with ExitStack() as stack:
            pids = []
            for number in range(processes):
                worker = Child(
                    argv, directory / f"worker{number}.log", env={"PYTHONPATH": str(ROOT)}
                )
                stack.callback(worker.stop)
                pids.append(worker.pid)
            yield pids
