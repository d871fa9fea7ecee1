"""Workflows of no-op tasks, beside the same tasks without a workflow; and workflows that wait for
people."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from bench.drivers.base import CHAIN_STEPS, CHAINS
from bench.harness.bench import Bench, Metrics
from bench.harness.workspace import memory_bytes
from bench.scenarios.agents import idle_cpu
from bench.scenarios.base import Point, Scenario
from bench.scenarios.end_to_end import through_workers
from bench.scenarios.memory import COORD, PAYLOAD_BYTES
from bench.systems.base import System
from bench.systems.coord import CoordSystem

SLOTS: Final = 64
MAP_ITEMS: Final = 10_000
ASKERS: Final = 256
PLAIN: Final = "the same tasks without a workflow"
AWAITED: Final = f"such tasks, each awaited, {CHAINS} in flight"
CHAIN: Final = f"chains of {CHAIN_STEPS} steps, {CHAINS} in flight"
MAP: Final = f"a map over {MAP_ITEMS:,} items"


def _workflows(bench: Bench, system: System) -> Mapping[str, Metrics]:
    """Measure chains and, if the system has them, a map and plain tasks. Each of these is compared
    with plain tasks that are handed over and awaited in the same way."""
    found: dict[str, Metrics] = {}
    for row, operation in ((PLAIN, "end_to_end"), (AWAITED, "awaited")):
        if operation in system.operations:
            found[row] = through_workers(bench, system, SLOTS, operation)
    chain = through_workers(bench, system, SLOTS, "chain")
    found[CHAIN] = _beside(chain, found.get(AWAITED))
    if "map" in system.operations:
        found[MAP] = _beside(_map(bench, system), found.get(PLAIN))
    return found


def _map(bench: Bench, system: System) -> Metrics:
    directory = bench.new_directory("workers")
    with system.workers(SLOTS, directory.name, directory) as more:
        connect = {**system.connect(), **more}
        for items in (1, MAP_ITEMS):  # the first one waits until the workers have started
            job = bench.job(system, "map", connect=connect, batch=items, count=1, callers=1)
            found = bench.run(system, job)
    return found | {"tasks": MAP_ITEMS}


def _beside(found: Metrics, plain: Metrics | None) -> Metrics:
    return found | {"of_plain": found["per_second"] / plain["per_second"]} if plain else found


def _approvals(bench: Bench, system: System) -> Mapping[str, Metrics]:
    """Measure the memory and the idle CPU time of a cluster before and after it has very many
    workflows that wait for an approval."""
    assert isinstance(system, CoordSystem)
    count = bench.timing.approvals
    with bench.fresh(CoordSystem(system.nodes)) as own:
        assert isinstance(own, CoordSystem)

        def start(workflows: int) -> Metrics:
            values = {"payload_bytes": PAYLOAD_BYTES, "callers": ASKERS}
            return bench.run(own, bench.job(own, "ask", count=workflows, **values))

        start(ASKERS)  # the first ones pay for buffers and caches that later ones share
        idle, memory = idle_cpu(bench, own), memory_bytes(own.leader_pid())
        rate = start(count)["per_second"]
        bench.settle(own)
        grown = memory_bytes(own.leader_pid()) - memory
        return {
            approvals_row(count): idle_cpu(bench, own)
            | {
                "bytes_each": grown / count - PAYLOAD_BYTES,
                "busiest_without_percent": idle["busiest_node_percent"],
                "per_second": rate,
            }
        }


def approvals_row(count: int) -> str:
    """Return the label of the row with so many workflows."""
    return f"{count:,} workflows"


SCENARIOS: Final = (
    Scenario(
        "workflows",
        "No-op tasks in workflows, through client and worker processes",
        "per_second",
        "tasks/s",
        ("of_plain", "tasks", "server_cores", "client_cores"),
        (Point("workflows", _workflows, frozenset({"chain"})),),
    ),
    Scenario(
        "approvals",
        "Memory and idle CPU of nodes with workflows that wait for an approval",
        "bytes_each",
        "bytes",
        ("busiest_node_percent", "busiest_without_percent", "per_second"),
        (Point("approvals", _approvals, frozenset({"ask"}), own=True, only=COORD, once=True),),
        higher_is_better=False,
    ),
)
