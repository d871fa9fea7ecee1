"""Bugs with which tracing changes a request, or a run leaves its trace."""

from __future__ import annotations

from typing import Final

from scripts.lib.mutate.mutant import Mutant, mutant

_TESTS: Final = "tests/unit/testing/test_tracing.py"

MUTANTS: Final[tuple[Mutant, ...]] = (
    mutant(
        "trace-context-changes-the-digest",
        "coord/core/tasks/commands/submit.py",
        "field(default=(), hash=False)",
        "field(default=())",
        f"{_TESTS}::test_the_context_is_in_no_digest_and_is_ignored_by_older_levels",
    ),
    mutant(
        "batched-tasks-share-one-trace",
        "coord/client/tasks/tracing.py",
        "traces[:1] if is_shared else traces",
        "traces[:1]",
        f"{_TESTS}::test_callers_that_share_a_request_keep_their_traces",
    ),
)
