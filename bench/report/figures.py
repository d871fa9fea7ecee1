"""The figures of a run by name, and the headlines, which are the main figures for comparisons with
other systems."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from bench.report.results import REFERENCE, Results, Row
from bench.scenarios import agent_run, floor, load, workflows
from bench.scenarios.base import Scenario
from bench.scenarios.concurrency import active_agents, steady


@dataclass(frozen=True, slots=True)
class Headline:
    """One row of a scenario, or the best row of each system if there is no label.

    `figure` is the compared figure. `less` means that a smaller value is better.
    """

    title: str
    scenario: str
    label: str = ""
    figure: str = "per_second"
    less: bool = False


STEADY = Headline("Most active agents at steady state", steady.NAME, steady.MOST, "agents")
ACTIVE = Headline("Most active agents", active_agents.NAME, active_agents.MOST, "agents")
AGENTS_SMALL = Headline("Agent runs, 100 B steps", agent_run.NAME, agent_run.SMALL)
AGENTS_LARGE = Headline("Agent runs, 32 KB steps", agent_run.NAME, agent_run.LARGE)
AGENT_ALONE = Headline(
    "One agent run, latency", agent_run.NAME, agent_run.ALONE, "p50_ms", less=True
)
CYCLE = Headline("Task cycle, 1 task a call", "cycle", "64 callers, 1 task a call")
BATCH_32 = Headline("Task cycle, 32 tasks a call", "batch", "32 tasks a call, 16 callers")
BATCH_100 = Headline("Task cycle, 100 tasks a call", "batch", "100 tasks a call, 16 callers")
END_TO_END = Headline("End to end, no-op handlers", "end-to-end")
COMMIT = Headline("Durable write, latency", "commit", "put 100 B, 1 caller", "p50_ms", less=True)
LOCK = Headline("Lock + unlock, 32 callers", "lock", "32 callers")
LOCK_SERIAL = Headline("Lock + unlock, latency", "lock", "1 caller", "p50_ms", less=True)
GET = Headline("Linearizable get, 64 callers", "kv", "get, 64 callers")
GET_UNARY = Headline("Linearizable get, etcd's protocol", "unary", load.UNARY)
CHAINS = Headline("Chains of 3 no-op steps", "workflows", workflows.CHAIN)
HEADLINES = (
    *(AGENTS_SMALL, AGENTS_LARGE, AGENT_ALONE),
    *(CYCLE, BATCH_32, BATCH_100, END_TO_END, COMMIT),
    *(LOCK, LOCK_SERIAL, GET, GET_UNARY),
    CHAINS,
)


class Figures:
    """The medians of a run. None means that a figure was not measured."""

    def __init__(self, results: Results, scenarios: Sequence[Scenario]) -> None:
        self._rows = {scenario.name: rows for scenario, rows in results.all_rows(scenarios)}
        self._samples = [one for one in results.samples if one.system == REFERENCE]

    def rows(self, scenario: str, system: str = REFERENCE) -> list[Row]:
        return [row for row in self._rows.get(scenario, []) if row.system == system]

    def value(
        self, scenario: str, label: str, figure: str, system: str = REFERENCE
    ) -> float | None:
        for row in self.rows(scenario, system):
            if row.label == label:
                return row.medians.get(figure)
        return None

    def highest(self, scenario: str, figure: str) -> float | None:
        """Return this store's highest value in any row and round, which a median could hide."""
        found = (one.metrics for one in self._samples if one.scenario == scenario)
        return max((metrics[figure] for metrics in found if figure in metrics), default=None)

    def errors(self, scenario: str) -> list[str]:
        """Return the errors of this store's failed measurements."""
        return [row.error for row in self.rows(scenario) if row.error]

    def of(self, headline: Headline, system: str = REFERENCE) -> float | None:
        if headline.label:
            return self.value(headline.scenario, headline.label, headline.figure, system)
        found = [
            row.medians[headline.figure]
            for row in self.rows(headline.scenario, system)
            if headline.figure in row.medians
        ]
        return max(found, default=None)

    def ratio(self, headline: Headline, peer: str) -> float | None:
        """Return how many times better this store is than `peer`."""
        ours, theirs = self.of(headline), self.of(headline, peer)
        if not ours or not theirs:
            return None
        return theirs / ours if headline.less else ours / theirs

    def of_floor(self) -> dict[str, float]:
        """Return the measured ratios to the bare loop, by the key of the work. A ratio of times is
        better if it is smaller."""
        found = {work.key: self.value(floor.NAME, work.label, floor.RATIO) for work in floor.WORKS}
        return {key: ratio for key, ratio in found.items() if ratio is not None}

    def peers(self) -> list[str]:
        """Return the other systems, in the order in which they were measured."""
        everybody = dict.fromkeys(row.system for rows in self._rows.values() for row in rows)
        return [name for name in everybody if not name.startswith(REFERENCE)]
