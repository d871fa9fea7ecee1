"""Simulated clusters drop the same idle queues through faults, and a planted bug is caught."""

from dataclasses import replace

import pytest

from chaos.sim.plan import make_plan
from chaos.sim.runner import run_one
from coord.core.idle_queues import sweeping


@pytest.mark.slow
def test_a_sweep_that_ignores_pauses_is_caught(monkeypatch):
    is_idle = sweeping.is_idle
    monkeypatch.setattr(sweeping, "is_idle", lambda tables, q: q.paused or is_idle(tables, q))
    plan = replace(make_plan(0, profile="idle-queues"), faults=(), storm_s=0.5, calm_s=4.0)
    assert run_one(plan).failure == "a paused queue was dropped"


@pytest.mark.parametrize(
    "seed",
    [pytest.param(one, marks=pytest.mark.long if one else pytest.mark.slow) for one in range(30)],
)
def test_idle_queues_are_dropped_through_faults(seed):
    assert run_one(make_plan(seed, profile="idle-queues")).failure is None
