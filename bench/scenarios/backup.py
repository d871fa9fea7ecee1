"""A backup of a large state: its time and memory, its effect on a busy cluster, and its restore.

All steps run the real commands. Snapshots are turned off, so that they do not blur the figures."""

from __future__ import annotations

import asyncio
import json
import shutil
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from threading import Event
from typing import Any

import grpc
import psutil

from bench.errors import BenchError
from bench.harness.bench import Bench, Metrics
from bench.harness.workspace import anonymous_bytes
from bench.scenarios.base import Point, Scenario
from bench.state import scenarios as state
from bench.state.load import caller, fill
from bench.state.nodes import ProbedCluster
from bench.systems.base import System
from bench.systems.coord import CoordSystem
from bench.systems.probed import ProbedSystem

NAME = "backup"
CALLERS = 64
WINDOWS = 2  # of load, before and after the backup, and at least during it
_SAMPLE_S = 0.1
_MB = 1e6


def rows(tasks: int) -> tuple[str, str, str]:
    """Return the labels of the backup of an idle cluster, that of a busy one, and the restore."""
    return f"{tasks:,} tasks, idle", f"{tasks:,} tasks, under load", f"{tasks:,} tasks, restore"


def run_coord(*arguments: str, sample: Callable[[int], None] = lambda pid: None) -> Any:
    """Run a command and return its JSON output. `sample` gets its process ID while it runs."""
    argv = [sys.executable, "-m", "coord.cli", *arguments, "-o", "json"]
    with subprocess.Popen(argv, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
        while True:
            try:
                out, errors = process.communicate(timeout=_SAMPLE_S)
                break
            except subprocess.TimeoutExpired:
                with suppress(OSError, psutil.Error):
                    sample(process.pid)
    if process.returncode:
        raise BenchError(errors.decode(errors="replace").strip())
    return json.loads(out)


def _create(cluster: ProbedCluster, directory: Path, **options: Any) -> Any:
    return run_coord(
        "backup", "create", str(directory), "--endpoints", cluster.endpoints, **options
    )


def _idle(cluster: ProbedCluster, directory: Path) -> tuple[str, Metrics]:
    leader = cluster.leader()
    node, command = [anonymous_bytes(leader.pid)], [0]

    def sample(pid: int) -> None:
        node.append(anonymous_bytes(leader.pid))
        command.append(anonymous_bytes(pid))

    leader.take()
    began = time.monotonic()
    backup = _create(cluster, directory, sample=sample)
    return backup["path"], {
        "seconds": time.monotonic() - began,
        "pause_ms": leader.take()["cpu_ms"],
        "file_mb": backup["bytes"] / _MB,
        "node_growth_mb": (max(node) - node[0]) / _MB,
        "command_mb": max(command) / _MB,
    }


def _under_load(bench: Bench, system: ProbedSystem, directory: Path) -> Metrics:
    """Compare the task cycle during backups with the cycle before and after them."""
    cluster, done, times = system.probed, Event(), list[float]()

    def window() -> float:
        outcome, _ = bench.watch(system, bench.job(system, "cycle", callers=CALLERS))
        return outcome.per_second

    def back_up_repeatedly() -> None:
        while not done.is_set():
            began = time.monotonic()
            Path(_create(cluster, directory)["path"]).unlink()
            times.append(time.monotonic() - began)

    leader = cluster.leader()
    leader.take()
    without, during = [window() for _ in range(WINDOWS)], list[float]()
    before = leader.take()
    with ThreadPoolExecutor(1) as pool:
        backups = pool.submit(back_up_repeatedly)
        try:
            while not backups.done() and (len(during) < WINDOWS or not times):
                during.append(window())
        finally:
            done.set()
        backups.result()
    probe = leader.take()
    without += [window() for _ in range(WINDOWS)]
    return {
        "seconds": times[0],
        "pause_ms": probe["cpu_ms"],
        "pause_wall_ms": probe["wall_ms"],
        "pause_without_ms": max(before["cpu_ms"], leader.take()["cpu_ms"]),
        "of_throughput": statistics.mean(during) / statistics.mean(without),
    }


async def _restore(cluster: ProbedCluster, path: str, tasks: int) -> Metrics:
    """Destroy all nodes and restore them. On their own machines they would restore concurrently,
    so the time is that of the slowest command plus the time from the start to the first read."""
    cluster.kill_all()
    commands = []
    for node in cluster.nodes:
        shutil.rmtree(node.folder / "data")
        began = time.monotonic()
        run_coord("backup", "restore", path, "--config", str(node.folder / "node.toml"))
        commands.append(time.monotonic() - began)
    began = time.monotonic()
    cluster.start_all()
    async with caller(cluster.leader().client) as calls:
        found = (await calls.queue(state.PENDING)).ready
    if found != tasks:
        raise BenchError(f"the restored cluster has {found:,} of {tasks:,} tasks")
    return {"seconds": max(commands) + time.monotonic() - began, "command_s": max(commands)}


async def _fill(cluster: ProbedCluster, tasks: int) -> None:
    async with caller(cluster.leader().client) as calls:
        await fill(calls, state.PENDING, tasks, state.PAYLOAD_BYTES)


def _measure(bench: Bench, system: System) -> Mapping[str, Metrics]:
    assert isinstance(system, CoordSystem)
    tasks, directory = bench.timing.state_tasks, bench.new_directory("backups")
    with bench.fresh(ProbedSystem(system.nodes, state.NO_SNAPSHOTS)) as own:
        assert isinstance(own, ProbedSystem)
        try:
            asyncio.run(_fill(own.probed, tasks))
            bench.settle(own)
            path, idle = _idle(own.probed, directory)
            busy = _under_load(bench, own, directory)
            restored = asyncio.run(_restore(own.probed, path, tasks))
        except (TimeoutError, grpc.RpcError) as error:
            raise BenchError(str(error)) from error
    return dict(zip(rows(tasks), (idle, busy, restored), strict=True))


SCENARIO = Scenario(
    NAME,
    "Backup and restore of a large state",
    "seconds",
    "s",
    (
        *("pause_ms", "pause_wall_ms", "pause_without_ms", "of_throughput"),
        *("file_mb", "node_growth_mb", "command_mb", "command_s"),
    ),
    (Point(NAME, _measure, frozenset({"fill"}), own=True, only=frozenset({"coord"}), once=True),),
    higher_is_better=False,
)
