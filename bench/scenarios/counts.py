"""The function calls, log entries and messages of the basic operations: see `bench.counts`."""

from __future__ import annotations

from collections.abc import Mapping

from bench.counts.measure import WORKS, counted
from bench.harness.bench import Bench, Metrics
from bench.scenarios.base import Point, Scenario
from bench.systems.base import System


def _counts(bench: Bench, system: System) -> Mapping[str, Metrics]:
    with counted(bench.new_directory("counts")) as running:
        return {
            f"{work.label}: {role}": counts.figures()
            for work in WORKS.values()
            for role, counts in running.count(work).items()
            if role in work.roles
        }


SCENARIO = Scenario(
    "counts",
    "Work for each write, lock, task, batch and step",
    "calls",
    "function calls",
    ("entries", "syncs", "peer_messages", "grpc_messages", "sleeps"),
    (Point("counts", _counts, frozenset(), own=True, only=frozenset({"coord"}), once=True),),
    higher_is_better=False,
)
