"""Bugs in the dashboard's safeguards."""

from __future__ import annotations

from typing import Final

from scripts.lib.mutate.mutant import Mutant, mutant

_LOGIN: Final = "tests/unit/web/dashboard/test_login.py"

MUTANTS: Final[tuple[Mutant, ...]] = (
    mutant(
        "action-without-csrf-check",
        "coord/web/dashboard/app.py",
        "await login.read_trusted_form(visit, visit.settings.max_body_bytes)",
        "await visit.read_form(visit.settings.max_body_bytes)",
        _LOGIN,
    ),
    mutant(
        "read-only-dashboard-acts",
        "coord/web/dashboard/app.py",
        "if visit.settings.read_only:",
        "if False:",
        _LOGIN,
    ),
    mutant(
        "any-user-kills-the-leader",
        "coord/web/dashboard/pages/remedies.py",
        "await visit.client.cluster.transfer_leader(leader)",
        "pass",
        _LOGIN,
    ),
    mutant(
        "names-become-html",
        "coord/web/dashboard/rendering.py",
        "autoescape=True,",
        "autoescape=False,",
        "tests/unit/web/dashboard/test_run_pages.py",
    ),
    mutant(
        "bulk-action-reaches-later-runs",
        "coord/web/dashboard/pages/bulk.py",
        "_conditions(where), revision, total,",
        "_conditions(where), 2**62, total,",
        "tests/unit/web/dashboard/test_run_pages.py",
    ),
)
