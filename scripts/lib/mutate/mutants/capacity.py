"""Bugs in quotas, and in the values that workflows keep on disk."""

from __future__ import annotations

from typing import Final

from scripts.lib.mutate.mutant import Mutant, mutant

_VALUES: Final = "tests/unit/core/test_workflow_values.py"
_FULL: Final = "tests/unit/testing/test_full_cluster.py"

MUTANTS: Final[tuple[Mutant, ...]] = (
    mutant(
        "running-work-has-no-reserve",
        "coord/node/runtime/state_quota.py",
        "full = [one for one in full if one.exhausted]",
        "pass",
        "tests/unit/node/runtime/test_state_quota.py",
    ),
    mutant(
        "a-full-cluster-costs-an-attempt",
        "agentnode/base/outcome.py",
        "if all(map(is_cluster_full, members_of(error))):",
        "if False:",
        _FULL,
    ),
    mutant(
        "child-purged-before-its-results-are-joined",
        "coord/core/workflows/lifecycle/instances.py",
        "if is_awaited(tables, workflow):",
        "if False:",
        _VALUES,
    ),
    mutant(
        "purged-workflow-keeps-its-references",
        "coord/core/workflows/lifecycle/instances.py",
        "drop_values(ctx, workflow, values_in_workflow(workflow))",
        "pass",
        _VALUES,
    ),
    mutant(
        "converted-node-stays-inline-in-its-graph",
        "coord/core/workflows/state/holding.py",
        "tables.graph(tables.workflows[key[0]]).nodes[key[1]] = node",
        "pass",
        _VALUES,
    ),
)
