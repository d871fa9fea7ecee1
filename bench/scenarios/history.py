"""The run history: its cost under load, and the time of searches over many runs."""

from __future__ import annotations

import time
from collections.abc import Mapping
from contextlib import ExitStack
from statistics import fmean
from typing import Any, Final

from bench.apps.agent_work import RUNS_IN_FLIGHT
from bench.errors import BenchError
from bench.harness.bench import Bench, Metrics
from bench.scenarios import agent_run
from bench.scenarios.base import Point, Scenario
from bench.state.history import fill, searches
from bench.systems.base import System
from bench.systems.coord import CoordSystem
from coord.client.sync import Client

COST, SEARCH = "history-cost", "history-search"
SMALL, LARGE = f"agent runs, {agent_run.SMALL}", f"agent runs, {agent_run.LARGE}"
CYCLE, BATCH = "1 task a call, 64 callers", "100 tasks a call, 16 callers"
_REPEATS: Final = 3


def slowest_row(runs: int) -> str:
    """Return the label of the row with the slowest search."""
    return f"{runs:,} runs, slowest search"


def _client(system: System) -> Client:
    return Client(system.connect()["endpoints"], timeout_ms=30_000)


def _cost(bench: Bench, _: System) -> Mapping[str, Metrics]:
    """Switch the history of one cluster off and on. Each pair of measurements is followed by one in
    the opposite order, so that a machine or a state that changes favours neither."""
    with ExitStack() as stack:
        system = stack.enter_context(bench.fresh(CoordSystem()))
        stack.enter_context(system.agent_worker(bench.new_directory("worker")))
        client = stack.enter_context(_client(system))
        bench.run(system, agent_run.agent_job(bench, system, count=1))

        def compare(job: Any) -> Metrics:
            runs = []
            for enabled in (False, True, True, False):
                client.history.configure(enabled=enabled)
                runs.append(bench.run(system, job()))
            off, first, second, off_again = [one["per_second"] for one in runs]
            on = fmean((first, second))
            return runs[1] | {"per_second": on, "of_plain": on / fmean((off, off_again))}

        def agents(size: int) -> Metrics:
            values: dict[str, Any] = {"payload_bytes": size, "callers": RUNS_IN_FLIGHT}
            warm_up = agent_run.agent_job(bench, system, count=RUNS_IN_FLIGHT, **values)
            count = round(bench.run(system, warm_up)["per_second"] * bench.timing.duration_s)
            count = max(count, 2 * RUNS_IN_FLIGHT)
            return compare(lambda: agent_run.agent_job(bench, system, count=count, **values))

        return {
            SMALL: agents(100),
            LARGE: agents(agent_run.LARGE_BYTES),
            CYCLE: compare(lambda: bench.job(system, "cycle", callers=64)),
            BATCH: compare(lambda: bench.job(system, "cycle", callers=16, batch=100)),
        }


def _search(bench: Bench, _: System) -> Mapping[str, Metrics]:
    """Fill the files of a stopped node, and time the first page of each search through a client."""
    runs, now_ms = bench.timing.state_tasks, time.time_ns() // 1_000_000
    with bench.fresh(CoordSystem(1)) as system:
        assert isinstance(system, CoordSystem)
        with _client(system) as client:
            client.history.status()  # creates the files
        node = system.kill_leader()
        fill(system.cluster.log_path(node).parent / "data" / "history", runs, now_ms)
        system.start_again(node)
        with _client(system) as client:
            disk_mb = client.history.status().database_bytes / 1e6
            found = {
                label: _time(client, label, filters, has_runs)
                for label, (filters, has_runs) in searches(runs, now_ms).items()
            }
    slowest = max(one["worst_ms"] for one in found.values())
    return {slowest_row(runs): {"worst_ms": slowest, "disk_mb": disk_mb}, **found}


def _time(client: Client, label: str, filters: dict[str, Any], has_runs: bool) -> Metrics:
    times = []
    for _ in range(_REPEATS):
        began = time.perf_counter()
        page = client.history.list(**filters)
        times.append((time.perf_counter() - began) * 1_000)
    if bool(page.runs) != has_runs:
        raise BenchError(f"the search '{label}' found {len(page.runs)} runs")
    return {"worst_ms": max(times), "best_ms": min(times), "runs": len(page.runs)}


SCENARIOS = (
    Scenario(
        COST,
        "Throughput with the run history, relative to that without",
        "per_second",
        "runs/s",
        ("of_plain", "p50_ms", "p99_ms", "pause_ms"),
        (Point(COST, _cost, frozenset(), own=True, only=frozenset({"coord"})),),
    ),
    Scenario(
        SEARCH,
        "The first page of a search of the run history",
        "worst_ms",
        "ms",
        ("best_ms", "runs", "disk_mb"),
        (Point(SEARCH, _search, frozenset(), own=True, only=frozenset({"coord"}), once=True),),
        higher_is_better=False,
    ),
)
