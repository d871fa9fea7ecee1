"""Watches and leases on keys: fan-out, the cost of idle watches, grants, and mass expiry."""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import asdict
from functools import partial

from bench.clients.watches_process import Plan
from bench.harness.bench import Bench, ClientProcess, Metrics, client
from bench.harness.workspace import cpu_seconds, memory_bytes
from bench.scenarios.base import Point, Scenario
from bench.systems.base import System

PROCESS = [sys.executable, "-m", "bench.clients.watches_process"]
TIMEOUT_S = 600.0
STREAMS = 100
PACED_PER_SECOND = 5.0
GRANTS = "grant + revoke, 32 callers"
_NEEDS = frozenset({"lease"})


def fan_out_row(watchers: int, per_second: float) -> str:
    pace = f"{per_second:.0f} writes/s" if per_second else "1 writer at full speed"
    return f"{watchers:,} watchers, {pace}"


def idle_row(watches: int) -> str:
    return f"{watches:,} watches on {STREAMS} streams"


def expiry_row(leases: int) -> str:
    return f"{leases:,} leases with a key each"


@contextmanager
def _started(bench: Bench, plan: Plan) -> Iterator[ClientProcess]:
    with client(PROCESS, bench.directory / f"{plan.key}-{plan.role}.log") as process:
        process.send(json.dumps(asdict(plan)))
        process.expect("ready", TIMEOUT_S)
        yield process


def _fan_out(per_second: float, bench: Bench, system: System) -> Mapping[str, Metrics]:
    job, count = bench.job(system, "watches"), bench.timing.watchers
    plan = partial(Plan, endpoint=job.connect["leader"], key=job.name, seconds=job.duration_s)
    with (
        _started(bench, plan("read", count=count, streams=STREAMS)) as reader,
        _started(bench, plan("write", per_second=per_second)) as writer,
    ):
        before = cpu_seconds(system.pids())
        reader.send("begin")
        writer.send("begin")
        found: Metrics = writer.expect("done", TIMEOUT_S)
        found["server_cores"] = (cpu_seconds(system.pids()) - before) / job.duration_s
        return {fan_out_row(count, per_second): found | reader.expect("done", TIMEOUT_S)}


def _idle(bench: Bench, system: System) -> Mapping[str, Metrics]:
    """The figures are what the watches add to all three nodes together."""
    count, seconds = 10 * bench.timing.watchers, bench.timing.duration_s
    with bench.fresh(system.another()) as own:

        def usage() -> tuple[float, float]:
            bench.settle(own)
            before = cpu_seconds(own.pids())
            time.sleep(seconds)
            cores = (cpu_seconds(own.pids()) - before) / seconds
            return sum(map(memory_bytes, own.pids())) / 1e6, 100 * cores

        job, without = bench.job(own, "watches"), usage()
        with _started(bench, Plan("idle", job.connect["leader"], job.name, count, STREAMS)) as held:
            added = [max(0.0, now - was) for now, was in zip(usage(), without, strict=True)]
            held.send("end")
            held.expect("done", TIMEOUT_S)
    return {idle_row(count): {"memory_mb": added[0], "cpu_percent": added[1]}}


def _grants(bench: Bench, system: System) -> Mapping[str, Metrics]:
    return {GRANTS: bench.run(system, bench.job(system, "lease", callers=32))}


def _expiry(bench: Bench, system: System) -> Mapping[str, Metrics]:
    count = 100 * bench.timing.watchers
    with bench.fresh(system.another()) as own:
        job = bench.job(own, "lease")
        with _started(bench, Plan("expire", job.connect["endpoints"], job.name, count)) as process:
            own.watch_pauses()
            process.send("begin")
            found: Metrics = process.expect("done", TIMEOUT_S)
            return {expiry_row(count): found | own.longest_pauses()}


SCENARIOS = (
    Scenario(
        "watches",
        "Events that reach the watchers of one key",
        "per_second",
        "events/s",
        ("p50_ms", "p99_ms", "writes_per_second", "server_cores"),
        tuple(Point("watches", partial(_fan_out, pace), _NEEDS) for pace in (0, PACED_PER_SECOND)),
    ),
    Scenario(
        "idle-watches",
        "Cost of idle watches",
        "memory_mb",
        "MB",
        ("cpu_percent",),
        (Point("idle-watches", _idle, _NEEDS, own=True, once=True),),
        higher_is_better=False,
    ),
    Scenario(
        "leases",
        "Leases on keys that are granted and revoked",
        "per_second",
        "leases/s",
        ("p50_ms", "p99_ms", "server_cores"),
        (Point("leases", _grants, _NEEDS),),
    ),
    Scenario(
        "lease-expiry",
        "Longest pause while leases on keys expire together",
        "pause_ms",
        "ms",
        ("pause_wall_ms", "seconds"),
        (Point("lease-expiry", _expiry, _NEEDS, own=True, once=True, only=frozenset({"coord"})),),
        higher_is_better=False,
    ),
)
