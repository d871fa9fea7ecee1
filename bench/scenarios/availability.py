"""Scenarios about the availability of a cluster: when its leaders are lost, and under maximum load.

Each scenario starts its own cluster.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor

from bench.errors import BenchError
from bench.harness.bench import Bench, Metrics
from bench.harness.job import Job
from bench.harness.killer import Killer, distribution, gap_of_each_kill
from bench.scenarios.base import Point, Scenario
from bench.systems.base import System
from bench.systems.coord import CoordSystem
from bench.systems.etcd import EtcdSystem
from bench.systems.probed import ProbedSystem

WRITERS = 6
KILL_EVERY_S = 2.5
SLACK_S = 0.5  # for each kill, for machines on which nodes take longer to start
FROZEN_S = 6.0  # etcd sometimes needs more than 4 s to replace a silent leader
LAST_S = 3.0  # long enough after the last kill to measure its whole gap


def _failover(bench: Bench, system: System) -> Mapping[str, Metrics]:
    return {f"SIGKILL to the leader, {WRITERS} writers": _gaps(bench, system, 0)}


def _lost_leader(bench: Bench, system: System) -> Mapping[str, Metrics]:
    found = _gaps(bench, system, FROZEN_S)
    if found["gap_worst_ms"] >= FROZEN_S * 1_000:
        raise BenchError(f"writes did not resume in the {FROZEN_S:.0f} s that a leader was silent")
    return {f"SIGSTOP to the leader, {WRITERS} writers": found}


def _gaps(bench: Bench, system: System, frozen_s: float) -> Metrics:
    """Kill the leader repeatedly while several writers with separate clients are active.

    Return the distribution of the longest time without a successful write after each kill.
    """
    kills, every_s, last_s = bench.timing.kills, KILL_EVERY_S + frozen_s, LAST_S + frozen_s
    duration_s = kills * (every_s + SLACK_S) + LAST_S
    own_system = CoordSystem(system.nodes) if isinstance(system, CoordSystem) else EtcdSystem()
    with bench.fresh(own_system) as own:
        job = bench.job(own, "steady_put", callers=WRITERS, duration_s=duration_s)
        killer = Killer(
            own_system, kills=kills, every_s=every_s, until_s=duration_s - last_s, frozen_s=frozen_s
        )
        try:
            outcome, _ = bench.watch(own, job, on_begin=killer.start)
        finally:
            killer.end()
    killer.check()
    gaps_ms = gap_of_each_kill(killer.at_s, outcome.gaps, duration_s)
    return distribution(gaps_ms) | {"per_second": outcome.per_second}


def _gap_scenario(
    name: str, title: str, measure: Callable[[Bench, System], Mapping[str, Metrics]]
) -> Scenario:
    systems = frozenset({"coord", "etcd"})
    return Scenario(
        name,
        title,
        "gap_p50_ms",
        "median ms",
        ("gap_min_ms", "gap_p90_ms", "gap_p99_ms", "gap_worst_ms", "kills", "per_second"),
        (Point(name, measure, frozenset({"steady_put"}), own=True, once=True, only=systems),),
        higher_is_better=False,
    )


def _saturation(bench: Bench, system: System) -> Mapping[str, Metrics]:
    """Load a cluster with two client processes that have more callers than it can serve, and count
    the elections.

    The pauses are those of the event loops of all nodes.
    """
    assert isinstance(system, CoordSystem)
    duration_s = bench.timing.saturation_s
    with bench.fresh(ProbedSystem(system.nodes)) as own:
        assert isinstance(own, ProbedSystem)
        jobs = [
            bench.job(own, operation, callers=callers, batch=batch, duration_s=duration_s)
            for operation, callers, batch in (("put", 512, 1), ("cycle", 32, 100))
        ]
        first_term = own.term()
        for node in own.probed.nodes:
            node.take()

        def work(job: Job) -> Metrics:
            return bench.watch(own, job)[0].metrics()

        with ThreadPoolExecutor(len(jobs)) as clients:
            puts, cycles = clients.map(work, jobs)
        probes = [node.take() for node in own.probed.nodes]
        last_term = own.term()
    return {
        f"saturated for {duration_s:,.0f} s": {
            "elections": last_term - first_term,
            "term_at_start": first_term,
            "term_at_end": last_term,
            "puts_per_second": puts["per_second"],
            "tasks_per_second": cycles["per_second"],
            "longest_gap_ms": puts["longest_gap_ms"],
            "pause_ms": max(probe["loop_ms"] for probe in probes),
            "pause_wall_ms": max(probe["wall_ms"] for probe in probes),
        }
    }


SCENARIOS = (
    _gap_scenario(
        "failover", "Failover: gap between successful writes after the leader is killed", _failover
    ),
    _gap_scenario(
        "lost-leader",
        "Failover: gap between successful writes after the leader's machine is lost",
        _lost_leader,
    ),
    Scenario(
        "saturation",
        "Elections under all the load a cluster can take",
        "elections",
        "elections",
        (
            *("term_at_start", "term_at_end", "puts_per_second", "tasks_per_second"),
            *("longest_gap_ms", "pause_ms", "pause_wall_ms"),
        ),
        (
            Point(
                "saturation",
                _saturation,
                frozenset({"put", "cycle"}),
                own=True,
                once=True,
                only=frozenset({"coord"}),
            ),
        ),
        higher_is_better=False,
    ),
)
