"""Bugs in the deletion of what purged workflows have spent."""

from __future__ import annotations

from typing import Final

from scripts.lib.mutate.mutant import Mutant, mutant

_SWEEP: Final = "coord/core/workflows/lifecycle/purged_budgets.py"
_TESTS: Final = "tests/unit/core/test_purged_budgets.py"

_BUGS: Final = {
    "detached-task-gets-a-new-budget": ("in task.labels if", "in () if"),
    "detached-workflow-gets-a-new-budget": ("in workflow.attributes if", "in () if"),
    "sweep-refunds-a-run-that-has-just-started": ("runs.append(own)", "pass"),
    "budget-of-a-user-is-refunded": ("if not label.startswith(RUN_LABEL_PREFIX):", "if False:"),
    "spared-spending-stays-forever": ("next_ms or ctx.now_ms + _SPARED_DELAY_MS", "next_ms"),
}

MUTANTS: Final[tuple[Mutant, ...]] = tuple(
    mutant(name, _SWEEP, right, wrong, _TESTS) for name, (right, wrong) in _BUGS.items()
)
