"""The memory and disk that agent-sized data takes: under a long load, and in suspended tasks."""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, replace

from bench.apps.agent_work import QUEUE, RUNS_IN_FLIGHT
from bench.errors import BenchError
from bench.harness.bench import Bench, Metrics
from bench.harness.workspace import anonymous_bytes, disk_bytes, need_disk
from bench.scenarios.agent_run import LARGE_BYTES, agent_job
from bench.scenarios.base import Measure, Point, Scenario
from bench.sustained.memory import MB, Look, MemoryWatch, slope
from bench.systems.base import System
from bench.systems.coord import CoordSystem
from coord.client.sync import Client

LOAD, SUSPENDED = "agent-load", "suspended"
MOST_DISK_BYTES = 15_000_000_000
_SETTLED = 0.3  # the part of a long load after which memory and disk should be flat
_STALL_S = 60.0


@dataclass(frozen=True, slots=True)
class _Watched:
    system: CoordSystem
    memory: MemoryWatch
    disk: MemoryWatch

    def peaks(self) -> Metrics:
        disk = max(size for _, size in self.disk.looks)
        if disk * self.system.nodes > MOST_DISK_BYTES:
            raise BenchError(f"the nodes used more than {MOST_DISK_BYTES / MB:,.0f} MB of disk")
        return {
            "memory_mb": max(size for _, size in self.memory.looks) / MB,
            "disk_mb": disk / MB,
        }


@contextmanager
def _watched(bench: Bench, system: CoordSystem) -> Iterator[_Watched]:
    """Run a new cluster with a worker, and watch the memory and the disk of its nodes."""
    need_disk(bench.directory, MOST_DISK_BYTES)
    with bench.fresh(system), system.agent_worker(bench.new_directory("worker")):
        pids = system.cluster.pids
        folders = {pid: system.cluster.log_path(node).parent for node, pid in pids.items()}
        memory = MemoryWatch(lambda: pids, 0.25, anonymous_bytes)
        disk = MemoryWatch(lambda: pids, 1.0, lambda pid: disk_bytes(folders[pid]))
        memory.start()
        disk.start()
        try:
            yield _Watched(system, memory, disk)
        finally:
            memory.end()
            disk.end()


def _growth_mb_per_min(looks: list[Look]) -> float:
    return slope(looks[int(len(looks) * _SETTLED) :]) * 60 / MB


def _load(bench: Bench, system: CoordSystem, seconds: float, **options: str) -> Metrics:
    """Run agents with the largest steps. Any failed run fails the measurement. A second client
    writes one key twenty times a second, and its slowest write is the write gap."""
    with _watched(bench, system) as watched, ThreadPoolExecutor(1) as pool:
        bench.run(system, agent_job(bench, system, callers=4, count=8))
        writes = bench.job(system, "put", rate=20.0, duration_s=seconds)
        writing = pool.submit(bench.watch, system, writes)
        runs = agent_job(
            bench, system, payload_bytes=LARGE_BYTES, callers=RUNS_IN_FLIGHT, duration_s=seconds
        )
        found = bench.run(system, replace(runs, connect={**runs.connect, **options}))
        return found | {
            **watched.peaks(),
            "seconds": seconds,
            "write_gap_ms": writing.result()[0].latencies["max_ms"],
            "memory_growth_mb_per_min": _growth_mb_per_min(watched.memory.looks),
            "disk_growth_mb_per_min": _growth_mb_per_min(watched.disk.looks),
        }


def _with_defaults(bench: Bench, system: System) -> Mapping[str, Metrics]:
    assert isinstance(system, CoordSystem)
    seconds = bench.timing.agent_default_s
    return {f"default settings, {seconds:.0f} s": _load(bench, system.another(), seconds)}


def _with_short_retention(bench: Bench, system: System) -> Mapping[str, Metrics]:
    assert isinstance(system, CoordSystem)
    seconds = bench.timing.agent_steady_s
    retention_s = max(round(seconds / 10), 1)
    found = _load(bench, system.another(), seconds, retention_ms=str(retention_s * 1000))
    return {f"retention of {retention_s} s, {seconds:.0f} s": found}


def _suspended(bench: Bench, system: System) -> Mapping[str, Metrics]:
    assert isinstance(system, CoordSystem)
    tasks, own = bench.timing.suspended, system.another()
    with _watched(bench, own) as watched:
        job = agent_job(bench, own, "suspend", payload_bytes=LARGE_BYTES, callers=16, count=tasks)
        bench.run(own, job)
        _wait_until_suspended(own, tasks)
        bench.settle(own)
        at_rest = max(anonymous_bytes(pid) for pid in own.pids()) / MB
        found = watched.peaks() | {"memory_at_rest_mb": at_rest, "tasks": tasks}
    return {f"{tasks:,} tasks": found}


def _wait_until_suspended(system: CoordSystem, tasks: int) -> None:
    waiting, progress_at = 0, time.monotonic()
    with Client(system.connect()["endpoints"], timeout_ms=30_000) as client:
        while (now := client.queues.get(QUEUE).suspended) < tasks:
            if now > waiting:
                waiting, progress_at = now, time.monotonic()
            elif time.monotonic() - progress_at > _STALL_S:
                raise BenchError(f"only {waiting:,} of {tasks:,} tasks were suspended")
            time.sleep(0.5)


def _point(name: str, measure: Measure) -> Point:
    return Point(name, measure, frozenset(), own=True, only=frozenset({"coord"}), once=True)


SCENARIOS = (
    Scenario(
        LOAD,
        "A long load of agent runs with 32 KB steps: anonymous memory of the largest node",
        "memory_mb",
        "peak MB",
        (
            *("per_second", "write_gap_ms", "disk_mb"),
            *("memory_growth_mb_per_min", "disk_growth_mb_per_min"),
        ),
        (_point(LOAD, _with_defaults), _point(LOAD, _with_short_retention)),
        higher_is_better=False,
    ),
    Scenario(
        SUSPENDED,
        "Suspended tasks with 320 KB of journal each: anonymous memory of the largest node",
        "memory_mb",
        "peak MB",
        ("memory_at_rest_mb", "disk_mb"),
        (_point(SUSPENDED, _suspended),),
        higher_is_better=False,
    ),
)
