"""Steps of LangGraph graphs with `durability="sync"`, on our checkpointer and on PostgreSQL's."""

from __future__ import annotations

from collections.abc import Mapping
from importlib.util import find_spec

from bench.errors import BenchError
from bench.harness.bench import Bench, Metrics
from bench.scenarios.base import Point, Scenario
from bench.systems.base import System

NAME = "langgraph"
ALONE = "1 thread, 100 B messages"
SMALL = "16 threads, 100 B messages"
LARGE = "16 threads, 4 KB messages"
_ROWS = {ALONE: (1, 100), SMALL: (16, 100), LARGE: (16, 4_000)}


def _measure(bench: Bench, system: System) -> Mapping[str, Metrics]:
    if find_spec("langgraph") is None:
        raise BenchError("the Python package langgraph is not installed")
    driver = f"langgraph-{system.driver}"
    return {
        label: bench.run(
            system, bench.job(system, "graph", driver=driver, callers=threads, payload_bytes=size)
        )
        for label, (threads, size) in _ROWS.items()
    }


SCENARIO = Scenario(
    NAME,
    "Checkpointed steps of LangGraph",
    "per_second",
    "steps/s",
    ("p50_ms", "p99_ms", "server_cores", "client_cores"),
    (Point(NAME, _measure, frozenset({"put"}), only=frozenset({"coord", "postgres"})),),
)
