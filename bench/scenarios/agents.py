"""The cost of connected agents that wait for work."""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Mapping

from bench.harness.bench import Bench, Metrics, client
from bench.harness.workspace import cpu_seconds
from bench.scenarios.base import Point, Scenario
from bench.systems.base import System
from bench.systems.coord import CoordSystem

AGENTS = [sys.executable, "-m", "bench.clients.agents_process"]
SETTLE_S = 3.0  # the time for the work that starting and opening sessions has caused


def _agents(bench: Bench, system: System) -> Mapping[str, Metrics]:
    """Measure the CPU time of each node while it is idle, and the task cycle beside the waiting
    agents.

    Each measurement uses a new cluster, so that no earlier work is still being cleaned up.
    """
    assert isinstance(system, CoordSystem)
    found = {"no agent": _beside(bench, CoordSystem(system.nodes), 0)}
    for count in bench.timing.agents:
        found[f"{count:,} agents"] = _beside(bench, CoordSystem(system.nodes), count)
    return found


def _beside(bench: Bench, system: CoordSystem, count: int) -> Metrics:
    with bench.fresh(system), client(AGENTS, bench.directory / "agents.log") as agents:
        endpoints = system.connect()["endpoints"]
        agents.send(json.dumps({"endpoints": endpoints, "agents": count}))
        agents.expect("ready", 120)
        idle = idle_cpu(bench, system)
        cycle = bench.run(system, bench.job(system, "cycle", callers=64))
        return idle | {"per_second": cycle["per_second"]}


def idle_cpu(bench: Bench, system: CoordSystem) -> Metrics:
    """Return the CPU use of the busiest node and of all nodes, in percent of a core."""
    pids = system.pids()
    time.sleep(SETTLE_S)
    before, start = [cpu_seconds([pid]) for pid in pids], time.monotonic()
    time.sleep(bench.timing.idle_s)
    seconds = time.monotonic() - start
    used = [100 * (cpu_seconds([pid]) - b) / seconds for pid, b in zip(pids, before, strict=True)]
    return {"busiest_node_percent": max(used), "all_nodes_percent": sum(used)}


SCENARIO = Scenario(
    "agents",
    "Idle CPU use with connected workers, and the task cycle alongside them",
    "busiest_node_percent",
    "% of a core",
    ("all_nodes_percent", "per_second"),
    (Point("agents", _agents, frozenset({"hold"}), only=frozenset({"coord"}), once=True),),
    higher_is_better=False,
)
