"""What the result cache, a rate limit and a circuit breaker do for tasks that call a flaky,
rate-limited service. `bench.apps.tuning_app` simulates the service."""

from __future__ import annotations

import json
import sys
from collections.abc import Mapping

from bench.harness.bench import Bench, Metrics, client
from bench.scenarios.base import Point, Scenario
from bench.systems.base import System

NAME = "tuning"
NOTHING = "all off"
EVERYTHING = "cache, rate limit and breaker"
ROWS = {
    NOTHING: (),
    "cache": ("cache",),
    "rate limit": ("limit",),
    "breaker": ("breaker",),
    EVERYTHING: ("cache", "limit", "breaker"),
}
REQUESTS_A_SECOND = 120  # of `Timing.duration_s`
APP = [sys.executable, "-m", "bench.apps.tuning_app"]


def _tuning(bench: Bench, system: System) -> Mapping[str, Metrics]:
    """Run the same requests once for each row, each time in a new queue."""
    requests = max(1, round(bench.timing.duration_s * REQUESTS_A_SECOND))
    found: dict[str, Metrics] = {}
    with client(APP, bench.directory / "tuning.log") as app:
        for row, switches in ROWS.items():
            job = bench.job(system, NAME)
            run = {"queue": job.name, "requests": requests, "switches": switches}
            app.send(json.dumps({"endpoints": job.connect["endpoints"], **run}))
            found[row] = app.expect("figures", 120 + requests / 10)
    errors = max(1, found[NOTHING]["service_errors"])
    return {row: one | {"of_errors": one["service_errors"] / errors} for row, one in found.items()}


SCENARIO = Scenario(
    NAME,
    "Tasks that call a flaky, rate-limited service",
    "per_second",
    "results per second",
    ("seconds", "failed_tasks", "service_calls", "service_errors", "of_errors"),
    (Point(NAME, _tuning, frozenset(), only=frozenset({"coord"}), once=True),),
)
