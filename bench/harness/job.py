"""The job of a client process, and its outcome. Both are sent as JSON."""

from __future__ import annotations

import dataclasses
import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

GAP_MS = 5.0
PERCENTILES = (("p50_ms", 500), ("p99_ms", 990), ("p999_ms", 999))


@dataclass(frozen=True, slots=True)
class Job:
    """One measurement.

    `driver` names the client code, and `connect` has the addresses that its system reports. `name`
    makes the job's queues and keys unique.

    In a closed loop, each of the `callers` begins an operation when its previous one has ended. In
    an open loop (`rate` > 0), operations begin at random moments, `rate` per second on average,
    whether or not earlier ones have ended. With `count` > 0, the job ends after that many
    operations instead of after a time.
    """

    driver: str
    operation: str
    name: str
    connect: Mapping[str, str] = field(default_factory=dict)
    callers: int = 1
    batch: int = 1
    payload_bytes: int = 100
    warmup_s: float = 1.0
    duration_s: float = 5.0
    rate: float = 0.0
    count: int = 0
    seed: int = 1
    model_call_s: float = 0.0  # the duration of each step of an agent run
    shape: str = ""  # of a long run: see `bench.apps.shapes`
    window_s: float = 0.0  # if set, an open loop reports each window instead of one outcome

    def to_json(self) -> str:
        return json.dumps(dataclasses.asdict(self))

    @classmethod
    def from_json(cls, text: str) -> Job:
        return cls(**json.loads(text))


@dataclass(frozen=True, slots=True)
class Outcome:
    """The measurements of a client process.

    `units` counts tasks, keys or locks, depending on the job. `latencies` are those of whole
    operations, by the names in `PERCENTILES`.
    """

    units: int
    seconds: float
    operations: int
    latencies: Mapping[str, float]
    longest_gap_ms: float = 0.0  # closed loop: between the ends of two operations
    gaps: Sequence[Sequence[float]] = ()  # gaps of at least `GAP_MS`: (begin in s, length in ms)
    unfinished: int = 0  # open loop: begun in the window, but not ended long after it
    units_by_second: Sequence[int] = ()  # closed loop

    @property
    def per_second(self) -> float:
        return self.units / self.seconds if self.seconds > 0 else 0.0

    def metrics(self) -> dict[str, float]:
        return {
            "per_second": self.per_second,
            **self.latencies,
            "longest_gap_ms": self.longest_gap_ms,
            "operations": self.operations,
            "unfinished": self.unfinished,
        }

    def to_dict(self) -> dict[str, Any]:
        return dataclasses.asdict(self)


def percentile(ordered: Sequence[float], permille: int) -> float:
    """Return the nearest-rank percentile of values in ascending order. There must be at least
    one."""
    rank = -(-permille * len(ordered) // 1000)
    return ordered[max(rank, 1) - 1]


def latency_figures(seconds: Sequence[float]) -> dict[str, float]:
    """Return the percentiles and the maximum in milliseconds, or nothing if there is no value."""
    if not seconds:
        return {}
    ordered = sorted(seconds)
    figures = {name: percentile(ordered, permille) * 1000 for name, permille in PERCENTILES}
    return figures | {"max_ms": ordered[-1] * 1000}
