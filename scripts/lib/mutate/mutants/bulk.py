"""Bugs with which a bulk action changes what it must not."""

from __future__ import annotations

from typing import Final

from scripts.lib.mutate.mutant import Mutant, mutant

_TESTS: Final = "tests/unit/testing/test_bulk.py"

MUTANTS: Final[tuple[Mutant, ...]] = (
    mutant(
        "bulk-action-takes-newer-tasks",
        "coord/core/bulk/rules.py",
        "else run.mod_revision) <= revision",
        "else run.mod_revision) > 0",
        f"{_TESTS}::test_a_cancel_takes_only_what_existed_and_still_matches",
    ),
    mutant(
        "bulk-retry-repeats-a-second-failure",
        "coord/core/bulk/rules.py",
        "run.serial if is_unfinished else run.mod_revision",
        "run.serial",
        f"{_TESTS}::test_repeating_a_retry_does_not_retry_a_second_failure",
    ),
    mutant(
        "bulk-batch-trusts-the-search",
        "coord/core/bulk/commands.py",
        "            and task.state in states\n",
        "",
        f"{_TESTS}::test_a_task_claimed_between_search_and_batch_is_skipped",
    ),
)
