"""A cluster of three Restate nodes."""

from __future__ import annotations

import json
import subprocess
import sys
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from importlib import metadata
from pathlib import Path
from typing import ClassVar

from bench.apps.agent_work import RUNS_IN_FLIGHT
from bench.harness.workspace import ROOT, Child, free_ports, listens
from bench.systems.base import System, find_program, need_module

NODES = 3
APP = "bench.apps.restate_agent:app"
STARTS_S = 120.0

_CONFIG = """
cluster-name = "bench"
node-name = "n{number}"
force-node-id = {number}
base-dir = "{directory}"
auto-provision = {first}
default-replication = 2
default-num-partitions = {partitions}
disable-telemetry = true
log-filter = "warn"
listen-mode = "tcp"
bind-address = "127.0.0.1:{port}"
advertised-address = "http://127.0.0.1:{port}"
{retention}
[metadata-client]
addresses = {everyone}

[admin]
bind-address = "127.0.0.1:{admin}"
advertised-address = "http://127.0.0.1:{admin}"
disable-web-ui = true

[ingress]
bind-address = "127.0.0.1:{ingress}"
advertised-address = "http://127.0.0.1:{ingress}"
"""
# By default, Restate keeps journals for a day and looks for expired ones once an hour.
_RETENTION = """default-journal-retention = "{retention_ms}ms"

[worker]
cleanup-interval = "{cleanup_ms}ms"
"""


class RestateSystem(System):
    """Restate with two copies of each log record, and one partition for each node. The handler runs
    in Granian, which has more throughput than Hypercorn."""

    name = "restate"
    operations = frozenset({"agent_run", "shaped_run"})
    server: ClassVar[str] = "granian"

    def __init__(self) -> None:
        self._nodes: list[Child] = []
        self._admin = self._service = 0
        self._ingress: list[int] = []

    @property
    def driver(self) -> str:
        return "restate"

    def check(self) -> None:
        find_program("restate-server")
        for module in ("restate", "aiohttp", self.server):
            need_module(module)

    def start(self, directory: Path) -> None:
        self._service, *ports = free_ports(1 + 3 * NODES)
        peers, admins, self._ingress = ports[:NODES], ports[NODES:-NODES], ports[-NODES:]
        self._admin = admins[0]
        for i in range(NODES):
            config = directory / f"n{i}.toml"
            settings = _CONFIG.format(
                number=i + 1,
                directory=directory,
                first=json.dumps(i == 0),
                partitions=NODES,
                retention=self._retention_settings(),
                port=peers[i],
                admin=admins[i],
                ingress=self._ingress[i],
                everyone=json.dumps([f"http://127.0.0.1:{port}" for port in peers]),
            )
            config.write_text(settings, encoding="utf-8")
            argv = [find_program("restate-server"), "--config-file", str(config)]
            self._nodes.append(Child(argv, directory / f"n{i}.log"))
        for node, port in zip(self._nodes, self._ingress, strict=True):
            url = f"http://127.0.0.1:{port}/restate/health"
            node.wait_until(partial(_succeeds, url), "waiting for Restate", STARTS_S)

    def _retention_settings(self) -> str:
        if self.retention_s is None:
            return ""
        retention_ms = round(self.retention_s * 1000)
        return _RETENTION.format(retention_ms=retention_ms, cleanup_ms=retention_ms // 10)

    def stop(self) -> None:
        while self._nodes:
            self._nodes.pop().kill()

    def connect(self) -> dict[str, str]:
        return {"ingress": ",".join(f"http://127.0.0.1:{port}" for port in self._ingress)}

    def pids(self) -> list[int]:
        return [node.pid for node in self._nodes if node.running]

    def configuration(self) -> str:
        argv = ["restate-server", "--version"]
        version = subprocess.run(argv, capture_output=True, text=True, check=True).stdout.strip()
        return (
            f"{version}, {NODES} nodes, {NODES} partitions, 2 synced copies; "
            f"SDK {metadata.version('restate-sdk')} in {self.server} "
            f"{metadata.version(self.server)}"
        )

    def server_arguments(self) -> list[str]:
        return [
            *("--interface", "asgi", "--http", "2", "--loop", "uvloop", "--log-level", "warning"),
            *("--host", "127.0.0.1", "--port", str(self._service)),
            *("--http2-max-concurrent-streams", "20000"),
        ]

    @contextmanager
    def agent_worker(
        self, directory: Path, slots: int = RUNS_IN_FLIGHT, processes: int = 1
    ) -> Iterator[list[int]]:
        argv = [sys.executable, "-m", self.server, *self.server_arguments()]
        argv += ["--workers", str(processes), APP]
        worker = Child(argv, directory / "worker.log", env={"PYTHONPATH": str(ROOT)})
        try:
            worker.wait_until(lambda: listens(self._service), "waiting for the ASGI server")
            deployment = {"uri": f"http://127.0.0.1:{self._service}", "force": True}
            url = f"http://127.0.0.1:{self._admin}/deployments"
            worker.wait_until(partial(_succeeds, url, deployment), "registering it", STARTS_S)
            for port in self._ingress:
                url = f"http://127.0.0.1:{port}/Agent/agent_run"
                first = {"run": "first", "size": 100}
                worker.wait_until(partial(_succeeds, url, first), "calling it", STARTS_S)
            yield [worker.pid]
        finally:
            worker.stop()


class HypercornRestateSystem(RestateSystem):
    """The same with Hypercorn, the ASGI server of Restate's own examples."""

    name = "restate-hypercorn"
    server = "hypercorn"

    def server_arguments(self) -> list[str]:
        return ["--bind", f"127.0.0.1:{self._service}", "--worker-class", "uvloop"]


def _succeeds(url: str, body: object = None) -> bool:
    """Return whether a GET, or a POST of `body`, succeeds."""
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(url, data, {"content-type": "application/json"})
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        with direct.open(request, timeout=20):
            return True
    except OSError:
        return False
