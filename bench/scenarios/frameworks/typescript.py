"""The same ten-step runs on a Python and a TypeScript worker: runs per CPU second of the worker."""

from __future__ import annotations

import shutil
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager

import psutil

from bench.apps.agent_work import RUNS_IN_FLIGHT, corpus
from bench.errors import NotAvailableError
from bench.harness.bench import Bench, Metrics
from bench.harness.workspace import ROOT, Child, family_pids, memory_bytes
from bench.scenarios.agent_run import agent_job
from bench.scenarios.base import Point, Scenario
from bench.systems.base import System

NAME = "typescript"
SIZES = {"100 B steps": 100, "4 KB steps": 4_000}
_SDK = ROOT / "clients/typescript"
_RUNS_PER_SECOND = 200  # of the warm-up and the duration; both workers get the same number of runs

Start = Callable[[Bench, System], AbstractContextManager[int]]


def row(language: str, size: str) -> str:
    return f"{language}, {size}"


@contextmanager
def _python(bench: Bench, system: System) -> Iterator[int]:
    with system.agent_worker(bench.new_directory("worker")) as (pid,):
        yield pid


@contextmanager
def _typescript(bench: Bench, system: System) -> Iterator[int]:
    node = shutil.which("node", path=ROOT / ".venv/node/bin") or shutil.which("node")
    if node is None or not (_SDK / "dist/index.js").exists():
        raise NotAvailableError("the TypeScript SDK is not built; run scripts/setup-node")
    directory = bench.new_directory("worker")
    (text := directory / "corpus.txt").write_text(corpus(), encoding="utf-8")
    argv = [node, str(_SDK / "examples/bench.ts"), str(text), str(RUNS_IN_FLIGHT)]
    env = {"COORD_ENDPOINTS": system.connect()["endpoints"], **system.client_environment()}
    worker = Child(argv, directory / "worker.log", env=env)
    try:
        yield worker.pid
    finally:
        worker.stop()


def _cpu_s(pid: int) -> float:
    """Return the CPU time of all threads and descendants of a worker, including exited ones."""
    times = [psutil.Process(one).cpu_times() for one in family_pids([pid])]
    return float(sum(t.user + t.system + t.children_user + t.children_system for t in times))


def _size(bench: Bench, system: System, pid: int, size: int) -> Metrics:
    before: list[float] = []
    for seconds in (bench.timing.warmup_s, bench.timing.duration_s):
        runs = max(round(seconds * _RUNS_PER_SECOND), RUNS_IN_FLIGHT)
        job = agent_job(bench, system, payload_bytes=size, callers=RUNS_IN_FLIGHT, count=runs)
        outcome, load = bench.watch(system, job, lambda: before.append(_cpu_s(pid)))
    return outcome.metrics() | {
        "per_cpu_second": outcome.operations / (_cpu_s(pid) - before[-1]),
        "memory_mb": sum(map(memory_bytes, family_pids([pid]))) / 1e6,
        "server_cores": load["server_cores"],
    }


def _language(bench: Bench, system: System, start: Start) -> dict[str, Metrics]:
    with bench.fresh(system.another()) as own, start(bench, own) as pid:
        own.wait_for_workers(1)
        return {label: _size(bench, own, pid, size) for label, size in SIZES.items()}


def _measure(bench: Bench, system: System) -> Mapping[str, Metrics]:
    typescript, python = _language(bench, system, _typescript), _language(bench, system, _python)
    rows = {}
    for size in SIZES:
        ratio = typescript[size]["per_cpu_second"] / python[size]["per_cpu_second"]
        rows[row("Python", size)] = python[size]
        rows[row("TypeScript", size)] = typescript[size] | {"of_python": ratio}
    return rows


SCENARIO = Scenario(
    NAME,
    f"Ten-step runs per CPU second of one worker, {RUNS_IN_FLIGHT} in flight",
    "per_cpu_second",
    "runs/CPU s",
    ("of_python", "per_second", "p50_ms", "memory_mb", "server_cores"),
    (Point(NAME, _measure, frozenset({"agent_run"}), own=True, only=frozenset({"coord"})),),
)
