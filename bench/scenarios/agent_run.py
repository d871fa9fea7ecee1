"""Agent runs: ten recorded steps that each return text, through each system's own Python SDK. The
caller waits for the result, and verifies it."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from bench.apps.agent_work import RUNS_IN_FLIGHT
from bench.harness.bench import Bench, Metrics
from bench.harness.job import Job
from bench.harness.workspace import need_disk
from bench.scenarios.base import Point, Scenario
from bench.systems.base import System

NAME = "agent-run"
SMALL, MEDIUM, LARGE = "100 B steps", "4 KB steps", "32 KB steps"
ALONE = "one run alone, 100 B steps"
LARGE_BYTES = 32_000
_ROWS = {
    ALONE: (100, 1),
    SMALL: (100, RUNS_IN_FLIGHT),
    MEDIUM: (4_000, RUNS_IN_FLIGHT),
    LARGE: (LARGE_BYTES, RUNS_IN_FLIGHT),
}
_WARM_UP_RUNS = 16
_DISK_BYTES_A_SECOND = 100_000_000  # of the largest steps, on all nodes together


def agent_job(bench: Bench, system: System, operation: str = "agent_run", **values: Any) -> Job:
    driver = "coord-sdk" if system.driver == "coord" else system.driver
    return bench.job(system, operation, driver=driver, **values)


def _row(bench: Bench, system: System, size: int, callers: int) -> Metrics:
    """Time a number of runs that lasts about as long as any other point. Runs finish in waves, so
    counting them within a fixed time would round the rate to a multiple of the callers."""

    def run(count: int) -> Metrics:
        job = agent_job(bench, system, payload_bytes=size, callers=callers, count=count)
        return bench.run(system, job)

    rate = run(max(callers, _WARM_UP_RUNS))["per_second"]
    return run(max(round(rate * bench.timing.duration_s), 2 * callers))


def _measure(bench: Bench, system: System) -> Mapping[str, Metrics]:
    """Start a new system for each round, so that none works off data while another is measured."""
    timing = bench.timing
    need_disk(bench.directory, 2 * (timing.warmup_s + timing.duration_s) * _DISK_BYTES_A_SECOND)
    with bench.fresh(system.another()) as own, own.agent_worker(bench.new_directory("worker")):
        bench.run(own, agent_job(bench, own, count=1))  # waits until the worker has started
        return {label: _row(bench, own, *row) for label, row in _ROWS.items()}


SCENARIO = Scenario(
    NAME,
    f"Agent runs of ten steps, {RUNS_IN_FLIGHT} in flight",
    "per_second",
    "runs/s",
    ("p50_ms", "p99_ms", "server_cores", "client_cores"),
    (Point(NAME, _measure, frozenset({"agent_run"}), own=True),),
)
