"""Bugs in what operators and supervisors rely on: readiness and `coord doctor`."""

from __future__ import annotations

from typing import Final

from scripts.lib.mutate.mutant import Mutant, mutant

MUTANTS: Final[tuple[Mutant, ...]] = (
    mutant(
        "a-learner-is-ready",
        "coord/node/probes.py",
        "if status.role is Role.LEARNER:",
        "if False:",
        "tests/integration/test_probes.py::test_a_node_is_ready_only_if_it_votes_and_is_up_to_date",
    ),
    mutant(
        "doctor-trusts-a-former-leader",
        "coord/cli/cluster/doctor_checks.py",
        ' and one.role == "leader"',
        "",
        "tests/unit/cli/test_doctor.py",
    ),
)
