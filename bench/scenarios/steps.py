"""Steps of running tasks, which are recorded in their journals: how many a second, and the time of
one beside that of a durable write."""

from __future__ import annotations

from collections.abc import Mapping

from bench.harness.bench import Bench, Metrics
from bench.scenarios.base import Point, Scenario
from bench.systems.base import System

TASKS = 64
SIDE_BY_SIDE = f"steps of {TASKS} tasks side by side"
ALONE = "steps of one task"


def _steps(bench: Bench, system: System) -> Mapping[str, Metrics]:
    """Measure single steps and single writes one right after the other."""
    many = bench.run(system, bench.job(system, "step", callers=TASKS))
    write = bench.run(system, bench.job(system, "put", callers=1))
    step = bench.run(system, bench.job(system, "step", callers=1))
    slower = step["p50_ms"] / write["p50_ms"] if write["p50_ms"] else 0.0
    return {
        SIDE_BY_SIDE: many,
        ALONE: step | {"times_slower": slower},
        "durable writes of one caller": write,
    }


SCENARIO = Scenario(
    "steps",
    "Recorded steps of running tasks",
    "per_second",
    "per second",
    ("times_slower", "p50_ms", "p99_ms"),
    (Point("steps", _steps, frozenset({"step"}), only=frozenset({"coord"})),),
)
