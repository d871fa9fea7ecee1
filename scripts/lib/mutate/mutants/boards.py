"""Bugs with which a board loses an update, misses a change, or leaks."""

from __future__ import annotations

from typing import Final

from scripts.lib.mutate.mutant import Mutant, mutant

_TASKS: Final = "tests/unit/testing/test_board.py"
_CORE: Final = "tests/unit/core/test_boards.py"

MUTANTS: Final[tuple[Mutant, ...]] = (
    mutant(
        "board-ignores-the-expected-version",
        "coord/core/boards/commands.py",
        "if command.expected_version is not None and command.expected_version != version:",
        "if False:",
        f"{_TASKS}::test_two_writers_of_one_key",
    ),
    mutant(
        "board-write-skips-the-lease-and-the-journal",
        "coord/core/boards/commands.py",
        "    if call is None:\n        reply:",
        "    if True:\n        reply:",
        f"{_TASKS}::test_a_former_holder_can_neither_write_nor_read",
    ),
    mutant(
        "board-watch-misses-an-earlier-change",
        "coord/core/boards/watches.py",
        " or store.version(scope, command.key) != command.version:",
        ":",
        f"{_CORE}::test_a_change_signals_the_older_watches_of_its_key_in_steps",
    ),
    mutant(
        "board-outlives-its-workflow",
        "coord/core/workflows/lifecycle/instances.py",
        "tables.tasks.boards.workflow_purged(ctx, workflow.name[0], workflow.serial)",
        "pass",
        f"{_TASKS}::test_a_fork_copies_the_board_and_a_purge_removes_it",
    ),
)
