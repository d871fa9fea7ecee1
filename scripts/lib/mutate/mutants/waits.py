"""Bugs in waits and signals."""

from __future__ import annotations

from typing import Final

from scripts.lib.mutate.mutant import Mutant, mutant

_APPROVE: Final = "tests/unit/testing/test_approve.py"
_MODEL: Final = "tests/property/test_wait_model.py"
_SCENARIOS: Final = "tests/scenario/test_core_scenarios.py"

MUTANTS: Final[tuple[Mutant, ...]] = (
    mutant(
        "approval-ignores-its-roles",
        "coord/core/waits/queries.py",
        "if request.terms.roles:",
        "if False:",
        f"{_APPROVE}::test_only_a_user_with_a_role_gets_past_an_approval",
    ),
    mutant(
        "stale-decision-answers-a-newer-request",
        "coord/core/waits/approvals.py",
        "if command.request_id:",
        "if False:",
        f"{_APPROVE}::test_a_stale_decision_does_not_answer_the_next_request",
    ),
    mutant(
        "fork-reuses-an-approval",
        "coord/core/journal/forking.py",
        "decision.number <= after",
        "decision.number < after",
        f"{_APPROVE}::test_only_a_user_with_a_role_gets_past_an_approval",
    ),
    mutant(
        "decided-approval-stays-indexed",
        "coord/core/journal/state.py",
        "        if entry.state == _STEP:",
        "        if True:",
        f"{_APPROVE}::test_a_stale_decision_does_not_answer_the_next_request",
    ),
    mutant(
        "late-signal-undoes-a-time-out",
        "coord/core/waits/commands.py",
        "signal = None if is_over else",
        "signal = None if False else",
        _SCENARIOS,
    ),
    mutant(
        "signal-is-taken-twice",
        "coord/core/journal/state.py",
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
        "coord/core/tasks/lifecycle/waking.py",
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
        "agentnode/replay/execution/open_calls.py",
        "        self.count += 1\n",
        "        self.count = 1\n",
        "tests/unit/agentnode/replay/test_replay_waits.py::test_a_signal_ends_a_race_with_a_running_step",
    ),
)
