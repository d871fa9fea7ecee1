"""`ctx.lock` holds in simulated clusters and on one state machine, and planted bugs are caught."""

from __future__ import annotations

import pkgutil
from collections import Counter

import pytest

from chaos.sim.invariants import Violation
from chaos.sim.plan import make_plan
from chaos.sim.runner import run_one
from coord.core.locks.blocks import Stage
from coord.core.locks.of_runs import set_aside
from coord.core.run_locks import outcomes
from coord.core.tasks.states import SUSPENDED
from tests.support.lock_trials import LockTrial

JOBS = "coord.core.run_locks.jobs"
STOPPING = "coord.core.tasks.attempts.stopping"
OF_RUNS = "coord.core.locks.of_runs"


def failure_of(seed):
    return run_one(make_plan(seed, profile="run-locks")).failure


def skipped(original, *arguments):
    return None


def always(original, *arguments):
    return True


def releases_when_suspended(original, ctx, tables, serial):
    task = tables.tasks.tasks.get(serial)
    for at in tables.blocks.of(serial) if task and task.state is SUSPENDED else ():
        if tables.blocks.rows[at].stage == Stage.ENTERED:
            set_aside(ctx, tables.locks, at)
    return original(ctx, tables, serial)


def refuses_at_random(original, ctx, tables, at, outcome):
    return original(ctx, tables, at, outcomes.deadlocked(ctx.level, ["none"]))


# For each violation: a function of the core, and its replacement, which gets the original.
BUGS = {
    "before its end": (f"{JOBS}._review_task", releases_when_suspended),
    "exclude each other": ("coord.core.locks.transitions.fits", always),
    "did not renew its token": (f"{OF_RUNS}.regrant", skipped),
    "back after another holder": ("coord.core.locks.blocks.Blocks.is_intact", always),
    "after the end of its task": (f"{JOBS}.set_aside", skipped),
    "is in no queue": (f"{JOBS}._tell", skipped),
    "although it could have it": ("coord.core.locks.transitions.review", skipped),
    "was not broken": ("coord.core.run_locks.deadlocks.Search.victim", skipped),
    "was told of a deadlock": (f"{JOBS}._refuse", refuses_at_random),
    "passed on while": (f"{OF_RUNS}.is_held_back", skipped),
    "was retried while": ("coord.core.locks.blocks.Stopping.retry_at_ms", lambda *arguments: 0),
    "may still be working": (f"{STOPPING}.prolong", skipped),
    "is still awaited": (f"{STOPPING}.finish", skipped),
}
FIRST_SEEDS = {"may still be working": 4}  # that have shown the bug before, which saves time


def plant(monkeypatch, violation):
    target, bug = BUGS[violation]
    original = pkgutil.resolve_name(target)
    monkeypatch.setattr(target, lambda *arguments: bug(original, *arguments))
    for module in "tests.support.lock_trials", "chaos.sim.invariants":  # the core's own checks
        monkeypatch.setattr(f"{module}.check_state", lambda *arguments: None)


@pytest.mark.slow
@pytest.mark.parametrize("violation", BUGS)
def test_a_planted_bug_is_caught(violation, monkeypatch):
    plant(monkeypatch, violation)
    with pytest.raises(Violation, match=violation):  # noqa: PT012 - the first seed that finds it
        for seed in range(FIRST_SEEDS.get(violation, 0), 20):
            LockTrial(seed).run()


@pytest.mark.slow
@pytest.mark.parametrize("violation", ["before its end", "passed on while"])
def test_an_early_release_is_caught_in_a_cluster(violation, monkeypatch):
    plant(monkeypatch, violation)
    assert violation in failure_of(0)


@pytest.mark.slow
@pytest.mark.parametrize(
    "seeds", [[0, 1, 2, 80], pytest.param(range(3, 500), marks=pytest.mark.long)]
)
@pytest.mark.timeout(1_800)
def test_locks_hold_on_one_state_machine(seeds):
    accepted = Counter()
    for seed in seeds:
        trial = LockTrial(seed)
        trial.run()
        accepted += trial.accepted
    for command in "EnterLock", "ExitLock", "ReleaseLock", "AcquireLock", "CancelTask", "RetryTask":
        assert accepted[command] > len(seeds), accepted


@pytest.mark.parametrize(
    "seed",
    [pytest.param(one, marks=pytest.mark.long if one else pytest.mark.slow) for one in range(50)],
)
def test_locks_hold_through_faults(seed):
    assert failure_of(seed) is None
