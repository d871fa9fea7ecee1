"""The same 64 slots on one worker and on 64 workers: the CPU time of a step in each process."""

from __future__ import annotations

import sys
from collections.abc import Mapping

from bench.apps.agent_work import RUNS_IN_FLIGHT, STEPS
from bench.harness.bench import Bench, Metrics
from bench.harness.workspace import ROOT, Child, cpu_seconds, need_disk, need_memory
from bench.scenarios.agent_run import agent_job
from bench.scenarios.base import Point, Scenario
from bench.scenarios.concurrency.active_agents import OUTCOME_BYTES
from bench.systems.base import System
from bench.systems.coord import CoordSystem

NAME = "many-workers"
ONE, MANY = f"1 worker with {RUNS_IN_FLIGHT} slots", f"{RUNS_IN_FLIGHT} workers with 1 slot"
_RUNS_PER_SECOND = 128  # of `Timing.duration_s`; a fixed number of runs keeps the states alike
_NEEDED_BYTES = 2e9


def _row(bench: Bench, system: CoordSystem, workers: int) -> Metrics:
    need_memory(_NEEDED_BYTES)
    need_disk(bench.directory, _NEEDED_BYTES)
    own = system.another()
    with bench.fresh(own):
        argv = [sys.executable, "-m", "bench.apps.worker_host"]
        argv += [str(workers), str(RUNS_IN_FLIGHT // workers)]
        env = {"COORD_ENDPOINTS": own.connect()["endpoints"], "PYTHONPATH": str(ROOT)}
        log = bench.new_directory("worker") / "host.log"
        host = Child(argv, log, env=env | own.client_environment())
        try:
            own.wait_for_workers(workers)
            return _saturate(bench, own, host.pid)
        finally:
            host.kill()


def _saturate(bench: Bench, system: System, host_pid: int) -> Metrics:
    roles = system.pids_by_role() | {"workers": [host_pid]}
    before: dict[str, float] = {}

    def used() -> dict[str, float]:
        return {role: cpu_seconds(pids) for role, pids in roles.items()}

    for runs in (RUNS_IN_FLIGHT, round(bench.timing.duration_s * _RUNS_PER_SECOND)):  # warms up
        job = agent_job(
            bench, system, payload_bytes=OUTCOME_BYTES, callers=RUNS_IN_FLIGHT, count=runs
        )
        outcome, load = bench.watch(system, job, lambda: before.update(used()))
    cpu_s = {role: after - before[role] for role, after in used().items()}
    cpu_s["caller"] = load["client_cpu_s"]
    cpu_s["total"] = sum(cpu_s.values())
    steps = STEPS * outcome.operations
    return outcome.metrics() | {f"{role}_us": 1e6 * one / steps for role, one in cpu_s.items()}


def _measure(bench: Bench, system: System) -> Mapping[str, Metrics]:
    assert isinstance(system, CoordSystem)
    return {ONE: _row(bench, system, 1), MANY: _row(bench, system, RUNS_IN_FLIGHT)}


_SYSTEMS = frozenset({"coord", "checkout"})
SCENARIO = Scenario(
    NAME,
    f"The leader's CPU time per step, with {RUNS_IN_FLIGHT} runs of instant steps in flight",
    "leader_us",
    "µs",
    ("followers_us", "workers_us", "caller_us", "total_us", "per_second", "p50_ms"),
    (Point(NAME, _measure, frozenset({"agent_run"}), own=True, only=_SYSTEMS),),
    higher_is_better=False,
)
