"""Bugs in waits and signals."""

from __future__ import annotations

from typing import Final

from scripts.lib.mutate.mutant import Mutant, mutant

_MODEL: Final = "tests/property/test_wait_model.py"
_SCENARIOS: Final = "tests/scenario/test_core_scenarios.py"

MUTANTS: Final[tuple[Mutant, ...]] = (
    mutant(
        "late-signal-undoes-a-time-out",
        "coord/core/waits/commands.py",
        "signal = None if is_over else",
        "signal = None if False else",
        _SCENARIOS,
    ),
    mutant(
        "signal-is-taken-twice",
        "coord/core/waits/commands.py",
        "signals.unread[name].popleft()",
        "signals.unread[name].rotate()",
        _MODEL,
    ),
    mutant(
        "signal-does-not-wake",
        "coord/core/waits/commands.py",
        "and command.name in wait.names",
        "and wait.names == (command.name,)",
        _MODEL,
    ),
    mutant(
        "wait-counts-as-an-attempt",
        "coord/core/tasks/attempts/suspension.py",
        "    task.attempt -= 1  # the next holder continues this attempt\n",
        "",
        _SCENARIOS,
    ),
    mutant(
        "concurrency-key-is-given-away-meanwhile",
        "coord/core/tasks/transitions.py",
        "task.wait is not None and task.wait.keeps",
        "task.wait is None",
        _SCENARIOS,
    ),
    mutant(
        "wait-cuts-off-a-step",
        "agentnode/replay/run.py",
        "            self._open += 1\n",
        "            self._open = 1\n",
        "tests/unit/testing/test_replay_waits.py::test_a_signal_ends_a_race_with_a_running_step",
    ),
)
