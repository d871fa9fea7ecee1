"""Active agents: runs of ten model calls arrive at random, at a fixed mean rate, whether or not the
system keeps up. The figure is the delay that the system adds to a run."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from statistics import mean

from bench.apps.agent_work import STEPS
from bench.harness.bench import Bench, Metrics
from bench.harness.job import Outcome
from bench.harness.load import LONGEST_WAIT_S
from bench.harness.workspace import cpu_seconds, need_disk, need_memory
from bench.scenarios.agent_run import agent_job
from bench.scenarios.base import Point, Scenario
from bench.systems.base import System
from coord.common.machine import usable_cpus

NAME = "active-agents"
MOST = "most with p99 under 1 s"
LIMIT_MS = 1_000.0
FIRST_AGENTS = 200
_MAX_AGENTS = 12_800
_BISECTIONS = 3
OUTCOME_BYTES = 2_000
_SLOTS_PER_AGENT = 1.25  # leaves capacity for bursts and for the added delay

Trial = Callable[[int], Metrics]


def row(agents: int) -> str:
    return f"{agents:,} agents"


def keeps_up(found: Metrics) -> bool:
    return not found["unfinished"] and found["added_p99_ms"] < LIMIT_MS


def added_delay(outcome: Outcome, run_s: float) -> Metrics:
    """Return the latencies minus the time of the model calls. If runs did not finish, the figures
    are lower bounds."""
    cutoff_ms = LONGEST_WAIT_S * 1000
    p50_ms, p99_ms = (outcome.latencies.get(name, cutoff_ms) for name in ("p50_ms", "p99_ms"))
    if outcome.unfinished * 99 > outcome.operations:
        p99_ms = max(p99_ms, cutoff_ms)
    return {
        "added_p50_ms": p50_ms - run_s * 1000,
        "added_p99_ms": p99_ms - run_s * 1000,
        "unfinished": outcome.unfinished,
    }


def combined(outcomes: Sequence[Outcome]) -> Outcome:
    """Merge the outcomes of callers with equal loads, averaging their percentiles."""
    timed = [one.latencies for one in outcomes if one.latencies]
    return Outcome(
        sum(one.units for one in outcomes),
        outcomes[0].seconds,
        sum(one.operations for one in outcomes),
        {name: mean(one[name] for one in timed) for name in (timed[0] if timed else ())},
        unfinished=sum(one.unfinished for one in outcomes),
    )


def search(trial: Trial) -> list[Metrics]:
    """Double the number of agents until the system falls behind, then bisect. Return all trials."""
    trials: list[Metrics] = []

    def passes(agents: int) -> bool:
        trials.append(trial(agents))
        return keeps_up(trials[-1])

    low, high = 0, FIRST_AGENTS
    while passes(high):
        if high >= _MAX_AGENTS:
            return trials
        low, high = high, 2 * high
    for _ in range(_BISECTIONS):
        middle = (low + high) // 2
        low, high = (middle, high) if passes(middle) else (low, middle)
    return trials


def with_best_workers(trial: Trial, counts: Sequence[int]) -> Metrics:
    """Add worker processes until the system keeps up, or until another one does not help."""
    best = trial(counts[0])
    for count in counts[1:]:
        if keeps_up(best):
            break
        found = trial(count)
        if _lag(found) >= _lag(best):
            break
        best = found
    return best


def _lag(found: Metrics) -> tuple[float, float]:
    return found["unfinished"], found["added_p99_ms"]


def slots_for(agents: int) -> int:
    return round(agents * _SLOTS_PER_AGENT) + 50


def _trial(bench: Bench, system: System, agents: int, workers: int) -> Metrics:
    """Measure a new system, so that an overloaded trial leaves no backlog for the next one."""
    need_memory(1e9 + agents * 400_000)
    need_disk(bench.directory, 1e9 + agents * 400_000)
    run_s = STEPS * bench.timing.model_call_s
    slots = -(-slots_for(agents) // workers)
    with (
        bench.fresh(system.another()) as own,
        own.agent_worker(bench.new_directory("worker"), slots, workers) as worker_pids,
    ):
        bench.run(own, agent_job(bench, own, count=16, callers=16))  # waits for the workers
        roles = own.pids_by_role() | {"workers": worker_pids}
        before: dict[str, float] = {}

        def used() -> dict[str, float]:
            return {role: cpu_seconds(pids) for role, pids in roles.items() if pids}

        callers = 1 if worker_pids else workers  # DBOS runs workflows in the calling process
        jobs = [
            agent_job(
                bench,
                own,
                payload_bytes=OUTCOME_BYTES,
                model_call_s=bench.timing.model_call_s,
                rate=agents / run_s / callers,
                warmup_s=0.0,
                duration_s=2 * run_s,
                seed=1 + number,
            )
            for number in range(callers)
        ]
        with ThreadPoolExecutor(callers) as pool:
            others = [pool.submit(bench.watch, own, job) for job in jobs[1:]]
            parts = [bench.watch(own, jobs[0], lambda: before.update(used()))]
            parts += [other.result() for other in others]
        cpu_s = {role: after - before[role] for role, after in used().items()}
    outcome = combined([outcome for outcome, _ in parts])
    found = {"agents": agents, "workers": workers} | added_delay(outcome, run_s)
    if outcome.operations and not outcome.unfinished:
        cpu_s["caller"] = sum(load["client_cpu_s"] for _, load in parts)
        if "leader" in cpu_s:
            cpu_s["servers"] = cpu_s["leader"] + cpu_s.get("followers", 0.0)
        else:  # PostgreSQL's backends have exited with the caller
            cpu_s["servers"] = max(load["server_cpu_s"] for _, load in parts)
        steps = STEPS * outcome.operations
        found |= {f"{role}_us": 1e6 * seconds / steps for role, seconds in cpu_s.items()}
    return found


def _measure(bench: Bench, system: System) -> Mapping[str, Metrics]:
    def trial(agents: int) -> Metrics:
        counts = system.agent_worker_counts(slots_for(agents), usable_cpus())
        return with_best_workers(lambda count: _trial(bench, system, agents, count), counts)

    if bench.timing.active_agents:
        return {row(agents): trial(agents) for agents in bench.timing.active_agents}
    trials = sorted(search(trial), key=lambda found: found["agents"])
    most = next(filter(keeps_up, reversed(trials)), {"agents": 0.0})
    return {MOST: most} | {row(int(found["agents"])): found for found in trials}


SCENARIO = Scenario(
    NAME,
    "Active agents: delay added to a run of ten model calls, and CPU time per step",
    "agents",
    "agents",
    (
        *("added_p50_ms", "added_p99_ms", "unfinished", "workers"),
        *("servers_us", "leader_us", "followers_us", "workers_us", "caller_us"),
    ),
    (Point(NAME, _measure, frozenset({"agent_run"}), own=True),),
    compared=MOST,
)
