"""A local cluster of this store."""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from importlib import metadata
from pathlib import Path
from typing import Any

from bench.apps.agent_work import RUNS_IN_FLIGHT
from bench.errors import BenchError
from bench.harness.workspace import ROOT, Child
from bench.state.probes import BEGIN, END, ask_probe, probed_command, wait_for
from bench.systems.base import DEFAULT_RETENTION_S, System
from coord.client.sync import Client
from coord.localcluster import LocalCluster, LocalClusterError, free_base_port

WORKER_PROCESSES = 2
WORKERS_START_S = 180.0
_MAX_WORKER_SLOTS = 10_000


class CoordSystem(System):
    """A cluster of `nodes` processes with default settings, except for those in `settings`. A
    `secure` one has TLS and rules."""

    name = "coord"
    operations = frozenset(
        {
            *("cycle", "fill", "put", "steady_put", "get", "unary_get", "txn", "lock", "lease"),
            *(
                "take",
                "hold",
                "end_to_end",
                "awaited",
                "limited_cycle",
                "step",
                "message",
                "mailbox",
                "chain",
                "map",
                "ask",
                "agent_run",
                "shaped_run",
            ),
        }
    )

    def __init__(
        self,
        nodes: int = 3,
        settings: Mapping[str, Any] | None = None,
        *,
        secure: bool = False,
        metrics: bool = False,
    ) -> None:
        self.nodes = nodes
        self._secure = secure
        self._metrics = metrics
        self.settings: dict[str, Any] = {"log_level": "warning", **(settings or {})}
        self._cluster: LocalCluster | None = None

    @property
    def label(self) -> str:
        return self.name if self.nodes == 3 else f"{self.name} ({self.nodes} nodes)"

    @property
    def cluster(self) -> LocalCluster:
        assert self._cluster is not None, "start first"
        return self._cluster

    def another(self) -> CoordSystem:
        return CoordSystem(self.nodes, self.settings, secure=self._secure, metrics=self._metrics)

    def retain(self, seconds: float) -> None:
        self.retention_s = None if seconds == DEFAULT_RETENTION_S else seconds

    def check(self) -> None:
        """Do nothing, because this store is always available."""

    def start(self, directory: Path) -> None:
        base = free_base_port(self.nodes)
        self._cluster = LocalCluster(
            directory / "cluster",
            self.nodes,
            base,
            settings=self.settings,
            secure=self._secure,
            metrics=self._metrics,
            node_command=self.node_command,
        )
        try:
            self._cluster.up()
        except LocalClusterError as error:
            raise BenchError(str(error)) from error

    def node_command(self, config: Path) -> list[str]:
        return probed_command(config)

    def stop(self) -> None:
        if self._cluster is not None and self._cluster.exists:
            self._cluster.down(2_000)

    def connect(self) -> dict[str, str]:
        statuses = self.cluster.status()
        leader = next((one.client_address for one in statuses if one.role == "leader"), "")
        found = {"endpoints": ",".join(self.cluster.endpoints), "leader": leader}
        credentials = self.cluster.credentials_file
        return found if credentials is None else found | {"credentials": str(credentials)}

    def leader_pid(self) -> int:
        """Return the process id of the current leader."""
        leader = self._leader()
        return self.cluster.pids[leader]

    def term(self) -> int:
        """Return the highest term, once there is a leader."""
        self._leader()
        return max(one.term for one in self.cluster.status())

    def kill_leader(self, frozen_s: float = 0) -> str:
        """Kill the leader with SIGKILL, after stopping it for `frozen_s`. Return its node id."""
        leader = self._leader()
        if frozen_s:
            self.cluster.pause(leader)
            time.sleep(frozen_s)
        self.cluster.kill(leader)
        return leader

    def _leader(self) -> str:
        try:
            return self.cluster.wait_for_leader()
        except LocalClusterError as error:
            raise BenchError(str(error)) from error

    def start_again(self, node: str) -> None:
        """Start a killed node. Return when it serves."""
        self.cluster.start(node)

    def pids(self) -> list[int]:
        return list(self.cluster.pids.values())

    def pids_by_role(self) -> dict[str, list[int]]:
        leader = self.leader_pid()
        followers = [pid for pid in self.pids() if pid != leader]
        return {"leader": [leader], "followers": followers}

    def saturation(self) -> dict[str, float]:
        """Return the p90 commit delay of the last five minutes, which `coord doctor` judges."""
        with Client(self.cluster.endpoints) as client:
            nodes = client.cluster.diagnose()
        delays_us = [one.commit_delay_p90_us for one in nodes if one.recent_writes]
        return {"commit_delay_ms": max(delays_us) / 1_000} if delays_us else {}

    def watch_pauses(self) -> None:
        for pid in self._probes():
            os.kill(pid, BEGIN)

    def longest_pauses(self) -> dict[str, float]:
        """Return the longest pause of any node: in its processor time, and on the clock, which
        includes the time in which others had the cores."""
        found = [ask_probe(pid, folder, END) for pid, folder in self._probes().items()]
        return {
            "pause_ms": max(one["cpu_ms"] for one in found),
            "pause_wall_ms": max(one["wall_ms"] for one in found),
        }

    def _probes(self) -> dict[int, Path]:
        return {pid: self.cluster.log_path(node).parent for node, pid in self.cluster.pids.items()}

    def configuration(self) -> str:
        version = metadata.version("coord-store")
        return (
            f"coord {version}, {self.nodes} nodes, default settings: "
            "fdatasync on a majority before every acknowledgement"
        )

    @contextmanager
    def workers(self, slots: int, queue: str, directory: Path) -> Iterator[dict[str, str]]:
        """Run `agentnode run` with a coroutine handler, in up to two processes."""
        processes = min(WORKER_PROCESSES, slots)
        with ExitStack() as stack:
            for number in range(processes):
                argv = [
                    *(sys.executable, "-m", "agentnode", "run"),
                    "bench.apps.coord_app:registry",
                    *("--queues", queue, "--slots", str(slots // processes)),
                    *("--log-level", "warning"),
                ]
                env = {"COORD_ENDPOINTS": self.connect()["endpoints"], "PYTHONPATH": str(ROOT)}
                worker = Child(argv, directory / f"worker{number}.log", env=env)
                stack.callback(worker.stop)
            yield {"queue": queue}

    @contextmanager
    def agent_worker(
        self, directory: Path, slots: int = RUNS_IN_FLIGHT, processes: int = 1
    ) -> Iterator[list[int]]:
        argv = [
            *(sys.executable, "-m", "agentnode", "run", "bench.apps.coord_agent:agent"),
            *("--slots", str(slots), "--log-level", "warning"),
        ]
        env = {"COORD_ENDPOINTS": self.connect()["endpoints"], "PYTHONPATH": str(ROOT)}
        env |= self.client_environment()
        with ExitStack() as stack:
            pids = []
            for number in range(processes):
                worker = Child(argv, directory / f"worker{number}.log", env=env)
                stack.callback(worker.stop)
                pids.append(worker.pid)
            yield pids

    def wait_for_workers(self, count: int) -> None:
        with Client(self.cluster.endpoints) as client:

            def connected() -> bool | None:
                return len(list(client.workers.list())) >= count or None

            try:
                wait_for(f"{count} workers to connect", connected, WORKERS_START_S)
            except TimeoutError as error:
                raise BenchError(str(error)) from error

    def agent_worker_counts(self, slots: int, cores: int) -> range:
        fewest = -(-slots // _MAX_WORKER_SLOTS)
        return range(fewest, fewest + cores + 1)


class RecordingSystem(CoordSystem):
    """coord, with agents that record the inputs of their steps."""

    @property
    def label(self) -> str:
        return f"{super().label} with inputs"

    def another(self) -> RecordingSystem:
        return RecordingSystem(self.nodes, self.settings)

    def client_environment(self) -> dict[str, str]:
        return {**super().client_environment(), "BENCH_RECORD_INPUTS": "1"}
