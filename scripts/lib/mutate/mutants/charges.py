"""Bugs with which a charge is lost, or counts twice."""

from __future__ import annotations

from typing import Final

from scripts.lib.mutate.mutant import Mutant, mutant

_CORE: Final = "tests/unit/core/test_charging.py"
_HANDLERS: Final = "tests/unit/testing/test_charges.py"

MUTANTS: Final[tuple[Mutant, ...]] = (
    mutant(
        "step-is-recorded-without-its-charges",
        "coord/core/journal/commands.py",
        "if item.report is not None:",
        "if False:",
        f"{_HANDLERS}::test_charges_add_up_with_a_crash_at_every_point",
    ),
    mutant(
        "late-charge-adds-to-the-estimate",
        "coord/core/tasks/attempts/accounts.py",
        "amount -= assumed if self._is_this_period(name, lease.ended_wall_ms) else 0",
        "pass",
        f"{_CORE}::test_a_late_report_replaces_the_estimates_of_a_use_and_of_the_tenant",
    ),
    mutant(
        "retry-is-free-outside-steps",
        "coord/core/tasks/attempts/retrying.py",
        "    end_attempt(ctx, task)",
        "    pass",
        f"{_CORE}::test_charges_add_up_however_leases_end",
    ),
    mutant(
        "earlier-charge-pays-for-an-interrupted-block",
        "coord/core/tasks/attempts/reservations.py",
        "if use.is_itemized and spending is not None:",
        "if False:",
        "tests/unit/testing/test_interrupted_blocks.py::test_each_block_pays_once",
    ),
    mutant(
        "replayed-block-pays-its-cost-again",
        "agentnode/base/limits.py",
        "self.charged or (self.called_step and not self.ran_step)",
        "self.charged",
        f"{_HANDLERS}::test_a_charge_corrects_the_estimate_of_its_block",
    ),
)
