"""The scenarios `fleet` and `overload`."""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from typing import Any

import psutil

from bench.errors import BenchError
from bench.harness.bench import Bench, ClientProcess, Metrics, client
from bench.harness.workspace import cpu_seconds, need_disk
from bench.scenarios.base import Measure, Point, Scenario
from bench.systems.base import System
from bench.systems.coord import CoordSystem

PROCESS = [sys.executable, "-m", "bench.apps.fleet_process"]
HOSTS = 2
ANSWER_S = 300.0
NEEDED_BYTES = 2 << 30  # of memory, and of disk space
CALLERS = (64, 256)


@contextmanager
def _fleet(
    bench: Bench, hosts: int, workers: int, slots: int
) -> Iterator[tuple[CoordSystem, ClientProcess, list[ClientProcess]]]:
    """Run a cluster, a caller, and processes that share the workers."""
    need_disk(bench.directory, NEEDED_BYTES)
    if psutil.virtual_memory().available < NEEDED_BYTES:
        raise BenchError(f"this scenario needs {NEEDED_BYTES >> 30} GiB of free memory")
    system, logs = CoordSystem(), bench.new_directory("fleet")
    with bench.fresh(system), ExitStack() as stack:
        argv = [*PROCESS, system.connect()["endpoints"]]
        caller, *hosting = (
            stack.enter_context(client(argv, logs / f"{number}.log")) for number in range(hosts + 1)
        )
        _ask(hosting, "host", workers // hosts, slots)
        yield system, caller, hosting


def _ask(processes: Sequence[ClientProcess], name: str, *arguments: float) -> list[Any]:
    for process in processes:
        process.send(json.dumps([name, *arguments]))
    return [process.expect(name, ANSWER_S) for process in processes]


def _through_a_kill(bench: Bench, workers: int, slots: int, steps: int) -> Metrics:
    """Fill every slot with one run, and kill the leader halfway through."""
    run_s = bench.timing.fleet_run_s
    with _fleet(bench, min(HOSTS, workers), workers, slots) as (system, caller, hosts):
        leader = system.cluster.wait_for_leader()
        caller.send(json.dumps(["burst", workers * slots, run_s / steps, steps]))
        time.sleep(run_s / 2)
        killed_cpu_s = cpu_seconds([system.cluster.pids[leader]])
        system.cluster.kill(leader)
        found: Metrics = caller.expect("burst", ANSWER_S)
        return found | {
            "exited_workers": sum(_ask(hosts, "exited")),
            "server_cpu_s": killed_cpu_s + cpu_seconds(system.pids()),
            "worker_cpu_s": cpu_seconds([host.pid for host in hosts]),
        }


def _many_workers(bench: Bench, _: System) -> Mapping[str, Metrics]:
    workers = bench.timing.fleet
    return {f"{workers:,} workers with one slot": _through_a_kill(bench, workers, 1, steps=10)}


def _many_slots(bench: Bench, _: System) -> Mapping[str, Metrics]:
    slots = 10 * bench.timing.fleet
    return {f"one worker with {slots:,} slots": _through_a_kill(bench, 1, slots, steps=1)}


def _overload(bench: Bench, _: System) -> Mapping[str, Metrics]:
    timing = bench.timing
    with _fleet(bench, HOSTS, HOSTS, max(CALLERS) // HOSTS) as (_, caller, hosts):
        rates = {one: _ask([caller], "saturate", one, timing.duration_s)[0] for one in CALLERS}
        callers, best = max(rates.items(), key=lambda item: item[1])
        (found,) = _ask([caller], "flood", 2 * best, timing.fleet_run_s)
        (after,) = _ask([caller], "saturate", callers, timing.duration_s)
        found |= {
            "kept_percent": 100 * found["per_second"] / best,
            "afterwards_percent": 100 * after / best,
            "exited_workers": sum(_ask(hosts, "exited")),
        }
    return {"twice the capacity": found}


def _point(scenario: str, measure: Measure) -> Point:
    return Point(scenario, measure, frozenset({"agent_run"}), own=True, only=frozenset({"coord"}))


_LOSSES = ("failed_runs", "lost_leases", "exited_workers")
SCENARIOS = (
    Scenario(
        "fleet",
        "Time to finish one run in every slot, through a leader kill",
        "finished_s",
        "s",
        (*_LOSSES, "server_cpu_s", "worker_cpu_s"),
        (_point("fleet", _many_workers), _point("fleet", _many_slots)),
        higher_is_better=False,
    ),
    Scenario(
        "overload",
        "Share of the best throughput that remains under twice the capacity",
        "kept_percent",
        "%",
        ("per_second", "finished_s", "afterwards_percent", *_LOSSES),
        (_point("overload", _overload),),
    ),
)
