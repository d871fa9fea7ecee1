"""The same load on a cluster with TLS, credentials and rules, and on one without."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import ExitStack
from statistics import fmean
from typing import Any, Final

from bench.harness.bench import Bench, Metrics
from bench.scenarios.base import Point, Scenario
from bench.systems.base import System
from bench.systems.coord import CoordSystem

BATCH: Final = "100 tasks a call, 16 callers, with TLS"
CYCLE: Final = "1 task a call, 64 callers, with TLS"
_JOBS: Final[dict[str, dict[str, Any]]] = {
    BATCH: {"callers": 16, "batch": 100},
    CYCLE: {"callers": 64},
}


def _both(bench: Bench, _: System) -> Mapping[str, Metrics]:
    """Run two clusters side by side, and load one at a time. Each pair of measurements is followed
    by one in the opposite order, so that a machine that changes favours neither."""
    with ExitStack() as stack:
        plain, secured = (
            stack.enter_context(bench.fresh(CoordSystem(secure=secure))) for secure in (False, True)
        )
        found: dict[str, Metrics] = {}
        for label, values in _JOBS.items():
            runs = [
                bench.run(system, bench.job(system, "cycle", **values))
                for system in (plain, secured, secured, plain)
            ]
            without = fmean((runs[0]["per_second"], runs[3]["per_second"]))
            per_second = fmean((runs[1]["per_second"], runs[2]["per_second"]))
            ratio = per_second / without if without else 0.0
            found[label] = runs[1] | {"per_second": per_second, "of_plain": ratio}
        return found


SCENARIO = Scenario(
    "tls",
    "Task cycle with TLS and access control",
    "per_second",
    "tasks/s",
    ("of_plain", "p50_ms", "p99_ms", "pause_ms"),
    (Point("tls", _both, frozenset(), own=True, only=frozenset({"coord"})),),
)
