"""Tasks with a named limit and a concurrency key: their cycle beside that of plain tasks, and the
cost of a claim while most keys of a deep queue are blocked."""

from __future__ import annotations

from collections.abc import Mapping
from statistics import median

from bench.bounds.claims import Claims
from bench.harness.bench import Bench, Metrics
from bench.scenarios.base import Point, Scenario
from bench.systems.base import System
from coord.pb.scheduling_pb2 import Needs

CALLERS = 64
KEYS = 10_000
BLOCKED = 9_000
FEWEST = 2  # tasks of each key, at least
LIMIT = "limit"
SLOTS = 1_000_000
AT_ONCE = 500
CLAIMS = 1_000
EMPTY = "claim in the state machine, empty queue"
BLOCKED_ROW = "claim in the state machine, 90 % of 10,000 keys blocked"


def _cycles(bench: Bench, system: System) -> Mapping[str, Metrics]:
    """Measure both kinds of tasks, one right after the other."""
    plain = bench.run(system, bench.job(system, "cycle", callers=CALLERS))
    limited = bench.run(system, bench.job(system, "limited_cycle", callers=CALLERS))
    slower = plain["per_second"] / limited["per_second"] if limited["per_second"] else 0.0
    return {
        f"cycle, {CALLERS} callers, plain": plain,
        f"cycle, {CALLERS} callers, a limit and a key": limited | {"times_slower": slower},
    }


def _claims(bench: Bench, system: System) -> Mapping[str, Metrics]:
    """Measure claims of one task, without a cluster."""
    empty = _ms_each(0)
    tasks = max(bench.timing.state_tasks, FEWEST * KEYS)
    blocked = _ms_each(tasks)
    return {
        EMPTY: {"per_second": 1_000 / empty, "p50_ms": empty},
        BLOCKED_ROW: {
            "per_second": 1_000 / blocked,
            "p50_ms": blocked,
            "times_slower": blocked / empty,
            "pending": tasks - BLOCKED,
        },
    }


def _ms_each(tasks: int) -> float:
    """Return the median time of a claim beside so many tasks, which take turns with the keys."""
    claims = Claims()
    claims.set_limit(LIMIT, SLOTS)
    claims.submit([_needs(number % KEYS) for number in range(tasks)])
    blocked = 0
    while tasks and blocked < BLOCKED:
        blocked += len(claims.claim(min(AT_ONCE, BLOCKED - blocked)).tasks)
    times = []
    for number in range(CLAIMS):
        claims.submit([_needs(BLOCKED + number)])
        claimed = claims.claim()
        claims.complete(claimed.tasks)
        times.append(claimed.took_ms)
    return median(times)


def _needs(key: int) -> Needs:
    return Needs(limits={LIMIT: 1}, concurrency_key=f"key{key}", concurrency_limit=1)


COORD = frozenset({"coord"})
SCENARIO = Scenario(
    "limits",
    "Tasks with a named limit and a concurrency key",
    "per_second",
    "per second",
    ("times_slower", "p50_ms", "p99_ms", "pending"),
    (
        Point("limits", _cycles, frozenset({"limited_cycle"}), only=COORD),
        Point("limits", _claims, frozenset(), own=True, only=COORD, once=True),
    ),
)
