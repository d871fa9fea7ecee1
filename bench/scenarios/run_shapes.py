"""Long runs that call children, sleep, fan out or chat. One run is timed at a time."""

from __future__ import annotations

from collections.abc import Mapping

from bench.apps import shapes
from bench.harness.bench import Bench, Metrics
from bench.scenarios.agent_run import agent_job
from bench.scenarios.base import Point, Scenario
from bench.systems.base import System

NAME = "run-shapes"
_ROWS = {
    "300 rounds of a step and a child": (shapes.CHILD, 300),
    f"100 rounds of a step and a child of {shapes.SLOW_CHILD_MS} ms": (shapes.SLOW_CHILD, 100),
    f"300 rounds of a step and a sleep of {shapes.SLEEP_MS} ms": (shapes.SLEEP, 300),
    "1,000 children at the same time": (shapes.FAN_OUT, 1_000),
    "200 turns of a chat": (shapes.CHAT, 200),
}
_WARM_UP_ROUNDS = 10


def _row(bench: Bench, system: System, shape: str, rounds: int) -> Metrics:
    for batch in (_WARM_UP_ROUNDS, rounds):
        job = agent_job(bench, system, "shaped_run", shape=shape, batch=batch, count=1)
        metrics = bench.run(system, job)
    return metrics


def _measure(bench: Bench, system: System) -> Mapping[str, Metrics]:
    with bench.fresh(system.another()) as own, own.agent_worker(bench.new_directory("worker")):
        return {label: _row(bench, own, *row) for label, row in _ROWS.items()}


SCENARIO = Scenario(
    NAME,
    "One long run",
    "p50_ms",
    "ms",
    ("server_cores", "client_cores"),
    (Point(NAME, _measure, frozenset({"shaped_run"}), own=True),),
    higher_is_better=False,
)
