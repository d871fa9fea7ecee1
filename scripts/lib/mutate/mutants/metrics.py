"""Bugs in metrics: figures that mislead, names that leak, and scrapes without a bound."""

from __future__ import annotations

from typing import Final

from scripts.lib.mutate.mutant import Mutant, mutant

_TESTS: Final = "tests/integration/test_metrics.py"

MUTANTS: Final[tuple[Mutant, ...]] = (
    mutant(
        "followers-export-the-replicated-state",
        "coord/node/metrics/exporter.py",
        "is_leader = node.status.role is Role.LEADER",
        "is_leader = True",
        _TESTS,
    ),
    mutant(
        "secured-metrics-reveal-names",
        "coord/node/exporting.py",
        "if config.tls_dir is None else ()",
        "if True else ()",
        _TESTS,
    ),
    mutant(
        "combined-counters-go-down",
        "coord/node/metrics/groups.py",
        "max(0, total - self._last_sums[at])",
        "total - self._last_sums[at]",
        _TESTS,
    ),
    mutant(
        "a-scrape-reads-every-queue",
        "coord/node/metrics/groups.py",
        "work += self.group.cost(node.state, name)",
        "work += 0",
        _TESTS,
    ),
)
