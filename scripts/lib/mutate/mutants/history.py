"""Bugs in the run history."""

from __future__ import annotations

from typing import Final

from scripts.lib.mutate.mutant import Mutant, mutant

_RUNS: Final = "tests/unit/node/history/test_history_runs.py"
_BLOCKS: Final = "tests/unit/node/history/test_history_blocks.py"
_STORE: Final = "tests/unit/node/history/test_history_store.py"

MUTANTS: Final[tuple[Mutant, ...]] = (
    mutant(
        "history-shows-runs-of-any-queue",
        "coord/node/rpc/services/history/service.py",
        "check_reader(self._backend, call, found.records[0].head)",
        "pass",
        _RUNS,
    ),
    mutant(
        "erasure-crosses-namespaces",
        "coord/node/history/segment.py",
        "head.namespace == erasure.namespace",
        "True",
        _RUNS,
    ),
    mutant(
        "block-mixes-search-terms",
        "coord/node/history/blocks.py",
        "and common == shared",
        "",
        _BLOCKS,
    ),
    mutant(
        "page-repeats-a-block",
        "coord/node/history/segment.py",
        " if one.revision <= last]",
        "]",
        _BLOCKS,
    ),
    mutant(
        "replay-restores-erased-runs",
        "coord/node/history/store.py",
        "if row[0] > catalog.revision",
        "if row[0] != catalog.revision",
        _STORE,
    ),
    mutant(
        "unlisted-erasures-ignored",
        "coord/node/history/store.py",
        "if catalog.erased < batch.settings.horizon:",
        "if False:",
        _STORE,
    ),
    mutant(
        "history-releases-a-shared-value",
        "coord/node/history/counts.py",
        "if count > 1:",
        "if count > 2:",
        _STORE,
    ),
    mutant(
        "erasure-removes-parents-first",
        "coord/client/erasure/eraser.py",
        "reversed(plan.runs)",
        "plan.runs",
        "tests/unit/testing/test_erase.py::test_an_interrupted_erasure_can_be_repeated",
    ),
    mutant(
        "erasure-breaks-a-running-parent",
        "coord/client/erasure/planning.py",
        "if run.needed and (is_inside or parent in spared):",
        "if False:",
        "tests/unit/testing/test_erase.py::test_a_running_parent_of_others_is_not_broken",
    ),
    mutant(
        "wipe-keeps-the-log",
        "coord/replication/raft/snapshots/wiping.py",
        "log.start_segment()",
        "pass",
        "tests/integration/test_history.py::test_a_node_restarts_with_a_log_that_a_wipe_has_emptied",
    ),
)
