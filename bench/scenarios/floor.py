"""This store beside a bare loop that does the same durable job (`bench/floor`).

Each round measures both in turn. The ratio is taken within a round, because the speed of a machine
changes between rounds.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

from bench.harness.bench import Bench, Metrics
from bench.scenarios.base import Point, Scenario
from bench.systems.base import System
from bench.systems.coord import CoordSystem
from bench.systems.floor import FloorSystem


@dataclass(frozen=True, slots=True)
class Work:
    """One kind of work, and the `figure` that is compared. `key` is its name in the JSON."""

    key: str
    label: str
    operation: str
    values: Mapping[str, Any]
    figure: str = "per_second"


CYCLE: Final = Work("cycle_64", "cycle, 1 task a call, 64 callers", "cycle", {"callers": 64})
BATCH_32: Final = Work(
    "batch_32", "cycle, 32 tasks a call, 16 callers", "cycle", {"callers": 16, "batch": 32}
)
BATCH_100: Final = Work(
    "batch_100", "cycle, 100 tasks a call, 16 callers", "cycle", {"callers": 16, "batch": 100}
)
COMMIT: Final = Work("commit", "time of a write, 1 caller", "put", {}, "p50_ms")
WORKS: Final = (CYCLE, BATCH_32, BATCH_100, COMMIT)
NAME: Final = "floor"
RATIO: Final = "of_floor"
COMPARED: Final = ("per_second", "p50_ms", "p99_ms")


def _beside(bench: Bench, system: System) -> Mapping[str, Metrics]:
    assert isinstance(system, CoordSystem)
    with bench.fresh(FloorSystem(system.nodes)) as floor:
        return {work.label: _compare(bench, system, floor, work) for work in WORKS}


def _compare(bench: Bench, system: System, floor: System, work: Work) -> Metrics:
    ours, bare = (
        bench.run(one, bench.job(one, work.operation, **work.values)) for one in (system, floor)
    )
    found = ours | {f"floor_{name}": bare[name] for name in COMPARED if name in bare}
    if ours.get(work.figure) and bare.get(work.figure):
        found[RATIO] = ours[work.figure] / bare[work.figure]
    return found


SCENARIO: Final = Scenario(
    NAME,
    "Comparison with a minimal replicated queue",
    RATIO,
    "coord : floor",
    tuple(name for figure in COMPARED for name in (figure, f"floor_{figure}")),
    (Point(NAME, _beside, frozenset({"cycle", "put"}), only=frozenset({"coord"})),),
)
