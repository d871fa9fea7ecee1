"""A worker's CPU time for a step under the strict rules, compared with the default rules.
`bench.apps.strict_steps_app` has the handlers."""

from __future__ import annotations

import json
import sys
from collections.abc import Mapping

from bench.harness.bench import Bench, Metrics, client
from bench.scenarios.base import Point, Scenario
from bench.systems.base import System

NAME = "strict-steps"
ROWS = {
    "scalar arguments": "scalars",
    "growing list of messages": "messages",
    "method of an object": "method",
    "fan-out": "fan_out",
}
PAIRS_A_SECOND = 4  # of `Timing.duration_s`
APP = [sys.executable, "-m", "bench.apps.strict_steps_app"]


def _strict_steps(bench: Bench, system: System) -> Mapping[str, Metrics]:
    pairs = max(1, round(bench.timing.duration_s * PAIRS_A_SECOND))
    found: dict[str, Metrics] = {}
    with client(APP, bench.directory / f"{NAME}.log") as app:
        for row, handler in ROWS.items():
            job = bench.job(system, NAME)
            run = {"queue": job.name, "handler": handler, "pairs": pairs}
            app.send(json.dumps({"endpoints": job.connect["endpoints"], **run}))
            found[row] = app.expect("figures", 120 + 10 * pairs)
    return found


SCENARIO = Scenario(
    NAME,
    "A worker's CPU time for a strict step",
    "of_default",
    "times a default step's",
    ("strict_us", "default_us"),
    (Point(NAME, _strict_steps, frozenset(), only=frozenset({"coord"})),),
    higher_is_better=False,
)
