"""Pauses and cleanups hold in simulated clusters and on one state machine."""

import pytest

from chaos.sim.invariants import Violation
from chaos.sim.plan import make_plan
from chaos.sim.runner import run_one
from chaos.sim.workloads.controls import ControlMoves
from tests.support.lock_trials import LockTrial

pytestmark = pytest.mark.slow
CONTROLS = "coord.core.tasks.controls.Controls"
# A violation, and the function of the core that causes it by doing nothing.
BUGS = [
    ("claimed during a pause", "coord.core.tasks.holding.paused_by"),
    ("started before", "coord.core.tasks.transitions.mark_active"),
    ("passed on before child", "coord.core.locks.of_runs._begin_wait"),
    ("got its key before", "coord.core.tasks.covering.keep_turns"),
    ("although its parent is dead", "coord.core.children.orphans._pause"),
    ("although its parent is not dead", "coord.core.children.controls.review_orphans"),
    ("has not started", f"{CONTROLS}.exit"),
    (
        "retried after its cleanup|started before",
        "coord.core.tasks.lifecycle.readmitting.check_readmission",
    ),
]


@pytest.mark.parametrize(("violation", "function"), BUGS)
def test_a_planted_bug_is_caught(violation, function, monkeypatch):
    monkeypatch.setattr(function, lambda *_, **__: None)
    if "mark_active" in function:  # a key would pass on too early first
        monkeypatch.setattr("chaos.sim.waiting.WaitChecks.check", lambda *_: [])
    monkeypatch.setattr("tests.support.lock_trials.check_state", lambda *_: None)
    with pytest.raises(Violation, match=violation):  # noqa: PT012 - the first seed that finds it
        for seed in range(20):
            LockTrial(seed, ControlMoves).run()


@pytest.mark.parametrize("seeds", [range(2), pytest.param(range(2, 200), marks=pytest.mark.long)])
@pytest.mark.timeout(1_800)
def test_on_one_state_machine(seeds):
    for seed in seeds:
        (trial := LockTrial(seed, ControlMoves)).run()
        assert trial.accepted["PauseTask"]


@pytest.mark.parametrize(
    "seed", [0, *[pytest.param(n, marks=pytest.mark.long) for n in range(1, 12)]]
)
def test_through_faults(seed):
    assert run_one(make_plan(seed, profile="controls")).failure is None
