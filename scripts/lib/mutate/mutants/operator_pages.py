"""Bugs with which a dashboard page overwrites an unseen change, or reports something false."""

from __future__ import annotations

from typing import Final

from scripts.lib.mutate.mutant import Mutant, mutant

_PAGES: Final = "coord/web/dashboard/pages"
_TESTS: Final = "tests/unit/web/dashboard"

MUTANTS: Final[tuple[Mutant, ...]] = (
    mutant(
        "revert-overwrites-a-newer-value",
        f"{_PAGES}/keys.py",
        '[Compare.mod_revision(name, "=", seen)]',
        "[]",
        f"{_TESTS}/test_keys.py::test_a_revert_never_overwrites_an_unseen_change",
    ),
    mutant(
        "audit-page-trusts-the-hashes",
        f"{_PAGES}/audit.py",
        " and record.follows(self.hash)",
        "",
        f"{_TESTS}/test_operations.py::test_the_audit_log_is_verified_and_paged",
    ),
    mutant(
        "settings-form-overwrites-newer-settings",
        "coord/web/dashboard/guard.py",
        'if visit.text("seen") != current.seen:',
        "if False:",
        f"{_TESTS}/test_operations.py::test_changing_a_limit_keeps_its_other_settings",
    ),
    mutant(
        "approval-of-an-unseen-request",
        f"{_PAGES}/approvals.py",
        "require_seen(visit, _subject(pending, workflow))",
        "pass",
        f"{_TESTS}/test_stale_pages.py::test_an_approval_applies_only_to_the_request_that_was_read",
    ),
    mutant(
        "decidable-approvals-reveal-unreadable-workflows",
        "coord/node/rpc/services/workflows/approvals.py",
        " and _may(caller, Verb.READ, namespace, one):",
        ":",
        "tests/unit/testing/test_operator_reads.py"
        "::test_decidable_approvals_are_those_that_the_caller_can_decide",
    ),
)
