"""The checker of steps and effects: what has really happened against what the tasks tell."""

from __future__ import annotations

from typing import Any

import pytest

from chaos.checkers import CHECKERS
from chaos.checkers.result import CheckBounds, CheckResult
from tests.support.chaos_histories import history

Note = tuple[str, str, int, str]
RAN, TOLD = ("ran", "s1", 5, "x"), ("returned", "s1", 5, "x")
HAPPENED = ("happened", "e1", 5, "y")


def judge(*notes: Note, tells: str | None = "y") -> CheckResult:
    """`notes`: what, key, token, outcome. `tells`: the outcome of the effect as the task has it."""
    result = {"task_id": "t1", "attempt": 2, "outcomes": {"s1": "x", "e1": tells}}
    task = {"task": "t1", "payload": "p", "state": "COMPLETED", "attempt": 2, "result": result}
    seen = [{"task": "t1", "what": w, "key": k, "token": t, "outcome": o} for w, k, t, o in notes]
    made: list[Any] = [
        (0, 1, "submit", None, "p", "ok", {"task": "t1", "payload": "p"}),
        (2, 3, "list-tasks", None, None, "ok", [task]),
        (4, 5, "look-outside", None, None, "ok", seen),
    ]
    return CHECKERS["journal"](history(*made), CheckBounds())


@pytest.mark.parametrize(
    ("notes", "complaint"),
    [
        ([RAN, TOLD, HAPPENED], ""),
        ([RAN, ("ran", "s1", 7, "x"), ("returned", "s1", 7, "x")], ""),  # it was never recorded
        ([RAN, ("ran", "s1", 7, "z"), ("returned", "s1", 7, "z"), RAN], ""),  # a zombie runs on
        ([RAN, TOLD, ("ran", "s1", 7, "z")], "ran it, although 5 had its outcome"),
        ([RAN, TOLD, ("returned", "s1", 7, "z")], "it returned x, and then z"),
        ([HAPPENED, ("happened", "e1", 7, "z")], "it happened 2 times, under the tokens 5, 7"),
        ([("happened", "e1", 7, "z")], "its outcome is z, but the task tells y"),
        ([RAN, ("child", "c0", 5, "t2"), ("child", "c0", 7, "t2")], ""),  # it was retried
        ([RAN, ("child", "c0", 5, "t2"), ("child", "c0", 7, "t3")], "2 children: t2, t3"),
    ],
)
def test_steps_and_effects(notes: list[Note], complaint: str) -> None:
    result = judge(*notes)
    assert result.valid is (not complaint), result.anomalies
    assert complaint in "".join(result.anomalies)


def test_an_effect_of_which_nobody_knows_is_counted() -> None:
    result = judge(RAN, TOLD, HAPPENED, tells=None)
    assert result.valid is True
    assert result.facts["effects_of_unknown_outcome"] == 1


def test_without_a_look_outside_there_is_no_verdict() -> None:
    assert judge().valid == "unknown"
