"""Active agents on a cluster that loses most of its CPU time for a while, and then gets it back."""

from __future__ import annotations

import itertools
from collections.abc import Mapping, Sequence
from statistics import mean

from bench.harness.bench import Bench, Metrics
from bench.harness.throttle import throttled
from bench.harness.workspace import family_pids
from bench.scenarios.base import Point, Scenario
from bench.scenarios.concurrency.active_agents import LIMIT_MS, row
from bench.scenarios.concurrency.lasting_load import deployed
from bench.scenarios.concurrency.steady import window_rows
from bench.systems.base import System
from bench.systems.coord import CoordSystem

NAME = "starved"
CPU_SHARE = 0.1
_AGENTS = 500
_BEFORE, _STARVED, _AFTER = 2, 8, 16  # windows


def summary(
    rate: float, before: Sequence[Metrics], starved: Sequence[Metrics], after: Sequence[Metrics]
) -> Metrics:
    """Compare the starved windows with the offered rate. `recovered_s` is the time until the start
    of the windows in which no run is late any more. It is missing if the last one has late runs."""
    found = {
        "agents": before[0]["agents"],
        "kept_percent": 100 * mean(one["per_second"] for one in starved) / rate,
        "failed": sum(one["failed"] for one in (*before, *starved, *after)),
    }
    late = [starved[-1], *(one for one in after if one["added_p99_ms"] >= LIMIT_MS)]
    if late[-1] is not after[-1]:
        found["recovered_s"] = 60 * (late[-1]["minute"] - starved[-1]["minute"])
    return found


def _term(system: System) -> int:
    assert isinstance(system, CoordSystem)
    return max(one.term for one in system.cluster.status())


def _trial(bench: Bench, system: System, agents: int) -> Mapping[str, Metrics]:
    count, window_s = _BEFORE + _STARVED + _AFTER, bench.timing.starved_s / _STARVED
    with deployed(bench, system, agents) as running, running.windows(count, window_s) as windows:
        term = _term(running.system)
        before = list(itertools.islice(windows, _BEFORE))
        with throttled(family_pids([*running.system.pids(), *running.worker_pids]), CPU_SHARE):
            starved = list(itertools.islice(windows, _STARVED))
        after = list(windows)
        found = summary(running.rate, before, starved, after)
        found["elections"] = _term(running.system) - term
    return {row(agents): found} | window_rows([*before, *starved, *after])


def _measure(bench: Bench, system: System) -> Mapping[str, Metrics]:
    rows: dict[str, Metrics] = {}
    for agents in bench.timing.active_agents or (_AGENTS,):
        rows |= _trial(bench, system, agents)
    return rows


_SYSTEMS = frozenset({"coord", "checkout"})
SCENARIO = Scenario(
    NAME,
    "Active agents while nodes and workers may run only a tenth of the time, and afterwards",
    "agents",
    "agents",
    (
        *("recovered_s", "kept_percent", "elections", "failed"),
        *("per_second", "added_p99_ms", "servers_us"),
    ),
    (Point(NAME, _measure, frozenset({"agent_run"}), own=True, only=_SYSTEMS, once=True),),
)
