"""Bugs with which a workspace no longer matches its run's journal."""

from __future__ import annotations

from typing import Final

from scripts.lib.mutate.mutant import Mutant, mutant

_TESTS: Final = "tests/unit/agentnode/workspace"

MUTANTS: Final[tuple[Mutant, ...]] = (
    mutant(
        "files-of-a-discarded-step-stay",
        "agentnode/workspace/recovery.py",
        "gone.append(member)",
        "pass",
        f"{_TESTS}/test_following.py::test_a_retry_from_a_step_returns_to_its_files",
    ),
    mutant(
        "next-try-finds-the-files-of-the-last",
        "agentnode/workspace/groups.py",
        "await workspace.switch(workspace.tree, own, keep=changes.keys() - own.keys())",
        "await workspace.save(changes, [])",
        f"{_TESTS}/test_following.py::test_each_try_of_a_step_begins_with_the_same_files",
    ),
    mutant(
        "sweep-removes-a-workspace-in-use",
        "agentnode/workspace/disk.py",
        "_locked(path, waits=False)",
        "os.open(path, os.O_RDONLY)",
        f"{_TESTS}/test_mistakes.py::test_a_new_worker_removes_only_the_directories_of_dead_ones",
    ),
    mutant(
        "workspace-shares-its-path-with-a-survivor",
        "agentnode/workspace/home.py",
        "return {one.pid for one in found} - own",
        "return set()",
        f"{_TESTS}/test_paths.py::test_a_run_moves_away_from_a_predecessor_and_stays_there",
    ),
    mutant(
        "retry-replaces-an-open-database",
        "agentnode/workspace/workspace.py",
        "raise ReplayAgainError(_STILL_OPEN.format(paths=described([*paths])))",
        "pass",
        f"{_TESTS}/test_background.py::test_a_retry_loses_nothing_of_an_open_database",
    ),
)
