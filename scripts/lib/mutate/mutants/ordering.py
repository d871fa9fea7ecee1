"""Bugs in the order of queues, and in what tenants are charged for."""

from __future__ import annotations

from typing import Final

from scripts.lib.mutate.mutant import Mutant, mutant

_MODEL: Final = "tests/property/test_order_model.py"
_UNIT: Final = "tests/unit/core/test_ordering.py"

MUTANTS: Final[tuple[Mutant, ...]] = (
    mutant(
        "ageing-forgets-the-speed",
        "coord/core/tasks/queues/ranks.py",
        "weight, size = value + hints.weight, hints.size",
        "weight, size = hints.weight, value + hints.size",
        _UNIT,
    ),
    mutant(
        "sorting-anew-counts-a-task-twice",
        "coord/core/tasks/queues/chores.py",
        "rest.last = serial - 1",
        "rest.last = serial - 2",
        _MODEL,
    ),
    mutant(
        "second-change-of-the-order-is-lost",
        "coord/core/tasks/queues/chores.py",
        "if in_force(queue.order) != rest.after:",
        "if False:",
        _UNIT,
    ),
    mutant(
        "views-have-accounts-of-their-own",
        "coord/core/scheduling/backlog.py",
        "if tenants is not None and not self._is_view and (tenant or len(tenants)):",
        "if tenants is not None and (tenant or len(tenants)):",
        _MODEL,
    ),
    mutant(
        "estimates-are-never-corrected",
        "coord/core/scheduling/tenants.py",
        "account.passed = max(0, account.passed + rise)",
        "pass",
        _UNIT,
    ),
)
